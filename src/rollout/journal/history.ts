/** Reads and prunes the records and events of a journal, running or ended. */

import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import type { JournalKeys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Store } from '../../ports/store.ts';
import { type Rollout, type RolloutEvent, wasAborted } from '../record.ts';
import { parseEvent, parseRecord, type RunningRecord, unlessUnreadable } from './stored-record.ts';

interface Place {
  store: Store;
  keys: JournalKeys;
}

/** How many ended rollouts keep their records, and how many events are kept in total, newest rollouts first. */
export interface Kept {
  records: number;
  events: number;
}

export interface RolloutSummary {
  id: string;
  kind: Rollout['kind'];
  /** If this release cannot read the record: the state as stored, or 'unreadable'. */
  state: Rollout['state'] | 'unreadable';
  outcome: Rollout['outcome'];
  /** An operator has ended it. */
  aborted?: true;
  target: { buildHash: string; version: string; gitCommit: string };
  startedAt: string;
  endedAt: string;
  startedBy: string;
  nodes: number;
}

/** Returns null if the rollout does not exist. Throws 'operator-needed' if it may be an unreadable running rollout. */
export async function readRecord<R extends Rollout>(
  { store, keys }: Place,
  record: RunningRecord<R>,
  id: string,
): Promise<R | null> {
  const running = await record.read().catch(unlessUnreadable);
  if (running !== null && !(running instanceof ClusterError) && running.record.id === id) return running.record;
  const kv = await store.get(keys.updateRecord(id));
  if (kv !== null) return parseRecord<R>(kv.value);
  if (running instanceof ClusterError) throw running; // It may be the requested rollout.
  return null;
}

/** Lists rollouts, newest first. A limit of 0 means all. */
export async function listRecords<R extends Rollout>(
  { store, keys }: Place,
  record: RunningRecord<R>,
  limit: number,
): Promise<RolloutSummary[]> {
  const running = await record.read().catch(unlessUnreadable);
  const now = running instanceof ClusterError ? await store.get(keys.update) : null;
  const first = now !== null ? [summaryOf(now.value, '')] : [];
  if (running !== null && !(running instanceof ClusterError)) first.push(summarise(running.record));
  // Ids sort by time. Limit the read, because each value is a full record and most callers need few.
  const ended = await store.list(keys.updates, { descending: true, limit: Math.max(0, limit) });
  const all = [...first, ...ended.map((kv) => summaryOf(kv.value, kv.key.slice(keys.updates.length)))];
  return all.slice(0, limit > 0 ? limit : undefined);
}

/** Returns the events whose number is greater than `after`. */
export async function readEvents<E extends RolloutEvent>(
  { store, keys }: Place,
  id: string,
  after: number,
): Promise<E[]> {
  const kvs = await store.list(keys.events(id), { after: keys.event(id, after) });
  return kvs.map((kv) => parseEvent<E>(kv.value)).filter((event) => event.number > after);
}

const lenientString = z.string().catch('');
const noTarget = { buildHash: '', version: '', gitCommit: '' };
/** A lenient schema for an unreadable record. It most likely comes from a newer build, so any field may differ. */
const lenientRecord = z.looseObject({
  id: lenientString,
  state: lenientString,
  outcome: z.string().nullable().catch(null),
  target: z.looseObject({ buildHash: lenientString, version: lenientString, gitCommit: lenientString }).catch(noTarget),
  startedAt: lenientString,
  endedAt: lenientString,
  startedBy: lenientString,
});

/**
 * Summarises a stored record. Never throws, because one bad record must not hide the others.
 * @param id the rollout's id if it is known from the key, otherwise ''
 */
function summaryOf(value: string, id: string): RolloutSummary {
  try {
    return summarise(parseRecord(value));
  } catch {
    const parsed = parseAs(value, lenientRecord);
    const known = 'value' in parsed ? parsed.value : { id: '', state: '', outcome: null, target: noTarget };
    const { buildHash, version, gitCommit } = known.target;
    return {
      kind: 'update',
      startedAt: '',
      endedAt: '',
      startedBy: '',
      nodes: 0,
      ...known,
      id: known.id || id || '?',
      state: (known.state || 'unreadable') as RolloutSummary['state'],
      outcome: known.outcome as RolloutSummary['outcome'],
      target: { buildHash, version, gitCommit },
    };
  }
}

export function summarise(record: Rollout): RolloutSummary {
  const { id, state, outcome, startedAt, endedAt, startedBy } = record;
  const { buildHash, version, gitCommit } = record.target;
  return {
    id,
    kind: record.kind ?? 'update',
    state,
    outcome,
    ...(wasAborted(record) && { aborted: true }),
    target: { buildHash, version, gitCommit },
    startedAt,
    endedAt,
    startedBy,
    nodes: new Set(record.tasks.map((task) => task.nodeId)).size,
  };
}

/**
 * Removes the oldest rollouts and excess events. A record may outlive its events, but events never outlive their record.
 */
export async function pruneRecords({ store, keys }: Place, { records: keep, events: maxEvents }: Kept): Promise<void> {
  const all = await store.list(keys.updates, { keysOnly: true });
  const ids = all.map((kv) => kv.key.slice(keys.updates.length)).sort();
  const old = ids.splice(0, Math.max(0, ids.length - keep));
  for (const id of old) await store.txn([], [{ removeAll: keys.events(id) }, { remove: keys.updateRecord(id) }]);
  let events = 0;
  for (const id of ids.toReversed()) {
    events += (await store.changes(keys.events(id), Number.MAX_SAFE_INTEGER - 1)).count;
    if (events > maxEvents) await store.txn([], [{ removeAll: keys.events(id) }]);
  }
}
