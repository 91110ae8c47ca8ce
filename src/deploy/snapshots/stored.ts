/** What the store has about the snapshots of one host. Its times in ms are wall-clock times, because leaders change. */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { SnapshotInfo, TaskResults, TaskStatus, TestResult } from '../../ports/snapshots.ts';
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
  running: z.array(
    z.object({
      id: z.string(),
      does: z.enum(taskKinds),
      startedMs: z.number(),
      followsChange: z.literal(true).exactOptional(),
    }),
  ),
  /** The `committedOn` of the host when its latest save began. A failed save is repeated anyway. */
  committed: z.string().optional(),
  /** When the host first got a plan of rounds, and why it has refused the latest one, or ''. */
  rounds: z.object({ sinceMs: z.number(), failure: z.string() }).optional(),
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

/** Whether a later task of that kind has succeeded. */
function isSuperseded(record: HostRecord, task: HostRecord['running'][number], nowMs: number): boolean {
  const { doneMs = 0 } = record[task.does];
  return doneMs > task.startedMs && doneMs <= nowMs;
}

/** Ends a running task. Any other status, and a result that is recorded already, changes nothing. */
export function withResult(record: HostRecord, id: string, status: TaskStatus<TaskKind>, nowMs: number): HostRecord {
  const task = record.running.find((one) => one.id === id);
  if (task === undefined || status.state === 'none' || status.state === 'running') return record;
  const { does, startedMs } = task;
  const next = { ...record, running: record.running.filter((one) => one !== task) };
  if (isSuperseded(record, task, nowMs)) return next;
  if (status.state !== 'succeeded') {
    const count = (record[does].failure?.count ?? 0) + 1;
    next[does] = { ...record[does], failure: { id, why: status.why, next: status.next, atMs: nowMs, count } };
    return next;
  }
  next[does] = { doneMs: startedMs };
  const { result } = status;
  return 'started' in result
    ? { ...next, lastTest: { ...result, at: new Date(startedMs).toISOString() } }
    : { ...next, last: result.snapshot };
}

const lastSaveSchema = z.looseObject({
  snapshot: z.custom<SnapshotInfo>(),
  /** Absent if the host's package is older than 0.9.0. */
  repositoryId: z.string().optional(),
  /** The `since` of the settings that it was saved with. */
  since: z.string(),
});
export type LastSave = z.infer<typeof lastSaveSchema>;

/** One for each repository, the latest first. A restore compares its repository with them. */
const lastSavesSchema = z.looseObject({ v: z.literal(1), saves: z.array(lastSaveSchema) });
const rememberedRepositories = 10;

interface StoreDeps {
  store: Store;
  journalOf(name: string): { fence(epoch: number): Promise<Compare> };
}

interface Writer {
  service: string;
  node: { nodeId: string };
  epoch: number;
}

/** Does nothing unless the host's record has the task as running. Throws like `changeRecord`. */
export async function rememberSave(
  deps: StoreDeps,
  writer: Writer,
  { id, result }: { id: string; result: TaskResults['save'] },
  nowMs: number,
): Promise<void> {
  const { service, node } = writer;
  const record = parseOrNull((await deps.store.get(keys.snapshotsOf(service) + node.nodeId))?.value, hostRecordSchema);
  const task = record?.running.find((one) => one.id === id && one.does === 'save');
  if (record === null || task === undefined || isSuperseded(record, task, nowMs)) return;
  const save = { snapshot: result.snapshot, repositoryId: result.repositoryId, since: record.setup };
  const key = keys.lastSavesOf(service) + node.nodeId;
  const repositoryOf = ({ repositoryId, since }: LastSave): string => repositoryId ?? since;
  await changeValue(deps, writer, { key, schema: lastSavesSchema }, (stored) => {
    const others = stored?.saves.filter((one) => repositoryOf(one) !== repositoryOf(save)) ?? [];
    return { v: 1 as const, saves: [save, ...others].slice(0, rememberedRepositories) };
  });
}

/** Of all hosts that the service has ever had. Throws ClusterError 'unavailable'. */
export async function readLastSaves(store: Store, service: string): Promise<LastSave[]> {
  const [remembered, records] = await Promise.all([
    store.list(keys.lastSavesOf(service)),
    store.list(keys.snapshotsOf(service)),
  ]);
  const saves = remembered.flatMap(({ value }) => parseOrNull(value, lastSavesSchema)?.saves ?? []);
  const ids = new Set(saves.map(({ snapshot }) => snapshot.id));
  // A leader before 0.9.0 has written only the host's record.
  const ofOlderLeader = records.flatMap(({ value }) => {
    const record = parseOrNull(value, hostRecordSchema);
    return record?.last && !ids.has(record.last.id) ? { snapshot: record.last, since: record.setup } : [];
  });
  return [...saves, ...ofOlderLeader];
}

/** Applies `change` again if another write came first. Throws ClusterError 'stale-epoch' or 'unavailable'. */
export function changeRecord(
  deps: StoreDeps,
  writer: Writer,
  change: (stored: HostRecord | null) => HostRecord | null,
): Promise<void> {
  const key = keys.snapshotsOf(writer.service) + writer.node.nodeId;
  return changeValue(deps, writer, { key, schema: hostRecordSchema }, change);
}

const maxAttempts = 10;

async function changeValue<Value>(
  { store, journalOf }: StoreDeps,
  { service, epoch }: Writer,
  { key, schema }: { key: string; schema: z.ZodType<Value> },
  change: (stored: Value | null) => Value | null,
): Promise<void> {
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const kv = await store.get(key);
    const before = parseOrNull(kv?.value, schema);
    const after = change(before);
    if (after === before) return;
    const compares = [await journalOf(service).fence(epoch), { key, modRevision: kv?.modRevision ?? 0 }];
    if (await store.txn(compares, [after === null ? { remove: key } : { put: key, value: JSON.stringify(after) }]))
      return;
  }
  throw new ClusterError('unavailable', `the snapshots of ${service} keep changing`, { next: 'try again' });
}
