/** Tells from the checks of one database during a deployment whether it was down, or the release overloaded it (P10). */
import type { Clock } from '../../../ports/clock.ts';
import { type Engine, tooManyConnections, unitOf } from '../../../services/databases.ts';
import type { ExternalCause, ServiceRollback } from '../../../services/messages.ts';
import { busy, type DatabaseCheck } from './database-probe.ts';

interface Subject {
  engine: Engine;
  service: string;
  /** As in `HostDatabases`. */
  log: string | undefined;
  /** Whether the service ran with this database before the deployment. */
  wasUsed: boolean;
}

/** A database that takes more than this share of `ready` to start has cost the release its time. */
const slowStartShare = 0.25;

export class DatabaseHistory {
  private readonly subject: Subject;
  private readonly probe: () => Promise<DatabaseCheck>;
  private readonly clock: Clock;
  private readonly sinceMs: number;
  private running: Promise<void> | null = null;
  /** Its connections ran out after the release had started. */
  private wasExhausted = false;
  private wasKilledForMemory = false;
  /** When it first accepted a connection. */
  private upMs: number | null = null;
  /** The first problem, and the time of the latest one. A start for this deployment is none. */
  private outage: { problem: string; lastMs: number } | null = null;
  /** From now on it is down whenever it is not ready: it was up or in use before, or the release has missed it. */
  private isDue: boolean;
  private isFirstCheck = true;
  /** Others had used up its connections before the release started, and still do. */
  private isStillFull = false;

  constructor(subject: Subject, probe: () => Promise<DatabaseCheck>, clock: Clock) {
    this.subject = subject;
    this.probe = probe;
    this.clock = clock;
    this.sinceMs = clock.nowMs();
    this.isDue = subject.wasUsed;
  }

  /** Callers share a running check. */
  check(): Promise<void> {
    this.running ??= this.probe().then((result) => {
      this.running = null;
      this.record(result, this.clock.nowMs());
    });
    return this.running;
  }

  /** Resolves after a check that has begun after this call. */
  async checkAnew(): Promise<void> {
    await this.running;
    await this.check();
  }

  /** The release has exited. A database that is not ready yet may be the cause, even if it is by the last exit. */
  releaseExited(): void {
    if (this.isDue) return;
    this.isDue = true;
    void this.checkAnew();
  }

  /** How the release has brought the database down, if it has. */
  overload(): ServiceRollback['overload'] {
    const { kind } = this.subject.engine;
    if (this.wasExhausted) return { kind, of: 'connections' };
    return this.wasKilledForMemory ? { kind, of: 'memory' } : undefined;
  }

  /** Describes an outage that lasted until `sinceMs` or longer. */
  outageSince(sinceMs: number): string | undefined {
    const { outage } = this;
    if (outage === null || outage.lastMs < sinceMs) return undefined;
    return `${this.name()} was down: ${outage.problem}`;
  }

  /** An application may never recover from a lost connection, so an outage counts even if it has ended long before. */
  excuse({ cause, exitCode, signal }: ServiceRollback, readyMs: number): ExternalCause | null {
    const { engine, service, log = `\`journalctl -u ${unitOf(engine, service)}\` on that host` } = this.subject;
    // A leader of 0.9.0 rejects a report with a new code.
    const code = 'by-hand';
    const next = `check ${log}, and deploy again when ${engine.product} accepts connections`;
    if (this.outage !== null)
      return { code, seen: `${this.name()} was down during the trial (${this.outage.problem})`, next };
    if (this.upMs === null) return { code, seen: `${this.name()} had not started yet`, next };
    const startMs = this.upMs - this.sinceMs;
    const wasLate = (cause === 'healthy-deadline' || cause === 'leader') && exitCode === null && signal === null;
    if (!wasLate || this.subject.wasUsed || startMs <= readyMs * slowStartShare) return null;
    const seen = `${this.name()} took ${Math.round(startMs / 1_000)}s of \`ready\` to start`;
    return { code, seen, next: 'deploy again, and raise `ready` if this repeats' };
  }

  private record({ problem, wasKilledForMemory }: DatabaseCheck, nowMs: number): void {
    const { wasUsed } = this.subject;
    const isFull = problem === tooManyConnections;
    this.isStillFull = isFull && (this.isStillFull || (this.isFirstCheck && wasUsed));
    this.isFirstCheck = false;
    this.wasKilledForMemory ||= wasKilledForMemory;
    const isOverloaded = isFull && !this.isStillFull;
    this.wasExhausted ||= isOverloaded;
    if (problem === '' || problem === busy || isOverloaded) {
      this.upMs ??= nowMs;
      this.isDue = true;
    } else if (this.isDue) this.outage = { problem: this.outage?.problem ?? problem, lastMs: nowMs };
  }

  private name(): string {
    return `the ${this.subject.engine.product} of ${this.subject.service}`;
  }
}
