/** What clients ask about reboots, and what they get. */
import { z } from 'zod';
import type { Refusal } from '../../base/refusal.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { Downtime } from '../../ports/reboots.ts';
import type { UpdateRecord } from '../update/record.ts';

export const defaultBootTimeoutMs = 15 * 60_000;

const selection = {
  /** Empty: all. */
  nodes: z.array(z.string().min(1).max(253)).max(2_000).default([]),
  ifNeeded: z.boolean().default(false),
  bootTimeoutMs: z.number().int().min(1_000).max(86_400_000).default(defaultBootTimeoutMs),
};

export const rebootRequestSchema = z.strictObject({
  /** With `at`, 'start' stores the schedule instead. 'show' and 'unschedule' ignore the other fields. */
  does: z.enum(['plan', 'start', 'show', 'unschedule']),
  ...selection,
  acceptDowntime: z.boolean().default(false),
  /** Five fields of cron, in UTC. */
  at: z.string().max(200).optional(),
  planHash: z.string().min(8).max(64).optional(),
});
export type RebootRequest = z.infer<typeof rebootRequestSchema>;

export const rebootScheduleSchema = z.looseObject({
  ...selection,
  at: z.string(),
  /** Each is a `downtimeKey`. */
  accepted: z.array(z.string()),
  by: z.string(),
  /** ISO 8601. */
  nextAt: z.string(),
});
export type RebootSchedule = z.infer<typeof rebootScheduleSchema>;

export interface RebootPlan {
  planHash: string;
  /** The hosts that reboot, the leader last. Without any and without refusals, none needs it. */
  order: { nodeId: string; address: string; role: NodeRole; need?: string }[];
  downtime: Downtime[];
  refusals: Refusal[];
  /** With `at`: its first time, ISO 8601. `order` then has every host that may reboot. */
  nextAt?: string;
}

export interface RebootResult {
  /** Absent for 'show' and 'unschedule'. */
  plan?: RebootPlan;
  /** The reboot that has started. */
  record?: UpdateRecord;
  /** The schedule afterwards. */
  schedule: RebootSchedule | null;
}

export function describeDowntime({ kind, service, nodeIds }: Downtime): string {
  const hosts = nodeIds.length > 3 ? 'a host' : nodeIds.join(' or ');
  return {
    store: `commands and schedules while ${hosts} reboots, because the cluster has fewer than three voters`,
    service: `${service} while ${hosts} reboots, because it is healthy on no other host`,
    quorum: `${service} while ${hosts} reboots, because it has fewer than three members`,
    dns: `${service} for the visitors whom DNS sends to ${hosts} while it reboots, because no load balancer checks it`,
  }[kind];
}
