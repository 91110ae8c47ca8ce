/**
 * The loop of every rollout: observe, plan, record, act. A strategy provides the rest (strategy.ts).
 * Some steps run concurrently, at most one per host, while the loop plans for the other hosts.
 * An internal error is retried because it may be transient. If it recurs, it ends the rollout.
 */

import { createQueue } from '../base/queue.ts';
import { asClusterError, type ClusterError, errorMeanings } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import { type Changes, createChanges } from './change.ts';
import { type ConcurrentSteps, createConcurrentSteps } from './concurrent-steps.ts';
import type { RolloutJournal } from './journal/journal.ts';
import type { RolloutObservation } from './observation.ts';
import { awaited, planStep } from './plan.ts';
import {
  type AnyStep,
  inFlightPhases,
  isEnded,
  isStep,
  nodeOf,
  type Rollout,
  type Wait,
  type Waiting,
} from './record.ts';
import type { Strategy } from './strategy.ts';
import { endedWaits, noteAwait, noteStep, type Timers } from './timers.ts';

/** Polling starts fast and slows down while nothing changes, ms. */
const pollFirstMs = 50;
const pollMaxMs = 500;
/** Each polled node lengthens the polling interval by this much, because hundreds may be in flight (P12), ms. */
const pollPerNodeMs = 5;
/**
 * Minimum interval between writes for the same wait, whose details (a lag, an age) may change with every poll (P12),
 * ms.
 */
const noteEveryMs = 5_000;
/** The rollout ends when the same internal error has occurred this many times. */
const maxInternalErrors = 3;
/** Delay before a retry after a missing response or an internal error, ms. */
export const backOffMs = 300;
/** Waits for the result of a command. The result wakes the loop, so frequent polling is unnecessary. */
const answerKeys = ['answer', 'staging'];

export type CurrentWait = Waiting & { updateId: string };

export interface Leadership {
  /** Answers from memory. */
  isLeader(): boolean;
  /** Reads the store. */
  leadership(): Promise<{ leader: string | null; epoch: number }>;
}

export interface DriveDeps<R extends Rollout, O extends RolloutObservation, S extends AnyStep> {
  journal: Pick<RolloutJournal<R>, 'current' | 'get' | 'change'>;
  leadership: Leadership;
  clock: Clock;
  logger: Logger;
  selfNodeId: string;
  strategy: Strategy<R, O, S>;
}

export class Drive<R extends Rollout, O extends RolloutObservation, S extends AnyStep> {
  private readonly deps: DriveDeps<R, O, S>;
  private readonly noun: string;
  private readonly changes: Changes<R, O, S>;
  private readonly timers: Timers = new Map();
  /** Steps that run concurrently with the loop. */
  private concurrent: ConcurrentSteps = createConcurrentSteps(() => this.noteEvent());
  /** The rollout and the epoch that the timers and the concurrent steps belong to. */
  private timersOwner = '';
  /** When the current wait was last recorded, by the monotonic clock. */
  private notedMs = Number.NEGATIVE_INFINITY;
  /** The wait as of the last poll, or null if there is none. */
  private waits: CurrentWait | null = null;
  /** True once the watch has reported a heartbeat. */
  private hasHeard = false;
  /** Counts the heartbeats and finished steps that could end a wait. */
  private events = 0;
  /** The nodes whose heartbeats can end the current wait. Null stands for all nodes. */
  private awaitedNodes: ReadonlySet<string> | null = null;
  /** The nodes in flight, and those that the strategy watches. */
  private inFlight: ReadonlySet<string> = new Set();
  private wakeUp = new AbortController();
  private readonly calls = createQueue();

  constructor(deps: DriveDeps<R, O, S>) {
    this.deps = deps;
    this.changes = createChanges(deps.strategy.changes);
    this.noun = deps.strategy.changes.words.noun;
  }

  /**
   * Drives the running rollout until `done` is true, the rollout ends, or this node loses the leadership. Returns null if
   * no rollout is running. Transient errors, such as a leader change in the store, are retried.
   * Calls run one after another, because the epoch cannot fence two loops of the same leader (P6).
   * @throws ClusterError 'stale-epoch', 'operator-needed' (this build cannot read the record), 'unavailable' at the
   * start
   */
  until(done: (record: R) => boolean): Promise<R | null> {
    return this.calls.run(() => this.begin(done));
  }

  waitsFor(): CurrentWait | null {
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
    const relevant = this.relevantNodes();
    this.hasHeard = true;
    if (relevant === null || nodeIds === undefined || nodeIds.some((one) => relevant.has(one))) this.noteEvent();
  }

  /** Sleeps for `ms`, or until `wake` is called. */
  sleep(ms: number, kind?: 'poll'): Promise<void> {
    return this.deps.clock.sleep(ms, this.wakeUp.signal, kind);
  }

  private async begin(done: (record: R) => boolean): Promise<R | null> {
    const { journal, leadership, strategy } = this.deps;
    const record = await journal.current();
    if (record === null) return null;
    const { epoch, leader } = await leadership.leadership();
    if (leader !== this.deps.selfNodeId) return record;
    strategy.admit(record);
    // Timers from an earlier epoch or rollout would make new waits time out immediately.
    if (this.timersOwner !== `${record.id} ${epoch}`) this.reset();
    this.timersOwner = `${record.id} ${epoch}`;
    return this.runWithRetries(record, epoch, done);
  }

  /** A poll whose result is partly old is repeated in full if it would lead to a step (P1, P4). */
  private async observe(record: R, underWay: AnyStep[] = []): Promise<O> {
    const busy = new Set(underWay.map((step) => nodeOf(step) ?? ''));
    const { observe, askFurther, rules } = this.deps.strategy;
    const observation = { ...(await observe(this.timers, record, busy, this.awaitedNodes !== null)), underWay };
    if (askFurther !== undefined) return askFurther(observation, record);
    if (observation.isPartlyOld !== true || planStep(rules, observation, record).kind === 'await') return observation;
    return { ...(await observe(this.timers, record, busy)), underWay };
  }

  /** Returns the nodes whose heartbeats wake the loop. Null stands for all nodes. */
  private relevantNodes(): ReadonlySet<string> | null {
    if (this.deps.strategy.watchedHosts !== undefined) return this.inFlight;
    return this.hasHeard ? this.awaitedNodes : null;
  }

  private noteEvent(): void {
    this.events += 1;
    this.wake();
  }

  private reset(): void {
    this.timers.clear();
    this.concurrent.end();
    this.concurrent = createConcurrentSteps(() => this.noteEvent());
  }

  /** Retries transient errors while this node is the leader. A repeated internal error ends the rollout. */
  private async runWithRetries(record: R, epoch: number, done: (record: R) => boolean): Promise<R> {
    const { leadership, logger } = this.deps;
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
          if (message !== lastLogged)
            logger.warn(about, `${this.noun} is waiting: the store or a peer did not respond`);
          lastLogged = message;
          if (!leadership.isLeader() || done(now)) return now;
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

  private async runLoop(from: R, epoch: number, done: (record: R) => boolean): Promise<R> {
    let record = !isEnded(from) && from.epoch !== epoch ? await this.adopt(from, epoch) : from;
    const { rules, dueInMs, idlePollMs, heardPollMs = pollMaxMs, noteAwait: noteWait = noteAwait } = this.deps.strategy;
    let pollMs = pollFirstMs;
    this.awaitedNodes = null; // An error may have ended the last wait.
    while (!isEnded(record) && !done(record) && this.deps.leadership.isLeader()) {
      this.concurrent.rethrow();
      // List the running steps before reading the record. A step that has finished is then in the record, and one that
      // finishes later still counts as running, which matches the record and the observation.
      const underWay = this.concurrent.steps();
      const eventsBefore = this.events;
      this.inFlight = new Set([...nodesInFlight(record), ...(this.deps.strategy.watchedHosts?.(record) ?? [])]);
      // While no step runs, both reads share one request. The observation counts only if the record has not changed.
      const isQuiet = underWay.length === 0;
      const [current, early] = await Promise.all([this.reread(record), isQuiet ? this.observe(record) : null]);
      const isSame = current === record;
      record = current;
      if (isEnded(record) || done(record)) break;
      const observation = (isSame ? early : null) ?? (await this.observe(record, underWay));
      const observedMs = this.deps.clock.nowMs();
      if (observation.epoch !== epoch) break;
      record = await this.noteObservation(record, observation);
      const step = this.startConcurrentSteps(record, observation);
      // A step that finished after the observation has already sent its wake-up, so do not sleep.
      const running = this.concurrent.steps();
      if (isStep(step, 'await') && underWay.some((one) => !running.includes(one))) continue;
      this.waits = isStep(step, 'await') ? { updateId: record.id, ...step.waiting } : null;
      this.awaitedNodes = isStep(step, 'await') && endsWithEvent(step) ? nodesInFlight(record) : null;
      if (isStep(step, 'await')) {
        for (const key of [...awaited(rules, observation, record), step.key])
          noteWait(this.timers, key, this.deps.clock.nowMs());
        const noted = await this.wait(record, step, epoch);
        const changed = noted !== record;
        record = noted;
        const restMs = pollPerNodeMs * observation.nodes.filter(({ asked }) => asked).length;
        const minPollMs = Math.max(pollFirstMs, restMs);
        pollMs = changed ? minPollMs : Math.max(minPollMs, Math.min(pollMaxMs, Math.ceil(pollMs * 1.3)));
        if (this.hasHeard && endsWithEvent(step)) pollMs = heardPollMs;
        else pollMs = Math.max(pollMs, idlePollMs?.(step.key) ?? 0);
        const dueMs = dueInMs(observation, record);
        const leftMs = dueMs > 0 ? observedMs + dueMs - this.deps.clock.nowMs() : minPollMs;
        const nextMs = answerKeys.includes(step.key) ? pollMaxMs : Math.max(1, restMs, Math.min(pollMs, leftMs));
        // An event that arrived during this round has woken nothing.
        await this.sleep(this.events === eventsBefore ? nextMs : Math.min(nextMs, restMs));
        continue;
      }
      record = await this.act(record, step, observation);
      pollMs = pollFirstMs;
    }
    this.waits = null;
    this.awaitedNodes = null;
    this.inFlight = new Set();
    if (isEnded(record)) this.concurrent.end();
    return record;
  }

  /** Starts every step that can run concurrently, and returns the first one that cannot. */
  private startConcurrentSteps(record: R, observation: O): S | Wait {
    const { rules, runsConcurrently } = this.deps.strategy;
    for (;;) {
      const underWay = [...new Set([...(observation.underWay ?? []), ...this.concurrent.steps()])];
      const step = planStep(rules, { ...observation, underWay }, record);
      if (isStep(step, 'await') || !runsConcurrently(record, step)) return step;
      this.concurrent.start(step, (signal) => this.act(record, step, observation, signal));
    }
  }

  /**
   * Records the step as the intent, executes it, and records its outcome, so that the next leader knows what may have
   * happened (P5). All writes use the epoch of the observation. `signal` aborts a concurrent step whose result is no
   * longer needed.
   */
  private async act(record: R, step: S, observation: O, signal?: AbortSignal): Promise<R> {
    const { id } = record;
    const { journal, logger, clock, strategy } = this.deps;
    const { recordIntent, recordOutcome } = this.changes;
    const { epoch } = observation;
    const about = { updateId: id, epoch, target: nodeOf(step), step: step.kind };
    if (strategy.rules.isAside?.(step)) return this.actAside(record, step, epoch, signal);
    const intended = await journal.change(id, epoch, (now) => recordIntent(now, step, observation));
    logger.info(about, strategy.changes.words.describeStep(step));
    const outcome = await strategy.execute(step, intended, signal);
    const durations = endedWaits(this.timers, step, clock.nowMs());
    (strategy.noteStep ?? noteStep)(this.timers, step, outcome, clock.nowMs());
    // A stall ends the lease before it changes the epoch, and may be the cause of the refusal. The next leader asks again.
    if (outcome.kind === 'refused' && !this.deps.leadership.isLeader()) return intended;
    if (outcome.kind === 'ok' && strategy.handsOver?.(step)) return intended;
    const after = await journal.change(id, epoch, (now) => recordOutcome(now, step, outcome, durations));
    if (outcome.kind === 'retry') {
      logger.warn({ ...about, seen: outcome.seen }, 'step did not complete, retrying');
      await clock.sleep(backOffMs, signal ?? this.wakeUp.signal);
    }
    if (isEnded(after)) this.timers.clear();
    return after;
  }

  /** Executes a step whose effect the next observation shows, and records only a refusal. */
  private async actAside(record: R, step: S, epoch: number, signal?: AbortSignal): Promise<R> {
    const { journal, logger, clock, strategy } = this.deps;
    const about = { updateId: record.id, epoch, target: nodeOf(step), step: step.kind };
    logger.info(about, strategy.changes.words.describeStep(step));
    const outcome = await strategy.execute(step, record, signal);
    (strategy.noteStep ?? noteStep)(this.timers, step, outcome, clock.nowMs());
    if (outcome.kind === 'retry') logger.warn({ ...about, seen: outcome.seen }, 'step did not complete, retrying');
    if (outcome.kind !== 'refused' || !this.deps.leadership.isLeader()) return record;
    return journal.change(record.id, epoch, (now) => this.changes.recordOutcome(now, step, outcome));
  }

  /** Records the current wait for operators. Returns the same record if it wrote nothing. */
  private async wait(record: R, step: Wait, epoch: number): Promise<R> {
    const { waiting } = step;
    const old = record.waiting;
    // The stored text identifies the code and the values of a wait.
    const same = old !== null && old.what === waiting.what;
    const nowMs = this.deps.clock.nowMs();
    if (same && (old.seen === waiting.seen || nowMs - this.notedMs < noteEveryMs)) return record;
    this.notedMs = nowMs;
    const noted = { ...waiting, ...(waiting.atMostMs > 0 && { notedAt: this.deps.clock.wallIso() }) };
    return this.deps.journal.change(record.id, epoch, (now) => this.changes.noteWaiting(now, noted));
  }

  /** Takes over the record from the previous leader. */
  private async adopt(record: R, epoch: number): Promise<R> {
    const { journal, selfNodeId, logger } = this.deps;
    logger.info({ updateId: record.id, epoch, before: record.leader }, 'continuing the update of the previous leader');
    return journal.change(record.id, epoch, (now) => this.changes.noteLeader(now, selfNodeId, epoch));
  }

  private async noteObservation(record: R, observation: O): Promise<R> {
    // A write could return a newer record, and so lead to a step that an old observation must not decide.
    const change = observation.isPartlyOld ? null : this.deps.strategy.changes.afterObservation?.(record, observation);
    return change ? this.deps.journal.change(record.id, observation.epoch, change) : record;
  }

  private async reread(record: R): Promise<R> {
    return (await this.deps.journal.current()) ?? (await this.deps.journal.get(record.id)) ?? record;
  }

  /** Ends the rollout with instructions for the operator, so that nothing is retried forever (P8). */
  private async endWithInternalError(record: R, epoch: number, error: ClusterError): Promise<R> {
    const { journal, logger } = this.deps;
    const stack = (error.cause instanceof Error ? error.cause : error).stack ?? '';
    logger.error({ updateId: record.id, epoch, err: error.toJSON(), stack }, `internal error, ending the ${this.noun}`);
    const evidence = stack.split('\n').slice(0, 6);
    const ended = await journal.change(record.id, epoch, (now) =>
      this.changes.recordInternalError(now, error.message, evidence),
    );
    this.reset();
    return ended;
  }
}

/** Whether the wait ends with a heartbeat of a node in flight or with a concurrent step, both of which wake the loop. */
const endsWithEvent = ({ key }: Wait): boolean => /^(health:|stable:|staging$)/.test(key);

const nodesInFlight = ({ tasks }: Rollout): Set<string> =>
  new Set(tasks.filter(({ phase }) => inFlightPhases.includes(phase)).map(({ nodeId }) => nodeId));
