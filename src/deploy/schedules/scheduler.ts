/**
 * Runs the schedules of all services on the leader (design/instances.md). One step of a schedule goes through these
 * files:
 *   1. record.ts          reads its record
 *   2. hosts.ts           asks the hosts of its runs, and finds a healthy host if a run may begin
 *   3. plan-schedule.ts   decides (pure)
 *   4. record.ts          stores the decision, fenced by the epoch
 *   5. hosts.ts           starts and stops runs
 *   6. notify.ts          words the problems (pure), which then go to the outbox
 *
 * Clients get views.ts, and send the requests of api.ts. Each round also does the work of ../snapshots/schedule.ts.
 */

import { createQueue, type Queue } from '../../base/queue.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { append, readState } from '../../cluster/notifications/outbox.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Compare, Op } from '../../ports/store.ts';
import { createFence } from '../../rollout/journal/fence.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { type DeploymentsDeps, isOnline, readMembers } from '../hosts.ts';
import { type Definition, readDefinition, unlessRemoved } from '../model/definition.ts';
import type { ScheduleView } from '../service-api.ts';
import { isPaused } from '../snapshots/move/state.ts';
import { whySchedulesWait } from '../snapshots/restore/state.ts';
import { createSnapshotSchedule } from '../snapshots/schedule.ts';
import { findSchedule, type ScheduleRequest } from './api.ts';
import { createRunTracker, findHost, type RunTracker } from './hosts.ts';
import { dueNotifications } from './notify.ts';
import { isDue, planSchedule, type ScheduleInput } from './plan-schedule.ts';
import { readHistory, readSchedule, type ScheduleName, type ScheduleRecord, scheduleOps } from './record.ts';
import { schedulesOf, viewHistories } from './views.ts';

export interface Scheduler {
  /**
   * Begins the steps that are due, in the background. It makes one read each if there are schedules or snapshots.
   * Throws ClusterError 'unavailable'.
   */
  tend(definitions: Definition[], members: NodeInfo[], epoch: number): Promise<void>;
  /** The time until it needs the next call of `tend`. Infinity if the usual poll is enough. */
  dueInMs(): number;
  /** Throws like `ServiceControl.changeSchedule`. */
  change(definition: Definition, request: ScheduleRequest): Promise<ScheduleView>;
}

/** A larger step of the wall clock is a jump, ms. */
const jumpMs = 60_000;
/** Most runs are short and end soon after a stop, so the first seconds after both are observed closely. */
const youngMs = 5_000;
const youngPollMs = 1_000;
/** A user waits for a requested run, so its result is late by only a part of its duration. */
const requestedPollMs = (ageMs: number): number => 100 + Math.max(0, ageMs) / 10;

interface Round {
  members: NodeInfo[];
  epoch: number;
  /** How far this node's wall clock is ahead of the other voters', ms. */
  aheadMs: number;
  /** The cluster's wall-clock time, ms. No jump changes it during a round. */
  nowMs(): number;
}

/** What the leader keeps in memory about one schedule, for one epoch. */
interface Watched {
  epoch: number;
  steps: Queue;
  runs: RunTracker;
  /** The due time that waits, and since when by the monotonic clock. */
  waiting?: { dueMs: number | null; sinceMs: number };
  lastError?: string;
}

export function createScheduler(deps: GatherDeps): Scheduler {
  const { store, clock, logger, selfNodeId } = deps;
  const fence = createFence(store, selfNodeId);
  const beginRound = createRounds(deps);
  const tendSnapshots = createSnapshotSchedule(deps);
  /** All notifications compare one key, so concurrent ones would only fail each other. */
  const outbox = createQueue();
  const watched = new Map<string, Watched>();
  /** By the monotonic clock. */
  let nextRoundMs = Infinity;

  const watch = (name: ScheduleName, epoch: number): Watched => {
    const key = `${name.service}/${name.schedule}`;
    const known = watched.get(key);
    if (known?.epoch === epoch) return known;
    const fresh = { epoch, steps: createQueue(), runs: createRunTracker(deps, name, epoch) };
    watched.set(key, fresh);
    return fresh;
  };

  /** Only the leader of the latest epoch may act (P6). */
  const fenceOf = async (epoch: number): Promise<Compare> => fence.known(epoch) ?? (await fence.read(epoch));

  const write = async (epoch: number, unchanged: Compare, ops: Op[]): Promise<Compare> => {
    const modRevision = await store.txn([await fenceOf(epoch), unchanged], ops);
    if (modRevision > 0) return { key: unchanged.key, modRevision };
    await fence.read(epoch);
    throw new ClusterError('conflict', 'the schedule has just changed', { next: 'try again' });
  };

  const notify = async (name: ScheduleName, before: ScheduleRecord, unchanged: Compare, round: Round) => {
    const { record, drafts } = dueNotifications(name, before, round.nowMs());
    if (drafts.length === 0) return;
    await outbox.run(async () => {
      const stored = await readState(store);
      const also = { compares: [await fenceOf(round.epoch), unchanged], ops: scheduleOps(name, record) };
      // The record keeps the problems until a later round succeeds.
      if (stored === null || (await append(store, stored, stored.state, drafts, clock.wallIso(), also)) === null)
        return;
      for (const { type, text, data } of drafts) logger.info({ notice: type, ...data }, text);
    });
  };

  const step = async (name: ScheduleName, definition: Definition | null, round: Round, request?: ScheduleRequest) => {
    const { members, epoch } = round;
    const own = watch(name, epoch);
    let { record, unchanged } = await readSchedule(store, name);
    const running = record?.running ?? [];
    if (
      request?.action === 'run' &&
      [...running, ...(await readHistory(store, name))].some(({ id }) => id === request.id)
    )
      return;

    const runs = await own.runs.observe(running, members);
    const input = { ...describe(name, definition, round), runs, request };
    // An unreadable record may have started any due time until now.
    if (record === null && unchanged.modRevision > 0) input.sinceMs = input.nowMs;
    if (record !== null && isDue(record, input.nowMs)) {
      if (own.waiting?.dueMs !== record.nextMs) own.waiting = { dueMs: record.nextMs, sinceMs: clock.nowMs() };
      else input.waitedMs = clock.nowMs() - own.waiting.sinceMs;
    }
    const declined = running.filter(({ id }) => runs.get(id)?.status?.notStarted);
    if (definition !== null && (isDue(record, input.nowMs) || request?.action === 'run' || declined.length > 0)) {
      const tried = declined.flatMap(({ nodeId, declinedBy }) => [nodeId, ...declinedBy]);
      const others = members.filter(({ nodeId }) => isDue(record, input.nowMs) || !tried.includes(nodeId));
      input.host = await findHost(deps, name, definition, others);
    }

    const plan = planSchedule(record, input);
    if (JSON.stringify(plan.record) !== JSON.stringify(record))
      unchanged = await write(epoch, unchanged, scheduleOps(name, plan.record, plan.entries));
    else if (plan.start.length + plan.stop.length > 0) await fence.read(epoch);
    await Promise.all([
      ...plan.start.map((run) => own.runs.start(run, members)),
      ...plan.stop.map((run) => own.runs.stop(run, members)),
    ]);
    if (plan.record !== null) await notify(name, plan.record, unchanged, round);
  };

  /** The input of the decision before any host is asked. */
  const describe = ({ schedule }: ScheduleName, stored: Definition | null, round: Round): ScheduleInput => {
    const definition = unlessRemoved(stored);
    const generation = generationOfEpoch(round.epoch);
    const nowMs = round.nowMs();
    // The leader may have died between a deployment and its next round. A recovered definition may be much older.
    const last = definition?.generation === generation ? definition.last : null;
    // Until a restored service was resumed, its old server may have run the due times.
    const resumedMs = Date.parse(definition?.restore?.resumedAt ?? '') || 0;
    const deployedMs = Math.max(resumedMs, Date.parse(last?.endedAt || last?.startedAt || ''));
    return {
      spec: schedulesOf(definition).get(schedule),
      // A time that is due during the pause of a move waits for the new host.
      service: definition === null ? 'removed' : definition.stopped && !isPaused(definition) ? 'stopped' : 'running',
      waits: whySchedulesWait(definition),
      generation,
      nowMs,
      sinceMs: Number.isNaN(deployedMs) ? nowMs : Math.min(nowMs, deployedMs - round.aheadMs),
      runs: new Map(),
      host: null,
      waitedMs: 0,
      newId: () => clock.randomId(8),
    };
  };

  const needsStep = (name: ScheduleName, definition: Definition | null, record: ScheduleRecord | null, round: Round) =>
    record === null ||
    record.running.length > 0 ||
    isDue(record, round.nowMs()) ||
    dueNotifications(name, record, round.nowMs()).drafts.length > 0 ||
    JSON.stringify(planSchedule(record, describe(name, definition, round)).record) !== JSON.stringify(record);

  const stepInBackground = async (name: ScheduleName, listed: Definition | null, round: Round): Promise<void> => {
    const own = watch(name, round.epoch);
    try {
      // The list also leaves out a definition that this build cannot read. That service is not removed.
      await own.steps.run(async () =>
        step(name, listed ?? (await readDefinition(store, name.service)).definition, round),
      );
      own.lastError = '';
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.message !== own.lastError)
        logger.warn({ ...name, err: error.toJSON() }, 'schedule is waiting, will retry');
      own.lastError = error.message;
    }
  };

  return {
    async tend(definitions, members, epoch) {
      // Earlier releases count too, because a new leader must find the records of removed schedules.
      const hasSchedules = definitions.some(({ releases }) => releases.some(({ settings }) => settings.schedule));
      const snapshots = definitions.some((one) => one.snapshots) ? await deps.snapshots() : null;
      if (!hasSchedules && watched.size === 0 && snapshots === null) return;
      const records = hasSchedules || watched.size > 0 ? await deps.schedules() : new Map<string, ScheduleRecord>();
      const round = beginRound(members, epoch);
      if (round === null) return;
      if (snapshots !== null) tendSnapshots(definitions, snapshots, round);
      const wanted = definitions.flatMap((one) => [...schedulesOf(one).keys()].map((name) => `${one.name}/${name}`));
      const all = new Set([...wanted, ...records.keys()]);
      for (const [key, { steps }] of watched) if (!all.has(key) && steps.size() === 0) watched.delete(key);
      let dueInMs = Infinity;
      for (const key of all) {
        const [service = '', schedule = ''] = key.split('/');
        const name = { service, schedule };
        const definition = definitions.find((one) => one.name === service) ?? null;
        const record = records.get(key) ?? null;
        if (watch(name, epoch).steps.size() === 0 && needsStep(name, definition, record, round))
          void stepInBackground(name, definition, round);
        dueInMs = Math.min(dueInMs, untilNextRoundMs(record, round.nowMs()));
      }
      // A timer may fire a moment early.
      nextRoundMs = clock.nowMs() + dueInMs + 20;
    },

    dueInMs: () => (nextRoundMs > clock.nowMs() ? nextRoundMs - clock.nowMs() : Infinity),

    async change(definition, request) {
      const { service, schedule } = request;
      // The run of a removed schedule can still be stopped.
      const known = await viewHistories(deps, definition);
      const before = findSchedule(request.action === 'stop' ? known : known.filter(({ removed }) => !removed), request);
      const [members, { epoch, leader }] = await Promise.all([readMembers(deps), deps.raft.leadership()]);
      const round = leader === selfNodeId ? beginRound(members, epoch) : null;
      if (round === null)
        throw new ClusterError('no-leader', 'the leader or its clock has just changed', { next: 'try again shortly' });
      const name = { service, schedule };
      await watch(name, epoch).steps.run(() => step(name, definition, round, request));
      return (await viewHistories(deps, definition)).find((one) => one.name === schedule) ?? { ...before, runs: [] };
    },
  };
}

function untilNextRoundMs(record: ScheduleRecord | null, nowMs: number): number {
  const nextMs = record?.nextMs ?? Infinity;
  const running = record?.running ?? [];
  const times = [nextMs, ...running.map(({ startedAt, stop }) => Date.parse(stop?.at ?? startedAt))];
  const isYoung = times.some((ms) => ms <= nowMs && nowMs - ms < youngMs);
  const requested = running.filter(({ by }) => by !== undefined);
  return Math.min(
    isYoung ? youngPollMs : Infinity,
    nextMs > nowMs ? nextMs - nowMs : Infinity,
    ...requested.map(({ startedAt }) => requestedPollMs(nowMs - Date.parse(startedAt))),
  );
}

/**
 * A leader whose clock is far ahead would use up the due times of the future. So it follows the median of three or
 * more voters, and after a jump it begins no round until their heartbeats have shown who is wrong.
 */
function createRounds({ clock, selfNodeId, heartbeatMs }: DeploymentsDeps) {
  let lastOffsetMs: number | undefined;
  let steadyFromMs = 0;
  /** It outlasts the absence of a voter. */
  let lastAheadMs = 0;
  return (members: NodeInfo[], epoch: number): Round | null => {
    const offsetMs = Date.parse(clock.wallIso()) - clock.nowMs();
    if (Math.abs(offsetMs - (lastOffsetMs ?? offsetMs)) > jumpMs) {
      steadyFromMs = clock.nowMs() + 3 * heartbeatMs + 2_000;
      lastAheadMs = 0;
    }
    lastOffsetMs = offsetMs;
    if (clock.nowMs() < steadyFromMs) return null;
    const voters = members.filter((node) => node.role === 'voter' && isOnline(node));
    if (voters.length >= 3) lastAheadMs = voters.find(({ nodeId }) => nodeId === selfNodeId)?.clockAheadMs ?? 0;
    const aheadMs = lastAheadMs;
    return { members, epoch, aheadMs, nowMs: () => Math.round(clock.nowMs() + offsetMs - aheadMs) };
  };
}
