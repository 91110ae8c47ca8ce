/** A service's own database on one host, and that host's memory. */
import type { DatabaseCheck } from '../../src/agent/services/findings/database-probe.ts';
import { tooManyConnections } from '../../src/services/databases.ts';
import type { MemoryUse } from '../../src/services/service-host.ts';
import type { App, Instance, Surroundings } from './types.ts';

export const usualBytes = 100 * 2 ** 20;
const leakBytesPerMs = 2 ** 20;
/** A release needs this long to open all connections, or to fill the memory. */
export const greedMs = 300;
/** A daemon needs this long to learn that the service has been running with its database. */
const learnsMs = 2_000;

export class SimSurroundings implements Surroundings {
  private readonly instance: Instance;
  private outages = 0;
  private shortages = 0;
  private restarts = 0;
  private kills = 0;
  /** When the database first went down, or the host first ran short of memory. */
  private troubleSinceMs: number | null = null;

  constructor(instance: Instance) {
    this.instance = instance;
  }

  stopDatabase(): () => void {
    const { world, web, app, checker } = this.instance;
    this.troubleSinceMs ??= world.sched.now();
    this.instance.load.advance();
    this.outages += 1;
    this.restarts += 1;
    if (app?.release.exitsWithoutDatabase && app.release.hash !== checker.committed) web.crash();
    return () => {
      this.instance.load.advance();
      this.outages -= 1;
    };
  }

  limitMemory(): () => void {
    this.troubleSinceMs ??= this.instance.world.sched.now();
    this.shortages += 1;
    return () => {
      this.shortages -= 1;
    };
  }

  isDatabaseDown(): boolean {
    return this.outages > 0;
  }

  refusesQueries(): boolean {
    return this.outages > 0 || this.isExhausted();
  }

  fitsBeside(): boolean {
    return this.shortages === 0 || this.instance.web.apps.size === 0;
  }

  countKill(): void {
    this.kills += 1;
  }

  createCheck(): () => Promise<DatabaseCheck> {
    let seenRestarts = this.restarts;
    return async () => {
      const hasRestarted = seenRestarts !== this.restarts;
      seenRestarts = this.restarts;
      return { problem: this.problem() || (hasRestarted ? 'it has restarted' : ''), wasKilledForMemory: false };
    };
  }

  memoryUse(): MemoryUse {
    const bytesOf = (app: App): number =>
      usualBytes + (app.flaw && app.release.greed === 'memory' ? this.ageMs(app) * leakBytesPerMs : 0);
    const bytes = new Map([...this.instance.web.apps].map(([unit, app]) => [unit as string, bytesOf(app)]));
    const availableBytes = (this.instance.world.features.sharedTrials?.spareProcesses ?? 10) * usualBytes;
    return { bytes, availableBytes, kills: this.kills };
  }

  whyUnseen(): string | false {
    const { troubleSinceMs: sinceMs } = this;
    const { daemon } = this.instance.host;
    if (sinceMs === null) return false;
    const hasRestarted = daemon === null || (daemon.startedAtMs > 0 && daemon.startedAtMs > sinceMs - learnsMs);
    const wasAway = hasRestarted || daemon.proc.frozenUntil > sinceMs;
    return wasAway && 'the daemon was away while the database was down or the memory was short';
  }

  private problem(): string {
    if (this.outages > 0) return 'it is not running';
    return this.isExhausted() ? tooManyConnections : '';
  }

  private isExhausted(): boolean {
    const { web, checker } = this.instance;
    return [...web.apps.values()].some(
      (app) =>
        app.flaw !== null &&
        app.release.greed === 'connections' &&
        app.release.hash !== checker.committed &&
        this.ageMs(app) >= greedMs,
    );
  }

  private ageMs({ launchedAtMs }: App): number {
    return this.instance.world.sched.now() - launchedAtMs;
  }
}
