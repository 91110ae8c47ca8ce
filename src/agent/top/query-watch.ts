/**
 * Collects the queries of the services' databases. A sample starts a program, so a database is asked only when it has
 * worked, or when somebody looks. PostgreSQL counts in the meantime, so no query is lost.
 */
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { DatabaseNow, HostFigures, QuerySample, RecordedQueries } from '../../services/messages/top.ts';
import { sumQueries } from '../../services/top/sums.ts';

/** The database is due after this much processor time since its last sample. */
const dueMs = 2_000;
/** A query that waits uses no processor, so the time of the service's requests counts too, with this weight. */
const requestWeight = 0.1;
/** Callers share a sample of this age. */
const freshMs = 2_000;

interface Database {
  workedMs: number;
  sample?: Promise<DatabaseNow>;
  /** On the monotonic clock. Infinite while the sample is under way. */
  freshUntilMs: number;
}

export class QueryWatch {
  private readonly databases = new Map<string, Database>();
  private readonly ofStep = new Map<string, RecordedQueries>();
  private readonly sample: (service: string) => Promise<QuerySample>;
  private readonly clock: Clock;

  constructor(sample: (service: string) => Promise<QuerySample>, clock: Clock) {
    this.sample = sample;
    this.clock = clock;
  }

  /** Call it once for each minute. It asks one database after the other, and never rejects. */
  async collectBusy({ processes, services }: HostFigures): Promise<void> {
    const running = new Map(processes.flatMap((one) => (one.process === 'postgres' ? [[one.service, one.cpuMs]] : [])));
    for (const name of this.databases.keys()) if (!running.has(name)) this.databases.delete(name);
    for (const { service, totalMs } of services) {
      const cpuMs = running.get(service);
      if (cpuMs === undefined) continue;
      const database = this.databaseOf(service);
      database.workedMs += cpuMs + requestWeight * totalMs;
      if (database.workedMs >= dueMs) await this.ask(service);
    }
  }

  /** Also records the queries since the last sample. Never rejects. */
  ask(service: string): Promise<DatabaseNow> {
    const database = this.databaseOf(service);
    if (database.sample !== undefined && this.clock.nowMs() < database.freshUntilMs) return database.sample;
    database.workedMs = 0;
    database.freshUntilMs = Number.POSITIVE_INFINITY;
    database.sample = this.record(service).finally(() => {
      database.freshUntilMs = this.clock.nowMs() + freshMs;
    });
    return database.sample;
  }

  /** Those with queries since `clear`. */
  services(): Iterable<string> {
    return this.ofStep.keys();
  }

  recorded(service: string): { queries?: RecordedQueries } {
    const queries = this.ofStep.get(service);
    return queries ? { queries } : {};
  }

  clear(): void {
    this.ofStep.clear();
  }

  private databaseOf(service: string): Database {
    return this.databases.getOrInsert(service, { workedMs: 0, freshUntilMs: 0 });
  }

  private async record(service: string): Promise<DatabaseNow> {
    try {
      const { queries, ...now } = await this.sample(service);
      const sum = sumQueries([this.ofStep.get(service) ?? [], queries ?? []].flat());
      if (sum !== undefined && sum.totalMs + sum.activeMs > 0) this.ofStep.set(service, sum);
      return now;
    } catch (thrown) {
      const { message, detail } = asClusterError(thrown);
      const problem = `PostgreSQL cannot be asked, so its locks are unknown too (${message})`;
      return { locks: [], running: [], problem: detail.next ? `${problem}. Next: ${detail.next}` : problem };
    }
  }
}
