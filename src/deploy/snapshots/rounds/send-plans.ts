/** Gives the hosts the plans that plan.ts decides. A host then makes its rounds without the leader. */
import { asClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { bestEffort } from '../../../rollout/attempt.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { concurrency } from '../../hosts.ts';
import type { Definition } from '../../model/definition.ts';
import type { TaskHost } from '../keys.ts';
import { pruningScope } from '../restore/state.ts';
import { changeRecord, recordFor } from '../stored.ts';
import { readSettings, snapshotsOf } from '../take.ts';
import { orderFor, runTask } from '../tasks.ts';
import { hasRounds, type PlanChange, planChanges, type SharedPlan } from './plan.ts';

/** Settings outside the definition, such as a paused schedule, reach the hosts within this time, ms. */
const refreshMs = 60_000;
/** A heartbeat shows a delivered plan within this time. It is also the pause after a failure, ms. */
const repeatMs = 30_000;
const awaited = { timeoutMs: 120_000 };

interface Read {
  /** The fields of the definition that it follows from. */
  of: string;
  atMs: number;
  /** Absent until the store has answered. */
  shared?: SharedPlan;
}

/** The function works in the background. It reads nothing for a service without rounds (P12). */
export function createPlanSender(
  deps: GatherDeps,
): (definitions: Definition[], members: NodeInfo[], epoch: number) => void {
  const { clock, logger } = deps;
  /** By service. */
  const reads = new Map<string, Read>();
  /** By SERVICE/NODE. Times are monotonic. */
  const sent = new Map<string, { revision: string | null; atMs: number }>();
  const busy = new Set<string>();

  const deliver = async (definition: Definition, shared: SharedPlan | null, change: PlanChange, epoch: number) => {
    const { node, revision } = change;
    const key = `${definition.name}/${node.nodeId}`;
    if (busy.has(key) || busy.size >= concurrency || sent.get(key)?.revision === revision) return;
    const host = { service: definition.name, node, epoch };
    busy.add(key);
    try {
      if (shared === null || revision === null) await endRounds(deps, host);
      else await startRounds(deps, definition, host, shared, revision);
    } catch (thrown) {
      logger.warn({ instance: key, err: asClusterError(thrown).toJSON() }, 'plan of rounds not delivered, will retry');
    }
    sent.set(key, { revision, atMs: clock.nowMs() });
    busy.delete(key);
  };

  /** Returns undefined while it is being read, or if the store has not answered. */
  const sharedOf = async (definition: Definition): Promise<SharedPlan | null | undefined> => {
    if (!hasRounds(definition)) return null;
    const { name, roundsSerial, snapshots, last } = definition;
    const of = JSON.stringify([roundsSerial, snapshots?.since, pruningScope(definition), last?.endedAt]);
    const known = reads.get(name);
    if (known?.of === of) return known.shared;
    const read: Read = { of, atMs: clock.nowMs() };
    reads.set(name, read);
    try {
      read.shared = await readShared(deps, definition);
    } catch {
      // The leader's loop reports an outage of the store.
      reads.delete(name);
    }
    return reads.get(name)?.shared;
  };

  const tend = async (definition: Definition, members: NodeInfo[], epoch: number): Promise<void> => {
    const shared = await sharedOf(definition);
    if (shared === undefined) return;
    for (const change of planChanges(definition, members, shared)) void deliver(definition, shared, change, epoch);
  };

  return (definitions, members, epoch) => {
    for (const [name, { atMs }] of reads) if (clock.nowMs() - atMs >= refreshMs) reads.delete(name);
    for (const [key, { atMs }] of sent) if (clock.nowMs() - atMs >= repeatMs) sent.delete(key);
    for (const definition of definitions) void tend(definition, members, epoch);
  };
}

async function readShared(deps: GatherDeps, definition: Definition): Promise<SharedPlan> {
  const { keys, rounds: { everyMs = 0, days = 0 } = {} } = snapshotsOf(definition);
  return { everyMs, days, keys, prune: pruningScope(definition), settings: await readSettings(deps, definition) };
}

async function startRounds(
  deps: GatherDeps,
  definition: Definition,
  host: TaskHost,
  shared: SharedPlan,
  revision: string,
): Promise<void> {
  const nowMs = Date.parse(deps.clock.wallIso());
  const note = (failure: string): Promise<void> =>
    changeRecord(deps, host, (stored) => {
      const record = recordFor(snapshotsOf(definition), stored, nowMs);
      if (record.rounds?.failure === failure) return record;
      return { ...record, rounds: { sinceMs: record.rounds?.sinceMs ?? nowMs, failure } };
    });
  try {
    const { platform = { arch: '' } } = host.node;
    const plan = { ...shared, ...(await orderFor(deps, host, shared.keys)), platform, revision };
    await runTask(deps, host, deps.clock.randomId(8), { does: 'start-rounds', plan }, awaited);
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    await bestEffort(() => note([message, detail.next].filter(Boolean).join('; ')));
    throw thrown;
  }
  await note('');
}

async function endRounds(deps: GatherDeps, host: TaskHost): Promise<void> {
  await runTask(deps, host, deps.clock.randomId(8), { does: 'end-rounds' }, awaited);
  await changeRecord(deps, host, (stored) => (stored?.rounds ? { ...stored, rounds: undefined } : stored));
}
