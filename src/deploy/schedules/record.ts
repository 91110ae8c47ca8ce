/**
 * What the store has about one schedule: a small record, and a ring of history entries. A run writes the record twice
 * and one entry once, so neither a write nor the total size grows with time.
 */

import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import type { RunView } from '../service-api.ts';

export const keptEntries = 20;

const results = ['succeeded', 'failed', 'skipped', 'missed', 'lost'] as const;
export const problemKinds = ['failed', 'skipped', 'missed', 'lost', 'stalled'] as const;
export type ProblemKind = (typeof problemKinds)[number];

const runSchema = z.object({
  id: z.string(),
  dueAt: z.string(),
  by: z.string().exactOptional(),
  /** The only host that may start it, and since when. */
  nodeId: z.string(),
  startedAt: z.string(),
  timeoutMs: z.number(),
  /** The cluster generation in which it was recorded. */
  generation: z.number(),
  /** The hosts that have confirmed that they never start it. */
  declinedBy: z.array(z.string()),
  /** The user and the time of `jobs stop`. The leader repeats the stop until the run has a result. */
  stop: z.object({ by: z.string(), at: z.string() }).exactOptional(),
});
/** A run that is recorded and has no result yet. */
export type ActiveRun = z.infer<typeof runSchema>;

const entrySchema = z.object({
  /** Counts the entries of its schedule, from 1. */
  number: z.int(),
  id: z.string(),
  dueAt: z.string(),
  state: z.enum(results),
  why: z.string(),
  times: z.int().exactOptional(),
  nodeId: z.string().exactOptional(),
  startedAt: z.string().exactOptional(),
  endedAt: z.string().exactOptional(),
  by: z.string().exactOptional(),
  stoppedBy: z.string().exactOptional(),
}) satisfies z.ZodType<Omit<RunView, 'schedule'>>;
/** A run that has ended, or consecutive due times that did not start for one reason. */
export type HistoryEntry = z.infer<typeof entrySchema>;

const problemSchema = z.object({
  /** How often it has occurred since its last notification, and the latest case. */
  count: z.int(),
  why: z.string(),
  nodeId: z.string().nullable(),
  notifiedMs: z.number().nullable(),
});

/** Its times in ms are wall-clock times, since 1970. */
export const scheduleRecordSchema = z.looseObject({
  v: z.literal(1),
  /** What `nextMs` was computed from. */
  at: z.string(),
  timeZone: z.string().optional(),
  /** In a later generation, the record may come from a backup. */
  generation: z.number(),
  paused: z.boolean(),
  /** No due time up to this one starts any more. Only the action 'rewind' moves it back. */
  cursorMs: z.number(),
  /** The first due time after the cursor. null while due times do not count, as in a pause. */
  nextMs: z.number().nullable(),
  /** Why due times do not count although they should. */
  stalled: z.string().optional(),
  running: z.array(runSchema),
  last: entrySchema.optional(),
  lastSuccessAt: z.string().optional(),
  totals: z.record(z.enum(results), z.int()),
  problems: z.partialRecord(z.enum(problemKinds), problemSchema),
});
export type ScheduleRecord = z.infer<typeof scheduleRecordSchema>;

export interface ScheduleName {
  service: string;
  schedule: string;
}

export const noTotals: ScheduleRecord['totals'] = { succeeded: 0, failed: 0, skipped: 0, missed: 0, lost: 0 };

/** The record is null if it is missing or unreadable. `unchanged` holds until it is written. */
export async function readSchedule(
  store: Store,
  { service, schedule }: ScheduleName,
): Promise<{ record: ScheduleRecord | null; unchanged: Compare }> {
  const key = keys.schedule(service, schedule);
  const kv = await store.get(key);
  const record = parseOrNull(kv?.value, scheduleRecordSchema);
  return { record, unchanged: { key, modRevision: kv?.modRevision ?? 0 } };
}

/** Returns the readable entries, newest first. */
export async function readHistory(store: Store, { service, schedule }: ScheduleName): Promise<HistoryEntry[]> {
  const found = await store.list(keys.scheduleHistory(service, schedule));
  return found.flatMap(({ value }) => parseOrNull(value, entrySchema) ?? []).sort((a, b) => b.number - a.number);
}

/** Writes the record and new or changed entries. Without a record, it deletes the schedule's keys. */
export function scheduleOps(name: ScheduleName, record: ScheduleRecord | null, entries: HistoryEntry[] = []): Op[] {
  const key = keys.schedule(name.service, name.schedule);
  const history = keys.scheduleHistory(name.service, name.schedule);
  if (record === null) return [{ remove: key }, { removeAll: history }];
  // etcd refuses a transaction that writes a key twice.
  const slots = new Map(entries.map((entry) => [`${history}${entry.number % keptEntries}`, JSON.stringify(entry)]));
  return [{ put: key, value: JSON.stringify(record) }, ...[...slots].map(([put, value]) => ({ put, value }))];
}
