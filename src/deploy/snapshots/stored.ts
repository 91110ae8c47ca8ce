/** What the store has about the snapshots of one host. Its times in ms are wall-clock times, because leaders change. */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { SnapshotInfo, TaskStatus, TestResult } from '../../ports/snapshots.ts';
import type { Compare, Store } from '../../ports/store.ts';
import type { SnapshotSettings } from './api.ts';

export const taskKinds = ['save', 'test'] as const;
export type TaskKind = (typeof taskKinds)[number];

const attempts = z.object({
  /** When the latest successful task began. */
  doneMs: z.number().optional(),
  /** The latest of `count` failures since then. */
  failure: z.object({ id: z.string(), why: z.string(), next: z.string(), atMs: z.number(), count: z.int() }).optional(),
});

export const hostRecordSchema = z.looseObject({
  v: z.literal(1),
  /** The `since` of its settings. A record with another one is about a former repository. */
  setup: z.string(),
  createdMs: z.number(),
  /** The data key of the repository's keys, wrapped for this host. `of` is the end of their box. */
  key: z.object({ of: z.string(), publicKey: z.string(), wrapped: z.string() }).optional(),
  /** Recorded before they start, oldest first. */
  running: z.array(z.object({ id: z.string(), does: z.enum(taskKinds), startedMs: z.number() })),
  save: attempts,
  test: attempts,
  last: z.custom<SnapshotInfo>().nullable(),
  lastTest: z.custom<TestResult & { at: string }>().nullable(),
});
export type HostRecord = z.infer<typeof hostRecordSchema>;

/** Returns an empty record in place of one that is missing or outdated. */
export function recordFor(
  { since }: SnapshotSettings,
  stored: HostRecord | null | undefined,
  nowMs: number,
): HostRecord {
  if (stored?.setup === since) return stored;
  return { v: 1, setup: since, createdMs: nowMs, running: [], save: {}, test: {}, last: null, lastTest: null };
}

/** Ends a running task. Any other status, and a result that is recorded already, changes nothing. */
export function withResult(record: HostRecord, id: string, status: TaskStatus<TaskKind>, nowMs: number): HostRecord {
  const task = record.running.find((one) => one.id === id);
  if (task === undefined || status.state === 'none' || status.state === 'running') return record;
  const { does, startedMs } = task;
  const next = { ...record, running: record.running.filter((one) => one !== task) };
  const { doneMs = 0, failure } = record[does];
  if (doneMs > startedMs && doneMs <= nowMs) return next;
  if (status.state !== 'succeeded') {
    const count = (failure?.count ?? 0) + 1;
    next[does] = { ...record[does], failure: { id, why: status.why, next: status.next, atMs: nowMs, count } };
    return next;
  }
  next[does] = { doneMs: startedMs };
  const { result } = status;
  return 'started' in result
    ? { ...next, lastTest: { ...result, at: new Date(startedMs).toISOString() } }
    : { ...next, last: result.snapshot };
}

const maxAttempts = 10;

/** Applies `change` again if another write came first. Throws ClusterError 'stale-epoch' or 'unavailable'. */
export async function changeRecord(
  { store, journalOf }: { store: Store; journalOf(name: string): { fence(epoch: number): Promise<Compare> } },
  { service, node, epoch }: { service: string; node: { nodeId: string }; epoch: number },
  change: (stored: HostRecord | null) => HostRecord | null,
): Promise<void> {
  const key = keys.snapshotsOf(service) + node.nodeId;
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const kv = await store.get(key);
    const before = parseOrNull(kv?.value, hostRecordSchema);
    const after = change(before);
    if (after === before) return;
    const compares = [await journalOf(service).fence(epoch), { key, modRevision: kv?.modRevision ?? 0 }];
    if (await store.txn(compares, [after === null ? { remove: key } : { put: key, value: JSON.stringify(after) }]))
      return;
  }
  throw new ClusterError('unavailable', `the snapshots of ${service} keep changing`, { next: 'try again' });
}
