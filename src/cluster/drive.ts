/** The loop of every update: observe, plan, record, act. */
import { asClusterError, type ClusterError, errorMeanings } from '../errors.ts';
import type { LiveWait } from '../ports/agent.ts';
import { type ActDeps, act, backOffMs } from './act.ts';
import { createLanes, type Lanes } from './lanes.ts';
import { refuseNewerRecord } from './newer-record.ts';
import { createObserver, type Observer, type ObserverDeps } from './observe.ts';
import { goesBeside } from './update/beside.ts';
import { nodeOf } from './update/describe.ts';
import { endInFault } from './update/fault.ts';
import { noteLeader, noteRaftLeader, noteWaiting } from './update/notes.ts';
import type { Observation } from './update/observation.ts';
import { awaited, plan } from './update/plan.ts';
import { isEnded, type UpdateRecord } from './update/record.ts';
import type { Step } from './update/step.ts';
import { answerKeys, isSameWait, noteAwait, waitsAt } from './update/waits.ts';
import { whomToAsk } from './update/whom-to-ask.ts';

/** Polling starts fast and slows down while nothing changes, ms. */
const pollFirstMs = 50;
const pollMostMs = 500;
/** Each polled node lengthens the polling interval by this much, because hundreds may be in flight (P12), ms. */
const pollPerNodeMs = 5;
/** Time for a heartbeat to reach the store, ms. */
const signTakesMs = 50;
/**
 * Minimum interval between writes for the same wait, whose details (a lag, an age) may change with every poll (P12),
 * ms.
 */
const noteEveryMs = 5_000;
/** The update ends when the same internal error has occurred this many times. */
const faultsMost = 3;

export interface DriveDeps extends ObserverDeps, Omit<ActDeps, 'since' | 'sleep' | 'signal'> {}

export class Drive {
  private readonly deps: DriveDeps;
  private readonly observer: Observer;
  private readonly acting: ActDeps;
  /** When each wait began, and when each step ran first and last, by this leader's monotonic clock. */
  private readonly since = new Map<string, number>();
  /** Steps that run concurrently with the loop. */
  private lanes: Lanes = createLanes(() => this.wake());
  /** The update and the epoch that the timers and the concurrent steps belong to. */
  private sinceOf = '';
  /** When the current wait was last recorded, by the monotonic clock. */
  private notedMs = Number.NEGATIVE_INFINITY;
  /** The wait as of the last poll, or null if there is none. */
  private waits: LiveWait | null = null;
  private wakeUp = new AbortController();
  private busy: Promise<unknown> = Promise.resolve();

  constructor(deps: DriveDeps) {
    this.deps = deps;
    this.observer = createObserver(deps);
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

  /** Observes the cluster. Without a record it polls every node. */
  async observe(record?: UpdateRecord, underWay: Step[] = []): Promise<Observation> {
    const waits = waitsAt(this.since, this.deps.clock.nowMs());
    if (record === undefined) return this.observer.observe(waits);
    const busy = new Set(underWay.map((step) => nodeOf(step) ?? ''));
    const observation = await this.observer.observe(waits, (infos) => whomToAsk(record, infos, busy));
    return { ...observation, underWay };
  }

  waitsFor(): LiveWait | null {
    return this.waits;
  }

  /** Makes the loop poll immediately. */
  wake(): void {
    this.wakeUp.abort();
    this.wakeUp = new AbortController();
  }

  /** Sleeps for `ms`, or until `wake` is called. */
  sleep(ms: number): Promise<void> {
    return this.deps.clock.sleep(ms, this.wakeUp.signal);
  }

  private async begin(done: (record: UpdateRecord) => boolean): Promise<UpdateRecord | null> {
    const { journal, raft } = this.deps;
    const record = await journal.current();
    if (record === null) return null;
    const { epoch, leader } = await raft.leadership();
    if (leader !== this.deps.selfNodeId) return record;
    refuseNewerRecord(record, this.deps.selfNodeId); // P11: before any decision
    // Timers from an earlier epoch or update would make new waits time out immediately.
    if (this.sinceOf !== `${record.id} ${epoch}`) this.startAnew();
    this.sinceOf = `${record.id} ${epoch}`;
    return this.persist(record, epoch, done);
  }

  private startAnew(): void {
    this.since.clear();
    this.lanes.end();
    this.lanes = createLanes(() => this.wake());
  }

  /** Retries transient errors while this node is the leader. A repeated internal error ends the update. */
  private async persist(
    record: UpdateRecord,
    epoch: number,
    done: (record: UpdateRecord) => boolean,
  ): Promise<UpdateRecord> {
    const { raft, logger } = this.deps;
    const faults = new Map<string, number>();
    let told = '';
    let now = record;
    for (let first = true; ; first = false) {
      try {
        if (!first) now = await this.reread(now);
        return await this.walk(now, epoch, done);
      } catch (thrown) {
        const error = asClusterError(thrown);
        const { message } = error;
        const about = { updateId: now.id, epoch, err: error.toJSON() };
        const meaning = errorMeanings[error.code];
        if (meaning === 'passing' || meaning === 'held-up') {
          if (message !== told) logger.warn(about, 'update is waiting: the store or a peer did not respond');
          told = message;
          if (!raft.isLeader() || done(now)) return now;
        } else {
          // Callers handle the refusals that they expect, so one that arrives here counts as an internal error.
          if (meaning !== 'fault' && meaning !== 'answer') throw error;
          const times = (faults.get(message) ?? 0) + 1;
          faults.set(message, times);
          if (times >= faultsMost) return this.endInFault(now, epoch, error);
          logger.warn(about, 'internal error, retrying');
        }
        await this.sleep(backOffMs);
      }
    }
  }

  private async walk(
    from: UpdateRecord,
    epoch: number,
    done: (record: UpdateRecord) => boolean,
  ): Promise<UpdateRecord> {
    let record = !isEnded(from) && from.epoch !== epoch ? await this.adopt(from, epoch) : from;
    let pollMs = pollFirstMs;
    while (!isEnded(record) && !done(record) && this.deps.raft.isLeader()) {
      this.lanes.rethrow();
      // List the running steps before reading the record. A step that has finished is then in the record, and one that
      // finishes later still counts as running, which matches the record and the observation.
      const underWay = this.lanes.steps();
      record = await this.reread(record);
      if (isEnded(record) || done(record)) break;
      const observation = await this.observe(record, underWay);
      if (observation.epoch !== epoch) break;
      record = await this.seeRaftLeader(record, observation);
      const step = this.planBeside(record, observation);
      // A step that finished after the observation has already sent its wake-up, so do not sleep.
      const running = this.lanes.steps();
      if (step.kind === 'await' && underWay.some((one) => !running.includes(one))) continue;
      this.waits = step.kind === 'await' ? { updateId: record.id, ...step.waiting } : null;
      if (step.kind === 'await') {
        for (const key of awaited(observation, record)) noteAwait(this.since, key, this.deps.clock.nowMs());
        const changed = await this.wait(record, step, epoch);
        const least = Math.max(pollFirstMs, pollPerNodeMs * observation.nodes.filter(({ asked }) => asked).length);
        pollMs = changed ? least : Math.max(least, Math.min(pollMostMs, Math.ceil(pollMs * 1.3)));
        const nextMs = Math.max(least, Math.min(pollMs, untilSignMs(observation)));
        await this.sleep(answerKeys.includes(step.key) ? pollMostMs : nextMs);
        continue;
      }
      record = await act(this.acting, record, step, observation);
      pollMs = pollFirstMs;
    }
    this.waits = null;
    if (isEnded(record)) this.lanes.end();
    return record;
  }

  /** Starts every step that can run concurrently, and returns the first one that cannot. */
  private planBeside(record: UpdateRecord, observation: Observation): Step {
    const { lanes, acting, deps } = this;
    for (;;) {
      const underWay = [...new Set([...(observation.underWay ?? []), ...lanes.steps()])];
      const step = plan({ ...observation, underWay }, record);
      if (!goesBeside(record, step)) return step;
      lanes.start(step, (signal) => {
        const sleep = (ms: number): Promise<void> => deps.clock.sleep(ms, signal);
        return act({ ...acting, sleep, signal }, record, step, observation);
      });
    }
  }

  /** Records the current wait for operators. Returns true if it wrote a change. */
  private async wait(record: UpdateRecord, step: Extract<Step, { kind: 'await' }>, epoch: number): Promise<boolean> {
    noteAwait(this.since, step.key, this.deps.clock.nowMs());
    const { waiting } = step;
    const old = record.waiting;
    const same = old !== null && isSameWait(old, waiting);
    const nowMs = this.deps.clock.nowMs();
    if (same && (old.seen === waiting.seen || nowMs - this.notedMs < noteEveryMs)) return false;
    this.notedMs = nowMs;
    await this.deps.journal.change(record.id, epoch, (now) => noteWaiting(now, waiting));
    return true;
  }

  /** Takes over the record from the previous leader. */
  private async adopt(record: UpdateRecord, epoch: number): Promise<UpdateRecord> {
    const { journal, selfNodeId, logger } = this.deps;
    logger.info({ updateId: record.id, epoch, before: record.leader }, 'continuing the update of the previous leader');
    return journal.change(record.id, epoch, (now) => noteLeader(now, selfNodeId, epoch));
  }

  private async seeRaftLeader(record: UpdateRecord, { raftLeader, epoch }: Observation): Promise<UpdateRecord> {
    if (raftLeader === null || raftLeader === record.raftLeader) return record;
    return this.deps.journal.change(record.id, epoch, (now) => noteRaftLeader(now, raftLeader));
  }

  private async reread(record: UpdateRecord): Promise<UpdateRecord> {
    return (await this.deps.journal.current()) ?? (await this.deps.journal.get(record.id)) ?? record;
  }

  /** Ends the update with instructions for the operator, so that nothing is retried forever (P8). */
  private async endInFault(record: UpdateRecord, epoch: number, error: ClusterError): Promise<UpdateRecord> {
    const { journal, logger } = this.deps;
    const stack = (error.cause instanceof Error ? error.cause : error).stack ?? '';
    logger.error({ updateId: record.id, epoch, err: error.toJSON(), stack }, 'internal error, ending the update');
    const evidence = stack.split('\n').slice(0, 6);
    const ended = await journal.change(record.id, epoch, (now) => endInFault(now, error.message, evidence));
    this.startAnew();
    return ended;
  }
}

/** Returns the time until the next heartbeat of a node on trial is due, in ms. That heartbeat may end the wait. */
function untilSignMs({ nodes, heartbeatMs }: Observation): number {
  const due = nodes
    .filter(({ health }) => health !== null && health.trial !== null)
    .map(({ lastSeenMsAgo }) => heartbeatMs + signTakesMs - (lastSeenMsAgo ?? 0));
  return Math.min(Number.POSITIVE_INFINITY, ...due.filter((ms) => ms > 0));
}
