/** The part of the scheduler's work that begins the snapshots and tests that are due, and follows all running ones. */
import { asClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { concurrency, isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { dueTask, hourMs, lacksChange, nextTask } from './due.ts';
import { obtainKey, storedKey, type TaskHost } from './keys.ts';
import { awaitedStart, isReplacingData } from './restore/state.ts';
import { committedOn, snapshotHostsOf } from './rules.ts';
import { changeRecord, type HostRecord, recordFor } from './stored.ts';
import { beginTask, recordStatus, snapshotsOf } from './take.ts';
import { pollTask, stopTask } from './tasks.ts';

interface Round {
  members: NodeInfo[];
  epoch: number;
  nowMs(): number;
}

/** Pruning locks a repository, so a service runs one task at a time for each so many hosts. */
const hostsPerTask = 50;
/** The request for a task arrives within this time or never, ms. */
const startWithinMs = 300_000;
const taskLimitMs = 24 * hourMs;
/** The pause after an error, and after a key that nobody could share, ms. */
const restMs = 30_000;

/** The function works in the background, on at most `concurrency` hosts. `records` are by SERVICE/NODE. */
export function createSnapshotSchedule(
  deps: GatherDeps,
): (definitions: Definition[], records: Map<string, HostRecord>, round: Round) => void {
  const { clock, logger } = deps;
  const busy = new Set<string>();
  /** When the last work for each record ended, or how long it rests, by the monotonic clock. */
  const notBeforeMs = new Map<string, number>();

  const spawn = async (key: string, work: () => Promise<void>): Promise<void> => {
    busy.add(key);
    try {
      await work();
      notBeforeMs.set(key, clock.nowMs());
    } catch (thrown) {
      notBeforeMs.set(key, clock.nowMs() + restMs);
      logger.warn({ instance: key, err: asClusterError(thrown).toJSON() }, 'snapshots are waiting, will retry');
    }
    busy.delete(key);
  };

  return (definitions, records, round) => {
    for (const key of notBeforeMs.keys()) if (!records.has(key)) notBeforeMs.delete(key);
    const turnOf = (key: string): number => notBeforeMs.get(key) ?? 0;
    const isFree = (key: string): boolean => !busy.has(key) && turnOf(key) <= clock.nowMs();
    const chores = [...planChores(deps, definitions, records, round, isFree)].filter(([key]) => isFree(key));
    chores.sort(([one], [two]) => turnOf(one) - turnOf(two));
    for (const [key, work] of chores.slice(0, concurrency - busy.size)) void spawn(key, work);
  };
}

/** Returns at most one piece of work for each record. */
function planChores(
  deps: GatherDeps,
  definitions: Definition[],
  records: Map<string, HostRecord>,
  round: Round,
  isFree: (key: string) => boolean,
): Map<string, () => Promise<void>> {
  const { members, epoch } = round;
  const nowMs = round.nowMs();
  const chores = new Map<string, () => Promise<void>>();
  const nodes = new Map(members.map((node) => [node.nodeId, node]));
  const working: TaskHost[] = [];
  for (const [key, record] of records) {
    const [service = '', nodeId = ''] = key.split('/');
    const node = nodes.get(nodeId);
    if (node === undefined) chores.set(key, () => changeRecord(deps, { service, node: { nodeId }, epoch }, () => null));
    if (node === undefined || !isOnline(node) || record.running.length === 0) continue;
    const host = { service, node, epoch };
    chores.set(key, () => follow(deps, host, record, nowMs));
    // A task that hangs must not hold up the others.
    if (record.running.some(({ startedMs }) => Math.abs(nowMs - startedMs) < hourMs)) working.push(host);
  }

  const due = definitions.flatMap((definition) => {
    const { name: service, snapshots: settings } = definition;
    if (settings === undefined) return [];
    const hosts = snapshotHostsOf(definition, members);
    return hosts.flatMap((node) => {
      const [key, host] = [`${service}/${node.nodeId}`, { service, node, epoch }];
      const record = records.get(key);
      const isNew = record?.setup !== settings.since;
      const committed = committedOn(node, service);
      const needsSave = record?.committed !== undefined && !savesChanges(node, service);
      const isUnnoted = !needsSave && committed !== undefined && committed !== record?.committed;
      const isIncomplete = isUnnoted || !storedKey(record, settings.keys);
      if (isNew || (isOnline(node) && !chores.has(key) && isIncomplete))
        chores.set(key, () => enrol(deps, definition, host, nowMs));
      if (isNew || !isOnline(node) || isReplacingData(definition) || !isFree(key)) return [];
      // `snapshots.dump` would overwrite a restored dump that the user has yet to load.
      if (awaitedStart(definition)?.nodeId === node.nodeId) return [];
      const hasChanged = needsSave && definition.running === null && lacksChange(record, committed);
      const task = nextTask(dueTask(deps.snapshotTimes(settings.at, record), record, nowMs), hasChanged);
      // A dump would block a migration. But a deployment may be paused for days.
      if (task === null || (definition.running !== null && nowMs - task.sinceMs < hourMs)) return [];
      return { ...task, key, host, definition, atOnce: Math.ceil(hosts.length / hostsPerTask) };
    });
  });
  for (const { key, host, definition, purpose, atOnce } of due.sort((one, two) => one.sinceMs - two.sinceMs)) {
    if (working.length >= concurrency) break;
    if (working.some(({ node }) => node === host.node)) continue;
    if (purpose !== 'change' && working.filter(({ service }) => service === host.service).length >= atOnce) continue;
    working.push(host);
    chores.set(key, () => beginTask(deps, definition, host, { id: deps.clock.randomId(8), purpose }, nowMs));
  }
  return chores;
}

/** Whether the host starts a round by itself after a new release or new secrets. */
function savesChanges(node: NodeInfo, service: string): boolean {
  const rounds = summaryOf(node, service)?.rounds;
  return rounds !== undefined && rounds.problem === undefined;
}

/** A host gets its key long before its first snapshot, because the hosts that it replaces may leave at once. */
async function enrol(deps: GatherDeps, definition: Definition, host: TaskHost, nowMs: number): Promise<void> {
  const settings = snapshotsOf(definition);
  const committed = committedOn(host.node, host.service);
  await changeRecord(deps, host, (stored) => {
    const record = recordFor(settings, stored, nowMs);
    const needsSave = record.committed !== undefined && !savesChanges(host.node, host.service);
    return needsSave || committed === undefined || committed === record.committed ? record : { ...record, committed };
  });
  if (!isOnline(host.node)) return;
  const key = await obtainKey(deps, host, settings.keys);
  await changeRecord(deps, host, (stored) => stored && { ...stored, key });
}

async function follow(deps: GatherDeps, host: TaskHost, { running }: HostRecord, nowMs: number): Promise<void> {
  for (const { id, startedMs } of running) {
    let status = await pollTask(deps, host, id);
    const ageMs = Math.abs(nowMs - startedMs);
    if (status.state === 'none' ? ageMs > startWithinMs : status.state === 'running' && ageMs > taskLimitMs) {
      await stopTask(deps, host, id);
      const why = status.state === 'none' ? 'the host did not start it' : 'it did not end within 24 hours';
      status = { state: 'failed', why, next: 'check the log of claudecluster on that host' };
    }
    await recordStatus(deps, host, id, status, nowMs);
  }
}
