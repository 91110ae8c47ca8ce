/**
 * Follows the databases and the memory of a host while a release is on trial, runs beside `web` or is under `watch`,
 * and adds to the guard's evidence what they explain (P10). The guard has no network, so it cannot ask a database.
 * - database-history.ts: judges the checks of a database
 * - overlap-memory.ts: judges the memory of two releases side by side
 */

import { orElse } from '../../../base/files.ts';
import { describesOwnExit } from '../../../guard/service/start/exit.ts';
import { openTrial } from '../../../guard/trial/trial-view.ts';
import type { Clock } from '../../../ports/clock.ts';
import { crashCounting, type ServiceSpec, webProcess } from '../../../ports/services.ts';
import { type DatabaseKind, type Engine, enginesOf } from '../../../services/databases.ts';
import type { InstanceReport, ServiceRollback } from '../../../services/messages.ts';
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
  /** Called when a failure has got its verdict. */
  onChange(): void;
}

type Evidence = Pick<InstanceReport, 'lastRollback' | 'lastBeside' | 'crashExcuse'>;
type Verdict = Partial<Pick<ServiceRollback, 'excuse' | 'overload'>>;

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
  /** By `keyOf`. null while the last checks run. */
  verdicts: Map<string, Verdict | null>;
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
      this.attempt = { ...candidate, databases, memory: new OverlapMemory(), ended: null, verdicts: new Map() };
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
    return this.attempt?.updateId === updateId && [...this.attempt.verdicts.values()].some((one) => one?.overload);
  }

  /** The same for the release that is on trial or beside now, after a new check. */
  async isOverloading(): Promise<boolean> {
    const open = this.open();
    if (open === null) return false;
    await checkAnew(open);
    return open.databases.some((history) => history.overload() !== undefined);
  }

  /** Returns the fields of a report that replace the guard's. */
  explain({ lastRollback, lastBeside, crashExcuse }: Evidence): Partial<Evidence> {
    const excuse = crashExcuse ?? this.findWatchExcuse();
    return {
      ...(lastRollback && { lastRollback: this.withVerdict(lastRollback) }),
      ...(lastBeside && { lastBeside: this.withVerdict(lastBeside) }),
      ...(excuse !== undefined && { crashExcuse: excuse }),
    };
  }

  private historiesFor(spec: ServiceSpec): DatabaseHistory[] {
    const { host, clock, databaseCheckOf } = this.deps;
    const { service } = this;
    return enginesOf(spec).flatMap((engine) => {
      const ofHost = host.databases?.[engine.kind];
      const probe = databaseCheckOf?.(engine.kind, service) ?? (ofHost && checkClosely(engine.kind, ofHost, service));
      const wasUsed = this.used?.includes(engine) === true;
      return probe ? new DatabaseHistory({ engine, service, log: ofHost?.log, wasUsed }, probe, clock) : [];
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

  /** A failure can follow an outage faster than the next check does, so the leader waits for one more. */
  private withVerdict(failure: ServiceRollback): ServiceRollback {
    const { attempt } = this;
    if (attempt === null || !isSame(attempt, failure) || failure.excuse !== null) return failure;
    const { verdicts, databases } = attempt;
    const key = keyOf(failure);
    if (!verdicts.has(key)) {
      this.sample(attempt);
      verdicts.set(key, databases.length === 0 ? judge(attempt, failure) : null);
      if (databases.length > 0) void this.conclude(attempt, failure);
    }
    return { ...failure, ...(verdicts.get(key) ?? { verifying: true }) };
  }

  private async conclude(attempt: Attempt, failure: ServiceRollback): Promise<void> {
    await (attempt.ended ?? checkAnew(attempt));
    attempt.verdicts.set(keyOf(failure), judge(attempt, failure));
    this.deps.onChange();
  }

  private findWatchExcuse(): string | undefined {
    const histories = this.watch?.databases ?? [];
    if (histories.some((history) => history.overload() !== undefined)) return undefined;
    const sinceMs = this.deps.clock.nowMs() - crashCounting.windowMs;
    return histories.flatMap((history) => history.outageSince(sinceMs) ?? [])[0];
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

/** A process that waits for its first start, as for a slow database, is 'exited' too. */
const hasExited = ({ process, beside }: DiskFacts, { release }: Candidate): boolean =>
  [process, beside?.process].some(
    (one) => one?.release === release && one.state === 'exited' && describesOwnExit(one.why),
  );

async function checkAnew({ databases }: Attempt): Promise<void> {
  await Promise.all(databases.map((history) => history.checkAnew()));
}

/** A database that the release has overloaded is down too, so that finding comes before the outage. */
function judge({ memory, databases, spec }: Attempt, failure: ServiceRollback): Verdict {
  const hasLimit = [spec, ...Object.values(spec.processes ?? {})].some(({ limits }) => limits.memoryBytes);
  const shortage = memory.excuse(failure, hasLimit);
  const [overload] = databases.flatMap((history) => history.overload() ?? []);
  if (shortage !== null && overload?.of !== 'connections') return { excuse: shortage };
  if (overload !== undefined) return { overload };
  // No outage makes the kernel kill a release.
  if (failure.outOfMemory !== undefined || memory.hasLeaked()) return {};
  const [excuse] = databases.flatMap((history) => history.excuse(failure, spec.readyMs) ?? []);
  return excuse === undefined ? {} : { excuse };
}
