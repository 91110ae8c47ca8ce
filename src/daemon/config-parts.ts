/** Parts of a node's configuration that have a shape of their own: addresses, certificates, how long certificates last, the way into the store, backups. */
import { z } from 'zod';
import { addressPattern } from '../base/address.ts';

export const hostPort = z.string().regex(addressPattern, 'host:port');
export const ms = z.int().positive();

export const tls = z.strictObject({
  /** PEM files; relative paths are relative to the configuration file. */
  ca: z.string(),
  cert: z.string(),
  key: z.string(),
});

const managedEtcd = z.strictObject({
  /** host:port for clients and for peers; both TLS. */
  client: hostPort,
  peer: hostPort,
  /** Client addresses of the other members, used when this node's member does not respond. */
  others: z.array(hostPort).default([]),
  /** etcd's own timing, ms. */
  heartbeatMs: ms.default(100),
  electionMs: ms.default(1000),
  /**
   * Certificates for etcd, from a separate CA, because etcd gives every client the whole store (P9). Default: the
   * node's.
   */
  tls: tls.optional(),
  /** Certificates for traffic between members, from a separate CA. Default: `tls`. */
  peerTls: tls.optional(),
  /** The etcd binary. */
  binary: z.string().default('etcd'),
});

const externalEtcd = z.strictObject({
  /** host:port of each member of an external etcd. */
  endpoints: z.array(hostPort).min(1),
  /** Client certificates for it. Default: the node's. */
  tls: tls.optional(),
  /** Prefix of every key, for a shared etcd. The same on every node. Default: none. */
  prefix: z
    .string()
    .regex(/^(\/[A-Za-z0-9._-]+)*$/, 'a path, /like/this')
    .default(''),
});

/** A member that the node runs, or an external etcd. */
export const etcd = z.union([managedEtcd, externalEtcd]);
export type EtcdConfig = z.infer<typeof etcd>;

export const certificates = z.strictObject({
  /** Lifetime of node certificates, in ms. They are renewed after half of it. Default: 30 days on installed hosts. */
  lifeMs: ms.min(10_000).optional(),
});

export const http = z.strictObject({
  /** Addresses other than loopback require a cluster certificate. Default: 127.0.0.1:7425 on installed hosts. */
  listen: hostPort.or(z.literal('none')).optional(),
  /** Allow read-only access without a login, for example for a wall display. */
  anonymous: z.boolean().default(false),
});

export const probe = z.strictObject({
  /** Interval between writes to the store, in ms. 0 disables the probe. */
  everyMs: z.int().min(50).max(60_000).or(z.literal(0)).default(0),
});

export const backup = z.strictObject({
  /** Interval between backups, in ms; 0 means only before updates. Default: a day. */
  everyMs: z.int().nonnegative().default(86_400_000),
  /** Number of backups to keep on this disk. */
  keep: z.int().min(1).max(1000).default(14),
  /** Maximum age, in ms. The newest backup is always kept. Default: 30 days. */
  keepMs: ms.default(30 * 86_400_000),
  /** A P-256 key that backups are encrypted for, as PEM or a path. Default: no encryption. */
  publicKey: z.string().optional(),
  /** Start an update only if its backup succeeded. */
  required: z.boolean().default(false),
});
