/**
 * Follows the databases and the memory of a host while a release is on trial, runs beside `web` or is under `watch`,
 * and adds what it has seen to the guard's facts (P10). The guard has no network, so it cannot ask a database.
 * - database-history.ts: the checks of one database
 * - overlap-memory.ts: the memory of two releases side by side
 */

import { orElse } from '../../../base/files.ts';
import { openTrial } from '../../../guard/trial/trial-view.ts';
import type { Clock } from '../../../ports/clock.ts';
import { type ServiceSpec, type WhyCode, webProcess } from '../../../ports/services.ts';
import { findExcuse } from '../../../services/blame/causes.ts';
import { overloadOf } from '../../../services/blame/evidence.ts';
import { guardFactsOf, type ReportedFacts } from '../../../services/blame/excuses.ts';
import { type DatabaseKind, type Engine, enginesOf } from '../../../services/databases.ts';
import type { FailureFacts } from '../../../services/messages/failure-facts.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { isEnding } from '../../../services/slot-transitions.ts';
import type { DiskFacts } from '../health/instance-status.ts';
import { DatabaseHistory } from './database-history.ts';
import { checkClosely, type DatabaseCheck } from './database-probe.ts';
import { OverlapMemory, type WebUnits } from './overlap-memory.ts';

export interface SurroundingsDeps {
  host: ServiceHost;
  clock: Clock;
  /** Returns a function that checks one database, and never rejects. Default: it asks those of `host.databases`. */
  databaseCheckOf?(kind: DatabaseKind, service: string): () => Promise<DatabaseCheck>;
  /** Called when a failure has got its last facts. */
  onChange(): void;
}

type Surroundings = NonNullable<FailureFacts['surroundings']>;

/** A release that a deployment runs on this host. */
interface Candidate {
  updateId: string;
  release: string;
  spec: ServiceSpec;
  /** null unless the old process of `web` runs too. */
  units: WebUnits | null;
}

interface Attempt extends Candidate {
  databases: DatabaseHistory[];
  memory: OverlapMemory;
  /** Resolves after the checks that follow its commit or its failure. null until then. */
  ended: Promise<void> | null;
  /** What it had seen at each failure, by `keyOf`. null while the last checks run. */
  atFailure: Map<string, Surroundings | null>;
}

/** A leak can fill a small host within a second. */
const everyMs = { memory: 100, open: 500, watched: 2_000 };
/** The leader prolongs a watch after an interruption. */
const watchMarginMs = 60_000;

const keyOf = ({ at, cause }: ServiceRollback): string => `${at} ${cause}`;
const isSame = (one: Pick<Candidate, 'updateId' | 'release'>, other: typeof one): boolean =>
  one.updateId === other.updateId && one.release === other.release;

/** No method throws or rejects. */
export class TrialSurroundings {
  private readonly deps: SurroundingsDeps;
  private readonly service: string;
  private attempt: Attempt | null = null;
  /** A watch outlasts the failed deployment of another release. */
  private watch: { release: string; databases: DatabaseHistory[]; untilMs: number } | null = null;
  /** The databases that the service last ran with outside a deployment; null if this daemon has not seen that. */
  private used: Engine[] | null = null;
  private signal: AbortSignal | undefined;
  private wake = new AbortController();
  private isFollowing = false;

  constructor(deps: SurroundingsDeps, service: string) {
    this.deps = deps;
    this.service = service;
  }

  start(signal: AbortSignal): void {
    this.signal = signal;
    signal.addEventListener('abort', () => this.wake.abort(), { once: true });
  }

  observe(facts: DiskFacts): void {
    const candidate = findCandidate(facts, this.deps.host.baseOf(this.service));
    // A trial is open before its release is installed, and until after its rollback.
    if (candidate === null && facts.onTrial) return;
    if (candidate === null) this.settle(facts);
    else if (this.attempt !== null && isSame(this.attempt, candidate))
      Object.assign(this.attempt, { units: candidate.units, ended: null });
    else {
      const databases = this.historiesFor(candidate.spec);
      const memory = new OverlapMemory(hasMemoryLimit(candidate.spec));
      this.attempt = { ...candidate, databases, memory, ended: null, atFailure: new Map() };
      this.wake.abort();
    }
    if (candidate !== null && hasExited(facts, candidate))
      for (const history of this.attempt?.databases ?? []) history.releaseExited();
    if (!this.isFollowing && this.isNeeded()) void this.follow();
  }

  /** Checks the databases now, so that a report under `watch` knows of an outage that has just begun. */
  async refresh(): Promise<void> {
    await Promise.all(this.watched().map((history) => history.check()));
  }

  /** Whether the release of this deployment has overloaded a database, so that failures of the old one prove no outage. */
  hasOverloaded(updateId: string): boolean {
    if (this.attempt?.updateId !== updateId) return false;
    return this.attempt.atFailure.values().some((seen) => seen?.databases.some(overloadOf));
  }

  /** The same for the release that is on trial or beside now, after a new check. */
  async isOverloading(): Promise<boolean> {
    const open = this.open();
    if (open === null) return false;
    await checkAnew(open);
    return open.databases.some((history) => overloadOf(history.facts()));
  }

  /** Returns the fields of a report that replace the guard's. */
  complete({ lastRollback, lastBeside, crashFacts }: ReportedFacts): Partial<ReportedFacts> {
    const databases = this.watch?.databases ?? [];
    const isWatched = crashFacts !== undefined || databases.length > 0;
    return {
      ...(lastRollback && { lastRollback: this.withSurroundings(lastRollback) }),
      ...(lastBeside && { lastBeside: this.withSurroundings(lastBeside) }),
      ...(isWatched && { crashFacts: { ...crashFacts, surroundings: this.snapshotOf({ databases }) } }),
    };
  }

  private historiesFor(spec: ServiceSpec): DatabaseHistory[] {
    const { host, clock, databaseCheckOf } = this.deps;
    const { service } = this;
    return enginesOf(spec).flatMap((engine) => {
      const ofHost = host.databases?.[engine.kind];
      const probe = databaseCheckOf?.(engine.kind, service) ?? (ofHost && checkClosely(engine.kind, ofHost, service));
      const wasUsed = this.used?.includes(engine) === true;
      const subject = { kind: engine.kind, ...(ofHost?.log && { log: ofHost.log }), wasUsed, readyMs: spec.readyMs };
      return probe ? new DatabaseHistory(subject, probe, clock) : [];
    });
  }

  /** No release is on trial or waits beside. */
  private settle({ installed, spec, process }: DiskFacts): void {
    const { attempt } = this;
    const untilMs = this.deps.clock.nowMs() + (spec?.watchMs ?? 0) + watchMarginMs;
    // A daemon that has just started does not know whether the leader still watches.
    const isFirst = this.used === null;
    this.used = process === null || process.state === 'stopped' ? [] : enginesOf(spec);
    if (isFirst && spec?.watchMs) this.watch = { release: installed, databases: this.historiesFor(spec), untilMs };
    if (this.watch?.release !== installed) this.watch = null;
    if (attempt === null || attempt.ended !== null) return;
    this.sample(attempt);
    attempt.units = null;
    attempt.ended = checkAnew(attempt);
    if (attempt.release === installed && spec?.watchMs)
      this.watch = { release: installed, databases: attempt.databases, untilMs };
  }

  private watched(): DatabaseHistory[] {
    return this.watch !== null && this.deps.clock.nowMs() < this.watch.untilMs ? this.watch.databases : [];
  }

  private open(): Attempt | null {
    return this.attempt?.ended === null ? this.attempt : null;
  }

  private samplesMemory(): boolean {
    return Boolean(this.open()?.units) && this.deps.host.memoryUse !== undefined;
  }

  private isNeeded(): boolean {
    const hasDatabases = (this.open()?.databases ?? this.watched()).length > 0;
    return this.signal?.aborted === false && (hasDatabases || this.samplesMemory());
  }

  private async follow(): Promise<void> {
    const { clock } = this.deps;
    this.isFollowing = true;
    let dueMs = 0;
    while (this.isNeeded()) {
      if (this.wake.signal.aborted) [this.wake, dueMs] = [new AbortController(), 0];
      const open = this.open();
      const intervalMs = open === null ? everyMs.watched : everyMs.open;
      if (clock.nowMs() >= dueMs) {
        dueMs = clock.nowMs() + intervalMs;
        for (const history of open?.databases ?? this.watched()) void history.check();
      }
      if (open !== null) this.sample(open);
      await clock.sleep(this.samplesMemory() ? everyMs.memory : intervalMs, this.wake.signal);
    }
    this.isFollowing = false;
  }

  private sample({ memory, units }: Attempt): void {
    const use = units && this.deps.host.memoryUse?.(this.service);
    if (units && use) memory.record(use, units, this.deps.clock.nowMs());
  }

  private withSurroundings(failure: ServiceRollback): ServiceRollback {
    const { cause, logTail } = failure;
    const facts = guardFactsOf(failure);
    const { attempt } = this;
    // The last checks delay the report, and can add nothing to an excuse.
    const needsChecks =
      attempt !== null && isSame(attempt, failure) && findExcuse(this.service, { cause, logTail, ...facts }) === null;
    const seen = needsChecks ? this.seenAt(attempt, failure) : undefined;
    const surroundings = seen ?? this.snapshotOf({ databases: [] });
    return { ...failure, facts: { ...facts, surroundings }, ...(seen === null && { verifying: true }) };
  }

  /** A failure can follow an outage faster than the next check does, so this returns null until one more has ended. */
  private seenAt(attempt: Attempt, failure: ServiceRollback): Surroundings | null {
    const { atFailure, databases } = attempt;
    const key = keyOf(failure);
    if (!atFailure.has(key)) {
      this.sample(attempt);
      atFailure.set(key, databases.length === 0 ? this.snapshotOf(attempt) : null);
      if (databases.length > 0) void this.checkOnceMore(attempt, key);
    }
    return atFailure.get(key) ?? null;
  }

  private async checkOnceMore(attempt: Attempt, key: string): Promise<void> {
    await (attempt.ended ?? checkAnew(attempt));
    attempt.atFailure.set(key, this.snapshotOf(attempt));
    this.deps.onChange();
  }

  private snapshotOf(of: { databases: DatabaseHistory[]; memory?: OverlapMemory }): Surroundings {
    const databases = of.databases.map((history) => history.facts());
    const memory = of.memory?.facts();
    return { atMs: this.deps.clock.nowMs(), databases, ...(memory && { memory }) };
  }
}

function findCandidate({ onTrial, installed, spec, process, beside }: DiskFacts, base: string): Candidate | null {
  const unitsOf = (own?: ServiceProcess | null, old?: ServiceProcess | null): WebUnits | null =>
    own?.slot && old ? { own: own.slot, old: old.slot ?? webProcess } : null;
  const isNew = beside !== undefined && beside.process.updateId !== '' && !isEnding(beside.process);
  if (isNew && beside.spec !== null) {
    const { updateId, release } = beside.process;
    return { updateId, release, spec: beside.spec, units: unitsOf(beside.process, process) };
  }
  const trial = onTrial ? orElse(() => openTrial(base), null) : null;
  if (trial?.release !== installed || spec === null) return null;
  return { updateId: trial.updateId, release: installed, spec, units: unitsOf(process, beside?.process) };
}

const ownExits: WhyCode[] = ['exit', 'no-program', 'sigkill', 'signal'];

/** A process that waits for its first start, as for a slow database, is 'exited' too. */
const hasExited = ({ process, beside }: DiskFacts, { release }: Candidate): boolean =>
  [process, beside?.process].some(
    (one) => one?.release === release && one.state === 'exited' && ownExits.includes(one.whyCode ?? 'other'),
  );

async function checkAnew({ databases }: Attempt): Promise<void> {
  await Promise.all(databases.map((history) => history.checkAnew()));
}

const hasMemoryLimit = (spec: ServiceSpec): boolean =>
  [spec, ...Object.values(spec.processes ?? {})].some(({ limits }) => limits.memoryBytes);
