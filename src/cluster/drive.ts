/**
 * The loop of every update: observe, plan, record, act.
 * Staging and the steps of workers run concurrently, at most one per node, while the loop plans for the other nodes.
 * An internal error is retried because it may be transient. If it recurs, it ends the update.
 */
import { asClusterError, type ClusterError, errorMeanings } from '../errors.ts';
import type { LiveWait } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Raft } from '../ports/raft.ts';
import { execute } from './execute.ts';
import type { Journal } from './journal/journal.ts';
import { createObserver, delayNothing, nodesToPoll, type ObserverDeps } from './observe.ts';
import {
  noteLeader,
  noteRaftLeader,
  noteWaiting,
  recordIntent,
  recordInternalError,
  recordOutcome,
} from './update/change.ts';
import { refuseNewerRecord } from './update/features.ts';
import type { Observation } from './update/observation.ts';
import { awaited, type PlanRules, plan, updateRules } from './update/plan.ts';
import {
  currentTask,
  describeStep,
  inFlightPhases,
  isEnded,
  nodeOf,
  type Step,
  type StepKind,
  type StepOutcome,
  type UpdateRecord,
} from './update/record.ts';
import { answerKeys, isSameWait, noteAwait, noteStep, waitsAt } from './update/waits.ts';

/** Polling starts fast and slows down while nothing changes, ms. */
const pollFirstMs = 50;
const pollMaxMs = 500;
/** Each polled node lengthens the polling interval by this much, because hundreds may be in flight (P12), ms. */
const pollPerNodeMs = 5;
/** Time for a heartbeat to reach the store, ms. */
const heartbeatWriteMs = 50;
/**
 * Minimum interval between writes for the same wait, whose details (a lag, an age) may change with every poll (P12),
 * ms.
 */
const noteEveryMs = 5_000;
/** The update ends when the same internal error has occurred this many times. */
const maxInternalErrors = 3;

export interface DriveDeps {
  journal: Journal;
  raft: Pick<Raft, 'isLeader' | 'leadership'>;
  clock: Clock;
  logger: Logger;
  selfNodeId: string;
  subject: Subject;
}

/** The thing that the loop changes: claudecluster itself, or one service (deployments/). */
export interface Subject {
  rules: PlanRules;
  /**
   * `since` has the loop's timers. The nodes in `busy` are running a command and are not polled. While the loop
   * `isWaiting` for an event, the result may have old peers.
   */
  observe(
    since: Map<string, number>,
    record: UpdateRecord | undefined,
    busy: ReadonlySet<string>,
    isWaiting?: boolean,
  ): Promise<Observation>;
  /** Throws only 'stale-epoch'. */
  execute(step: Step, record: UpdateRecord, signal: AbortSignal | undefined): Promise<StepOutcome>;
  /** Returns the time until the current wait is expected to end, in ms; infinity if unknown. */
  dueInMs(observation: Observation, record: UpdateRecord): number;
  /** Returns the interval below which polls of this wait learn nothing, unless its end is due, in ms. Default: 0. */
  calmPollMs?(waitKey: string): number;
}

export function createDaemonSubject(deps: ObserverDeps): Subject {
  const observer = createObserver(deps);
  return {
    rules: updateRules,
    observe(since, record, busy, isWaiting = false) {
      const waits = waitsAt(since, deps.clock.nowMs());
      if (record === undefined) return observer.observe(waits);
      return observer.observe(
        waits,
        (infos) => nodesToPoll(record, infos, busy),
        (peers) => isWaiting && delayNothing(record, peers),
      );
    },
    execute: (step, record, signal) => execute(step, record, signal === undefined ? deps : { ...deps, signal }),
    dueInMs: untilHeartbeatMs,
  };
}

export class Drive {
  private readonly deps: DriveDeps;
  private readonly acting: ActDeps;
  /** When each wait began, and when each step ran first and last, by this leader's monotonic clock. */
  private readonly since = new Map<string, number>();
  /** Steps that run concurrently with the loop. */
  private concurrent: ConcurrentSteps = createConcurrentSteps(() => this.noteEvent());
  /** The update and the epoch that the timers and the concurrent steps belong to. */
  private timersOwner = '';
  /** When the current wait was last recorded, by the monotonic clock. */
  private notedMs = Number.NEGATIVE_INFINITY;
  /** The wait as of the last poll, or null if there is none. */
  private waits: LiveWait | null = null;
  /** True once the watch has reported a heartbeat. */
  private hasHeard = false;
  /** Counts the heartbeats and finished steps that could end a wait. */
  private events = 0;
  /** The nodes whose heartbeats can end the current wait. Null stands for all nodes. */
  private awaitedNodes: ReadonlySet<string> | null = null;
  private wakeUp = new AbortController();
  private busy: Promise<unknown> = Promise.resolve();

  constructor(deps: DriveDeps) {
    this.deps = deps;
    this.acting = { ...deps, since: this.since, sleep: (ms) => this.sleep(ms) };
  }

  /**
   * Drives the running update until `done` is true, the update ends, or this node loses the leadership. Returns null if
   * no update is running. Transient errors, such as a leader change in the store, are retried.
   * Calls run one after another, because the epoch cannot fence two loops of the same leader (P6).
   * @throws ClusterError 'stale-epoch', 'operator-needed' (this build cannot read the record), 'unavailable' at the
   * start
   */
  until(done: (record: UpdateRecord) => boolean): Promise<UpdateRecord | null> {
    const mine = this.busy.then(() => this.begin(done));
    this.busy = mine.catch(() => undefined);
    return mine;
  }

  /**
   * Observes the cluster. Without a record it polls every node. Most polls of a wait skip the Raft group, which is
   * more than half of their requests. Such a poll is repeated in full if it would lead to a step (P1, P4).
   */
  async observe(record?: UpdateRecord, underWay: Step[] = []): Promise<Observation> {
    if (record === undefined) return this.deps.subject.observe(this.since, record, new Set());
    const busy = new Set(underWay.map((step) => nodeOf(step) ?? ''));
    const { observe, rules } = this.deps.subject;
    const observation = { ...(await observe(this.since, record, busy, this.awaitedNodes !== null)), underWay };
    if (observation.hasOldPeers !== true || plan(observation, record, rules).kind === 'await') return observation;
    return { ...(await observe(this.since, record, busy)), underWay };
  }

  waitsFor(): LiveWait | null {
    return this.waits;
  }

  /** Makes the loop poll immediately. */
  wake(): void {
    this.wakeUp.abort();
    this.wakeUp = new AbortController();
  }

  /**
   * Reports heartbeats of these nodes, or of unknown ones. Once the reports arrive, a wait that ends with a heartbeat or
   * with a step relies on them, and polls slowly.
   */
  hear(nodeIds?: string[]): void {
    const { awaitedNodes } = this;
    if (this.hasHeard && awaitedNodes !== null && nodeIds?.some((one) => awaitedNodes.has(one)) === false) return;
    this.hasHeard = true;
    this.noteEvent();
  }

  /** Sleeps for `ms`, or until `wake` is called. */
  sleep(ms: number, kind?: 'poll'): Promise<void> {
    return this.deps.clock.sleep(ms, this.wakeUp.signal, kind);
  }

  private async begin(done: (record: UpdateRecord) => boolean): Promise<UpdateRecord | null> {
    const { journal, raft } = this.deps;
    const record = await journal.current();
    if (record === null) return null;
    const { epoch, leader } = await raft.leadership();
    if (leader !== this.deps.selfNodeId) return record;
    refuseNewerRecord(record, this.deps.selfNodeId); // P11: before any decision
    // Timers from an earlier epoch or update would make new waits time out immediately.
    if (this.timersOwner !== `${record.id} ${epoch}`) this.reset();
    this.timersOwner = `${record.id} ${epoch}`;
    return this.runWithRetries(record, epoch, done);
  }

  private noteEvent(): void {
    this.events += 1;
    this.wake();
  }

  private reset(): void {
    this.since.clear();
    this.concurrent.end();
    this.concurrent = createConcurrentSteps(() => this.noteEvent());
  }

  /** Retries transient errors while this node is the leader. A repeated internal error ends the update. */
  private async runWithRetries(
    record: UpdateRecord,
    epoch: number,
    done: (record: UpdateRecord) => boolean,
  ): Promise<UpdateRecord> {
    const { raft, logger } = this.deps;
    const internalErrors = new Map<string, number>();
    let lastLogged = '';
    let now = record;
    for (let first = true; ; first = false) {
      try {
        if (!first) now = await this.reread(now);
        return await this.runLoop(now, epoch, done);
      } catch (thrown) {
        const error = asClusterError(thrown);
        const { message } = error;
        const about = { updateId: now.id, epoch, err: error.toJSON() };
        const meaning = errorMeanings[error.code];
        if (meaning === 'passing' || meaning === 'held-up') {
          if (message !== lastLogged) logger.warn(about, 'update is waiting: the store or a peer did not respond');
          lastLogged = message;
          if (!raft.isLeader() || done(now)) return now;
        } else {
          // Callers handle the refusals that they expect, so one that arrives here counts as an internal error.
          if (meaning !== 'fault' && meaning !== 'answer') throw error;
          const times = (internalErrors.get(message) ?? 0) + 1;
          internalErrors.set(message, times);
          if (times >= maxInternalErrors) return this.endWithInternalError(now, epoch, error);
          logger.warn(about, 'internal error, retrying');
        }
        await this.sleep(backOffMs);
      }
    }
  }

  private async runLoop(
    from: UpdateRecord,
    epoch: number,
    done: (record: UpdateRecord) => boolean,
  ): Promise<UpdateRecord> {
    let record = !isEnded(from) && from.epoch !== epoch ? await this.adopt(from, epoch) : from;
    const { rules, dueInMs, calmPollMs } = this.deps.subject;
    let pollMs = pollFirstMs;
    this.awaitedNodes = null; // An error may have ended the last wait.
    while (!isEnded(record) && !done(record) && this.deps.raft.isLeader()) {
      this.concurrent.rethrow();
      // List the running steps before reading the record. A step that has finished is then in the record, and one that
      // finishes later still counts as running, which matches the record and the observation.
      const underWay = this.concurrent.steps();
      const eventsBefore = this.events;
      // While no step runs, both reads share one request. The observation counts only if the record has not changed.
      const isQuiet = underWay.length === 0;
      const [current, early] = await Promise.all([this.reread(record), isQuiet ? this.observe(record) : null]);
      const isSame = current === record;
      record = current;
      if (isEnded(record) || done(record)) break;
      const observation = (isSame ? early : null) ?? (await this.observe(record, underWay));
      if (observation.epoch !== epoch) break;
      record = await this.seeRaftLeader(record, observation);
      const step = this.startConcurrentSteps(record, observation);
      // A step that finished after the observation has already sent its wake-up, so do not sleep.
      const running = this.concurrent.steps();
      if (step.kind === 'await' && underWay.some((one) => !running.includes(one))) continue;
      this.waits = step.kind === 'await' ? { updateId: record.id, ...step.waiting } : null;
      this.awaitedNodes = step.kind === 'await' && endsWithEvent(step) ? nodesInFlight(record) : null;
      if (step.kind === 'await') {
        for (const key of awaited(observation, record, rules)) noteAwait(this.since, key, this.deps.clock.nowMs());
        const noted = await this.wait(record, step, epoch);
        const changed = noted !== record;
        record = noted;
        const minPollMs = Math.max(pollFirstMs, pollPerNodeMs * observation.nodes.filter(({ asked }) => asked).length);
        pollMs = changed ? minPollMs : Math.max(minPollMs, Math.min(pollMaxMs, Math.ceil(pollMs * 1.3)));
        // An event that arrived during this round has woken nothing.
        if (this.hasHeard && endsWithEvent(step)) pollMs = this.events === eventsBefore ? pollMaxMs : minPollMs;
        pollMs = Math.max(pollMs, calmPollMs?.(step.key) ?? 0);
        const nextMs = Math.max(minPollMs, Math.min(pollMs, dueInMs(observation, record)));
        await this.sleep(answerKeys.includes(step.key) ? pollMaxMs : nextMs);
        continue;
      }
      record = await act(this.acting, record, step, observation);
      pollMs = pollFirstMs;
    }
    this.waits = null;
    this.awaitedNodes = null;
    if (isEnded(record)) this.concurrent.end();
    return record;
  }

  /** Starts every step that can run concurrently, and returns the first one that cannot. */
  private startConcurrentSteps(record: UpdateRecord, observation: Observation): Step {
    const { concurrent, acting, deps } = this;
    for (;;) {
      const underWay = [...new Set([...(observation.underWay ?? []), ...concurrent.steps()])];
      const step = plan({ ...observation, underWay }, record, deps.subject.rules);
      if (!runsConcurrently(record, step)) return step;
      concurrent.start(step, (signal) => {
        const sleep = (ms: number): Promise<void> => deps.clock.sleep(ms, signal);
        return act({ ...acting, sleep, signal }, record, step, observation);
      });
    }
  }

  /** Records the current wait for operators. Returns the same record if it wrote nothing. */
  private async wait(
    record: UpdateRecord,
    step: Extract<Step, { kind: 'await' }>,
    epoch: number,
  ): Promise<UpdateRecord> {
    noteAwait(this.since, step.key, this.deps.clock.nowMs());
    const { waiting } = step;
    const old = record.waiting;
    const same = old !== null && isSameWait(old, waiting);
    const nowMs = this.deps.clock.nowMs();
    if (same && (old.seen === waiting.seen || nowMs - this.notedMs < noteEveryMs)) return record;
    this.notedMs = nowMs;
    return this.deps.journal.change(record.id, epoch, (now) => noteWaiting(now, waiting));
  }

  /** Takes over the record from the previous leader. */
  private async adopt(record: UpdateRecord, epoch: number): Promise<UpdateRecord> {
    const { journal, selfNodeId, logger } = this.deps;
    logger.info({ updateId: record.id, epoch, before: record.leader }, 'continuing the update of the previous leader');
    return journal.change(record.id, epoch, (now) => noteLeader(now, selfNodeId, epoch));
  }

  private async seeRaftLeader(record: UpdateRecord, observation: Observation): Promise<UpdateRecord> {
    const { raftLeader, epoch, hasOldPeers } = observation;
    // A write could return a newer record, and so lead to a step that old peers must not decide.
    if (hasOldPeers === true || raftLeader === null || raftLeader === record.raftLeader) return record;
    return this.deps.journal.change(record.id, epoch, (now) => noteRaftLeader(now, raftLeader));
  }

  private async reread(record: UpdateRecord): Promise<UpdateRecord> {
    return (await this.deps.journal.current()) ?? (await this.deps.journal.get(record.id)) ?? record;
  }

  /** Ends the update with instructions for the operator, so that nothing is retried forever (P8). */
  private async endWithInternalError(record: UpdateRecord, epoch: number, error: ClusterError): Promise<UpdateRecord> {
    const { journal, logger } = this.deps;
    const stack = (error.cause instanceof Error ? error.cause : error).stack ?? '';
    logger.error({ updateId: record.id, epoch, err: error.toJSON(), stack }, 'internal error, ending the update');
    const evidence = stack.split('\n').slice(0, 6);
    const ended = await journal.change(record.id, epoch, (now) => recordInternalError(now, error.message, evidence));
    this.reset();
    return ended;
  }
}

/** Whether the wait ends with a heartbeat of a node in flight or with a concurrent step, both of which wake the loop. */
const endsWithEvent = ({ key }: Extract<Step, { kind: 'await' }>): boolean => /^(health:|stable:|staging$)/.test(key);

const nodesInFlight = ({ tasks }: UpdateRecord): Set<string> =>
  new Set(tasks.filter(({ phase }) => inFlightPhases.includes(phase)).map(({ nodeId }) => nodeId));

/** Returns the time until the next heartbeat of a node on trial is due, in ms. That heartbeat may end the wait. */
function untilHeartbeatMs({ nodes, heartbeatMs }: Observation): number {
  const due = nodes
    .filter(({ health }) => health !== null && health.trial !== null)
    .map(({ lastSeenMsAgo }) => heartbeatMs + heartbeatWriteMs - (lastSeenMsAgo ?? 0));
  return Math.min(Number.POSITIVE_INFINITY, ...due.filter((ms) => ms > 0));
}

/** Delay before a retry after a missing response or an internal error, ms. */
export const backOffMs = 300;

export interface ActDeps extends DriveDeps {
  /** Aborts when the result of the step is no longer needed. Default: never. */
  signal?: AbortSignal;
  /** When each wait began, and when each step ran first and last (update/waits.ts). */
  since: Map<string, number>;
  /** Sleeps for `ms`, or until the loop is woken. */
  sleep(ms: number): Promise<void>;
}

/**
 * Records the step as the intent, executes it, and records its outcome (P5). All writes use the epoch of the
 * observation that the step was planned from. Returns the record after the step.
 */
export async function act(
  deps: ActDeps,
  before: UpdateRecord,
  step: Step,
  observation: Observation,
): Promise<UpdateRecord> {
  const { journal, logger, clock, since } = deps;
  const { id } = before;
  const { epoch } = observation;
  const nodeId = nodeOf(step);
  const intended = await journal.change(id, epoch, (now) => recordIntent(now, step, observation));
  logger.info({ updateId: id, epoch, target: nodeId, step: step.kind }, describeStep(step));
  const outcome = await deps.subject.execute(step, intended, deps.signal);
  const durations = partDurations(since, step, nodeId, clock.nowMs());
  noteStep(since, step, outcome, clock.nowMs());
  if (step.kind === 'handOver' && outcome.kind === 'ok') return intended; // The next leader writes from here on.
  const after = await journal.change(id, epoch, (now) => recordOutcome(now, step, outcome, durations));
  if (outcome.kind === 'retry') {
    const about = { updateId: id, epoch, target: nodeId, step: step.kind, seen: outcome.seen };
    logger.warn(about, 'step did not complete, retrying');
    await deps.sleep(backOffMs);
  }
  if (isEnded(after)) since.clear();
  return after;
}

/** Returns the duration of the wait that ends with this step. */
function partDurations(
  since: ReadonlyMap<string, number>,
  step: Step,
  nodeId: string | null,
  nowMs: number,
): Record<string, number> {
  const parts: Partial<Record<Step['kind'], string>> = { trial: 'health', commit: 'stable', rolledBack: 'rollback' };
  const interrupted = since.has(`stable:${nodeId}`) ? 'stable' : 'health';
  const part = step.kind === 'rollback' ? interrupted : parts[step.kind];
  if (part === undefined) return {};
  const begun = since.get(`${part}:${nodeId}`);
  const name = part === 'stable' ? 'stability' : part;
  return begun === undefined ? {} : { [name]: nowMs - begun };
}

export interface ConcurrentSteps {
  /** Returns the steps that are still running. */
  steps(): Step[];
  /** `signal` aborts when the result of the step is no longer needed. */
  start(step: Step, work: (signal: AbortSignal) => Promise<unknown>): void;
  /** Throws the first error of a step, once, so that the loop can handle it. */
  rethrow(): void;
  /** Cancels the running steps, because the update has ended or the leader has changed. */
  end(): void;
}

/** @param onEnd called when a step has finished, so that the loop can plan again */
export function createConcurrentSteps(onEnd: () => void): ConcurrentSteps {
  const running = new Set<Step>();
  const ending = new AbortController();
  let firstError: ClusterError | null = null;
  return {
    steps: () => [...running],
    start(step, work) {
      running.add(step);
      work(ending.signal)
        .catch((thrown: unknown) => {
          const error = asClusterError(thrown);
          // Transient errors are retried anyway, and an update that has ended accepts no more outcomes.
          if (!ending.signal.aborted && errorMeanings[error.code] !== 'passing') firstError ??= error;
        })
        .finally(() => {
          running.delete(step);
          if (!ending.signal.aborted) onEnd();
        });
    },
    rethrow() {
      const error = firstError;
      firstError = null;
      if (error !== null) throw error;
    },
    end: () => ending.abort(),
  };
}

const concurrentWorkerSteps: readonly StepKind[] = ['drain', 'activate', 'trial', 'commit', 'rollback'];

/** Staging and the steps of workers run concurrently. Steps of voters, the leadership or the update run alone (P1). */
export function runsConcurrently(record: UpdateRecord, step: Step): boolean {
  if (step.kind === 'stage') return true;
  return (
    'nodeId' in step && concurrentWorkerSteps.includes(step.kind) && currentTask(record, step.nodeId).role === 'worker'
  );
}
