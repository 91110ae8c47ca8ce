/**
 * The records that nodes write about themselves. The schemas are loose, because old and new builds read each other's
 * records during an update: unknown fields are kept, missing fields have defaults, and an unknown value never hides a
 * node (P11).
 */

import { isIP } from 'node:net';
import { z } from 'zod';
import { releaseRefSchema } from '../../base/release-ref.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { lowDisksSchema } from '../../services/messages/disks.ts';
import { pressuresSchema } from '../../services/messages/top.ts';
import { instancesSchema } from './instances.ts';

/** The largest record that a voter accepts from a worker. */
export const maxReportBytes = 64 * 1024;

const protocol = z.looseObject({ min: z.int(), max: z.int() });
/** An unknown role counts as voter. That is the safer choice: voters are updated one at a time, with a reservation. */
const role = z.string().transform((value): NodeRole => (value === 'worker' ? 'worker' : 'voter'));
/** An unknown status is kept. It is not `active`, so preflight reports it. */
const status = z
  .string()
  .min(1)
  .transform((value) => value as 'active' | 'draining');

/** Clients print these words, so they are short and plain. */
const word = z.string().regex(/^[\w.]{1,20}$/);
export const platformSchema = z.object({
  arch: word,
  node: word.exactOptional(),
  node26: word.exactOptional(),
  python: word.exactOptional(),
  go: word.exactOptional(),
  ruby: word.exactOptional(),
  libc: word.exactOptional(),
});

const listenAddress = z.string().regex(/^[\w.:[\]-]{0,255}:\d{1,5}$/);
export const publicAddressSchema = z
  .string()
  .refine((text) => isIP(text) !== 0 && !text.includes('%'), 'an IP address');
export const publicAddressesMax = 8;

/** How requests to domains reach the node. Each field is absent if it has its default. */
const ingressSchema = z.object({
  publicAddresses: z.array(publicAddressSchema).max(publicAddressesMax).optional().catch(undefined),
  proxy: z
    .object({
      http: listenAddress,
      https: listenAddress.nullable(),
      peer: listenAddress,
      trusted: z.array(z.string().max(50)).max(256).catch([]),
    })
    .optional()
    .catch(undefined),
});

/** /claudecluster/nodes/<id>: exists while the node is online. */
export const nodeRecordSchema = z.looseObject({
  nodeId: z.string().min(1),
  address: z.string(),
  role,
  status,
  incarnation: z.string().min(1),
  /** Grows with every heartbeat of this incarnation. */
  seq: z.int().nonnegative(),
  release: releaseRefSchema.nullable(),
  /** buildHash on trial. */
  trial: z.string().nullable().default(null),
  /** The node's own health assessment. */
  healthy: z.boolean().optional(),
  /** The voter that keeps this worker's record on the voter's lease. Absent if the node writes its own record. */
  via: z.string().optional(),
  /** A release on the node's disk is damaged; its health check has the details. */
  damaged: z.boolean().optional(),
  /** On an installed host: the versions of its package. */
  host: z.looseObject({ package: z.string(), helper: z.string(), guard: z.string(), contract: z.int() }).optional(),
  /** Without systemd: the contract of a service supervisor that has outlived an update. */
  supervisorContract: z.int().optional(),
  /** What the host offers to services, and its limit for an upload. */
  platform: platformSchema.optional().catch(undefined),
  pushBytesMax: z.int().positive().optional().catch(undefined),
  ingress: ingressSchema.optional().catch(undefined),
  /** The certificate's expiry date (ISO 8601) and total lifetime. */
  certificate: z.looseObject({ until: z.string(), lifeMs: z.number(), cas: z.string().optional() }).optional(),
  /** The node's wall clock at the time of writing, ISO 8601. Absent for workers. */
  wall: z.string().optional(),
  /** How far a worker's clock is ahead of its voter's. Absent below one minute. */
  clockAheadMs: z.number().optional(),
  /** Absent without any. */
  lowDisks: lowDisksSchema.optional().catch(undefined),
  pressures: pressuresSchema.optional().catch(undefined),
  rebootNeed: z.string().max(300).optional().catch(undefined),
  /** Its instances, by service. Absent if it has none. */
  services: instancesSchema.optional(),
  protocol,
  /** In hex. A hand-over attaches the leadership to this lease. */
  leaseId: z.string(),
  heartbeatMs: z.int().positive(),
  leaseMs: z.int().positive().default(5_000),
  /** The ID of the node's etcd member, in hex. null if it runs none or does not know the ID yet. */
  memberId: z.string().nullable().default(null),
});
export type NodeRecord = z.infer<typeof nodeRecordSchema>;

/** /claudecluster/members/<id>: persists while the node is offline. */
export const memberRecordSchema = z.looseObject({
  nodeId: z.string().min(1),
  address: z.string(),
  role,
  approved: z.boolean(),
  protocol,
  /** The release of the node's last start. */
  release: releaseRefSchema.nullable().default(null),
  /** `host.contract` of the live record, so that it is also known for an offline node. */
  contract: z.int().optional(),
  /** Copied too, because the sites of other hosts must not change when this node goes offline. */
  ingress: ingressSchema.optional().catch(undefined),
  /** As a worker, it asked to become a voter with the token of this ID. `approved` is an operator's consent to that. */
  promotion: z.object({ token: z.string(), approved: z.boolean() }).optional().catch(undefined),
});
export type MemberRecord = z.infer<typeof memberRecordSchema>;

/** /claudecluster/cluster. */
export const storedClusterSchema = z.looseObject({ clusterId: z.string() });

/** /claudecluster/leader. */
export const leaderRecordSchema = z.looseObject({ node: z.string().min(1), epoch: z.int().positive() });
export type LeaderRecord = z.infer<typeof leaderRecordSchema>;
