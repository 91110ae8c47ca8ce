/**
 * What a kind of rollout gives the engine. The engine owns the loop, the record, its journal, the waits and the order of
 * hosts. cluster/strategy.ts updates claudecluster, and deploy/deployer.ts deploys a service.
 *
 * `R` is the strategy's record, `O` its observation, and `S` its steps, which include those of every rollout.
 */
import type { RolloutObservation } from './observation.ts';
import type { AnyStep, EventDraft, Failure, Rollout, StepOutcome, TaskOf, TaskPhase } from './record.ts';
import type { Timers } from './timers.ts';
import type { StoredWait, WaitReason } from './waits.ts';

export interface Strategy<R extends Rollout, O extends RolloutObservation, S extends AnyStep> {
  rules: PlanRules<R, O, S>;
  changes: ChangeRules<R, O, S>;
  /** Throws ClusterError 'operator-needed' if a newer build wrote values that this one must not act on (P11). */
  admit(record: R): void;
  /** The nodes in `busy` are running a command and are not polled. While the loop `isWaiting`, the result may be partly old. */
  observe(timers: Timers, record: R, busy: ReadonlySet<string>, isWaiting?: boolean): Promise<O>;
  /** Adds answers that are too slow for every poll, if the next step depends on them. Default: there are none. */
  askFurther?(observation: O, record: R): Promise<O>;
  /** Reports what happened, and decides nothing. Throws only 'stale-epoch'. */
  execute(step: S, record: R, signal: AbortSignal | undefined): Promise<StepOutcome>;
  /** Whether the loop plans for other hosts while this step runs. */
  runsConcurrently(record: R, step: S): boolean;
  /** Whether the step passes the leadership on, so that the next leader writes from there. Default: none does. */
  handsOver?(step: S): boolean;
  /** Returns the time until the current wait is expected to end, in ms; infinity if unknown. */
  dueInMs(observation: O, record: R): number;
  /** Returns the interval below which polls of this wait learn nothing, unless its end is due, in ms. Default: 0. */
  idlePollMs?(waitKey: string): number;
  /** Only heartbeats of these hosts and of those in flight wake the loop. Default: any heartbeat may end a wait. */
  watchedHosts?(record: R): string[];
  /** The interval of polls while heartbeats wake the loop, in ms. Default: 500. */
  heardPollMs?: number;
  /** Replace the functions of timers.ts. */
  noteAwait?(timers: Timers, key: string, nowMs: number): void;
  noteStep?(timers: Timers, step: S, outcome: StepOutcome, nowMs: number): void;
}

/** Which host is next, whether it may stop now, and what proves it. Pure. */
export interface PlanRules<R extends Rollout, O extends RolloutObservation, S extends AnyStep> {
  /** Plans while no host is in flight: staging, the next host, or the end. */
  planBetweenHosts(observation: O, record: R): S;
  /** Plans a host in flight, up to its commit or rollback. */
  planActive(observation: O, record: R, task: TaskOf<R>): S;
  /** Returns the 'drain' of a further host if it may join the `active` ones. */
  planAnother(observation: O, record: R, task: TaskOf<R>, active: TaskOf<R>[]): S | null;
  /** Like `planAnother`, for a strategy that chooses the host and applies the limits itself. It may return any step. */
  planTogether?(observation: O, record: R, active: TaskOf<R>[]): S | null;
  /**
   * Whether the step leaves everything that serves alone, and an observation shows its effect. It does not put its host
   * in flight, and only its refusal is recorded. Default: no step is.
   */
  isAside?(step: AnyStep): boolean;
  /** Plans other work while all hosts in flight wait. */
  planMeanwhile?(observation: O, record: R, active: TaskOf<R>[]): S | null;
  /** Names the wait for a step that is running or being retried. */
  stepWaitReason(step: S): WaitReason;
}

/** A record after a change, with what is written in the same transaction. */
export interface Change<R extends Rollout> {
  record: R;
  events: EventDraft[];
  /** The failure for which the target is quarantined (P10). */
  quarantine: Failure | null;
}

/** A strategy's part in the changes of its record (change.ts). Pure. */
export interface ChangeRules<R extends Rollout, O extends RolloutObservation, S extends AnyStep>
  extends Pick<PlanRules<R, O, S>, 'stepWaitReason'> {
  words: Words<R, S>;
  /** Stores what the strategy must know before a step runs. It may add events. */
  beforeStep(record: R, step: S, observation: O): Change<R>;
  /** Records the outcome of a step in the strategy's own way, or returns null. */
  afterStep(record: R, step: S, outcome: StepOutcome, durations: Record<string, number>): Change<R> | null;
  /** Returns what an observation adds to the record, or null if it adds nothing. */
  afterObservation?(record: R, observation: O): ((now: R) => Change<R>) | null;
  /** Whether the rollout continues despite this failure. */
  tolerates(record: R, failure: Failure): boolean;
  /** Returns the strategy's fields of the task that reverts this one, or null if there is nothing to restore. */
  revertOf(record: R, task: TaskOf<R>): Partial<TaskOf<R>> | null;
  /** Whether a host on trial may fail without a rollback. */
  mayAbandonTrial(record: R): boolean;
  /** Runs last in every change, and decides whether the target is to blame. */
  complete(before: R, change: Change<R>): Change<R>;
}

/** The texts of a strategy's events and log lines. */
export interface Words<R extends Rollout, S extends AnyStep> {
  /** What people call such a rollout. */
  noun: string;
  describeStep(step: S): string;
  describeWait(waiting: StoredWait, record: R): string;
  /** The event of a step that begins while its host is in `phase`, or null for none. Default: `describeStep`. */
  stepEvent?(record: R, step: S, phase: TaskPhase | null): string | null;
  /** What follows the name of a host that has reached its phase. Default: the engine's words. */
  phaseEvent?(record: R, task: TaskOf<R>): string | undefined;
  /** Whether a wait gets an event. Default: true. */
  showsWait?(waiting: StoredWait): boolean;
}
