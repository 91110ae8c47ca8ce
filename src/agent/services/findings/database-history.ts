/** Keeps what the checks of one database have shown during a deployment, and under `watch`. */
import type { Clock } from '../../../ports/clock.ts';
import { tooManyConnections } from '../../../services/databases.ts';
import type { DatabaseFacts } from '../../../services/messages/failure-facts.ts';
import { busy, type DatabaseCheck } from './database-probe.ts';

type Subject = Pick<DatabaseFacts, 'kind' | 'log' | 'wasUsed' | 'readyMs'>;

export class DatabaseHistory {
  private readonly seen: DatabaseFacts;
  private readonly probe: () => Promise<DatabaseCheck>;
  private readonly clock: Clock;
  private running: Promise<void> | null = null;
  /** From now on it is down whenever it is not ready: it was up or in use before, or the release has missed it. */
  private isDue: boolean;
  private isFirstCheck = true;
  /** Others had used up its connections before the release started, and still do. */
  private isStillFull = false;

  constructor(subject: Subject, probe: () => Promise<DatabaseCheck>, clock: Clock) {
    this.seen = { ...subject, sinceMs: clock.nowMs() };
    this.probe = probe;
    this.clock = clock;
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

  facts(): DatabaseFacts {
    return { ...this.seen };
  }

  private record({ problem, wasKilledForMemory }: DatabaseCheck, nowMs: number): void {
    const { seen } = this;
    const isFull = problem === tooManyConnections;
    this.isStillFull = isFull && (this.isStillFull || (this.isFirstCheck && seen.wasUsed));
    this.isFirstCheck = false;
    if (wasKilledForMemory) seen.killedAtMs ??= nowMs;
    const isExhausted = isFull && !this.isStillFull;
    if (isExhausted) seen.exhaustedAtMs ??= nowMs;
    if (problem === '' || problem === busy || isExhausted) {
      seen.upAtMs ??= nowMs;
      this.isDue = true;
    } else if (this.isDue) seen.outage = { problem: seen.outage?.problem ?? problem, lastAtMs: nowMs };
  }
}
