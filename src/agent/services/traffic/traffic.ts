/**
 * Records the requests of this host's services for an hour (design/traffic.md). It samples the proxy's counters and
 * follows its log, but only while a service has a site. The guard reads the counters itself, so no rollback depends on
 * this.
 * - traffic-service.ts: credits the counts to releases
 * - traffic-hour.ts: keeps them, also across a restart of the daemon
 * - traffic-hangs.ts: confirms the hanging requests of a watched release
 */
import { cachedFor } from '../../../base/cached.ts';
import { orElse } from '../../../base/files.ts';
import { whenAborted } from '../../../base/signals.ts';
import { within } from '../../../base/within.ts';
import { asClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { ReleaseRef } from '../../../ports/release-info.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import type { Outcomes, ServiceTotals } from '../../../ports/traffic.ts';
import { noCounts } from '../../../services/counts.ts';
import { byKind } from '../../../services/databases.ts';
import { noRequests } from '../../../services/errors.ts';
import type { HangBaseline } from '../../../services/hangs.ts';
import type { ServiceTraffic, TrafficQuery } from '../../../services/messages/traffic.ts';
import { sharedUsageBytes } from '../../../services/process-tracking.ts';
import type { RequestEntry, ServiceHost } from '../../../services/service-host.ts';
import { HangWatch } from './traffic-hangs.ts';
import { hourMs, loadHours, outcomesOf, type Period, saveHours } from './traffic-hour.ts';
import { ServiceRecord } from './traffic-service.ts';

export interface RecorderDeps {
  host: Pick<ServiceHost, 'process' | 'beside' | 'memory' | 'databases'> & {
    proxy?: Pick<NonNullable<ServiceHost['proxy']>, 'counters' | 'streams' | 'followRequests'>;
  };
  clock: Clock;
  logger: Logger;
  /** Default: the hour ends with the daemon. */
  trafficFile?: string;
  /** Hears every entry of the access log, with the release that has answered it. */
  onRequest?(entry: RequestEntry, release: ReleaseRef | null): void;
  summaries(): Record<string, Pick<InstanceSummary, 'release' | 'onTrial' | 'beside' | 'site'>>;
  describe(service: string, buildHash: string): ReleaseRef;
  /** Whether a deployment of the service has the host hold. Default false. */
  isHeld?(service: string): boolean;
  /** Whether the update of a database's package has disturbed the service since then. Default false. */
  isDisturbed?(service: string, sinceMs: number): boolean;
  /** The lag in the latest answer of a member's `status`. Default: none. */
  lagOf?(service: string): number | undefined;
}

/** No method throws or rejects. */
export interface TrafficRecorder {
  run(signal: AbortSignal): Promise<void>;
  /** An instance has changed. */
  wake(): void;
  /** Brings the counts up to date, unless the proxy is slow. */
  refresh(): Promise<void>;
  /**
   * The requests that a release has had in the last `forMs`, without those that the proxy answered itself.
   * @param watch confirms those without a response from the proxy's streams, for as long as such calls continue
   */
  recent(service: string, release: string, forMs: number, watch?: HangBaseline): Outcomes;
  /** What another release is compared with. It leaves out the last `withoutMs`, by default 0. */
  lastHour(service: string, release: string, withoutMs?: number): Outcomes;
  report(query: TrafficQuery): Promise<ServiceTraffic[]>;
  totals(): Promise<ServiceTotals[]>;
}

/** The time between samples. A request in the log ends the idle pause. */
const everyMs = { least: 200, suspecting: 500, deploying: 1_000, busy: 5_000, idle: 30_000 };
/** After a longer gap, nobody knows which releases have had the requests. */
const gapMs = 3 * everyMs.idle;
const waitMs = 500;
const saveMs = 300_000;
const memoryMs = 5_000;
/** For this long, the log may deliver requests from before the first sample. */
const backlogMs = 10_000;

export function createTrafficRecorder(deps: RecorderDeps): TrafficRecorder {
  const { host, clock, logger, trafficFile } = deps;
  const records = new Map<string, ServiceRecord>();
  const watches = new Map<string, HangWatch>();
  let loaded: Map<string, Period[]> | undefined;
  let wake = new AbortController();
  let following: AbortController | null = null;
  let sampling: Promise<void> | null = null;
  let sampledMs: number | null = null;
  let isIdle = true;
  let unsavedSinceMs: number | null = null;
  let problem = '';

  const warn = (thrown: unknown, what: string): void => {
    const error = asClusterError(thrown).message;
    if (error !== problem) logger.warn({ error }, what);
    problem = error;
  };

  const withSites = () => Object.entries(deps.summaries()).filter(([, { site }]) => site !== undefined);

  const recordOf = (name: string): ServiceRecord => {
    loaded ??= trafficFile === undefined ? new Map<string, Period[]>() : loadHours(trafficFile, clock);
    const record = records.get(name) ?? new ServiceRecord(loaded.get(name) ?? [], (hash) => deps.describe(name, hash));
    loaded.delete(name);
    records.set(name, record);
    return record;
  };

  const sampleOnce = async (): Promise<void> => {
    const { proxy } = host;
    const all = new Map(Object.entries((await proxy?.counters()) ?? {}));
    const toMs = clock.nowMs();
    if (toMs === sampledMs) return;
    const fromMs = sampledMs !== null && toMs - sampledMs < gapMs ? sampledMs : null;
    sampledMs = toMs;
    isIdle = true;
    for (const [name, instance] of withSites()) {
      const [web, beside] = [orElse(() => host.process(name), null), orElse(() => host.beside?.(name) ?? null, null)];
      const counters = all.get(name) ?? {};
      const isHeld = (): boolean => deps.isHeld?.(name) ?? false;
      const isDisturbed = deps.isDisturbed?.(name, fromMs ?? toMs) ?? false;
      if (recordOf(name).record({ fromMs, toMs, counters, instance, web, beside, isHeld, isDisturbed })) isIdle = false;
      const watch = watches.get(name);
      if (proxy === undefined || watch === undefined || web?.release !== watch.release) continue;
      void watch
        .follow(recordOf(name), toMs, () => proxy.streams(name, web.slot ?? 'web'))
        .catch((thrown: unknown) => warn(thrown, "cannot list the proxy's streams; `watch` misses hanging requests"));
    }
    if (!isIdle) unsavedSinceMs ??= toMs;
  };

  /** Callers share a sample, and do not wait for a proxy that hangs. */
  const refresh = async (): Promise<void> => {
    if (following === null) return;
    sampling ??= sampleOnce()
      .catch((thrown: unknown) => warn(thrown, "cannot read the proxy's counters; the figures have a gap"))
      .finally(() => {
        sampling = null;
      });
    await within(clock, waitMs, sampling);
  };

  const follow = (): AbortController => {
    const end = new AbortController();
    const [sinceWallMs, backlogEndMs] = [Date.parse(clock.wallIso()), clock.nowMs() + backlogMs];
    const hear = (entry: RequestEntry): void => {
      deps.onRequest?.(entry, records.get(entry.service)?.releaseOf(entry.upstream) ?? null);
      if (entry.atMs < sinceWallMs && clock.nowMs() < backlogEndMs) return;
      if (entry.handledBy !== 'instance' && entry.handledBy !== 'unavailable') return;
      records.get(entry.service)?.hear(entry);
      if (isIdle) wake.abort();
      isIdle = false;
    };
    host.proxy?.followRequests(hear, end.signal);
    return end;
  };

  const save = (): void => {
    if (trafficFile === undefined || records.size === 0) return;
    unsavedSinceMs = null;
    const hours = [...records].map(([name, { hour }]): [string, Period[]] => [name, hour]);
    try {
      saveHours(trafficFile, clock, hours);
    } catch (thrown) {
      warn(thrown, 'cannot save the figures of the last hour; a restart would lose them');
    }
  };

  /** Returns the pause until the next round, or null if no service has a site. */
  const round = async (): Promise<number | null> => {
    const sites = new Map(withSites());
    for (const name of records.keys()) if (!sites.has(name)) records.delete(name);
    for (const [name, { untilMs }] of watches) if (!sites.has(name) || clock.nowMs() > untilMs) watches.delete(name);
    if (sites.size === 0) {
      following?.abort();
      following = null;
      return null;
    }
    for (const name of sites.keys()) recordOf(name);
    following ??= follow();
    await refresh();
    if (unsavedSinceMs !== null && clock.nowMs() - unsavedSinceMs >= saveMs) save();
    if ([...watches.values()].some(({ isSuspecting }) => isSuspecting)) return everyMs.suspecting;
    if (watches.size > 0 || [...sites.values()].some(({ onTrial, beside }) => onTrial || beside))
      return everyMs.deploying;
    return isIdle ? everyMs.idle : everyMs.busy;
  };

  const measure = cachedFor(clock, memoryMs, async () =>
    host.memory?.().catch((thrown: unknown) => warn(thrown, 'cannot measure the memory of the services')),
  );
  const eachService = async <T>(only: string | undefined, figures: (name: string) => T) => {
    const names = Object.keys(deps.summaries()).filter((name) => name === (only ?? name));
    const [memory] = names.length === 0 ? [] : await Promise.all([within(clock, 2 * waitMs, measure()), refresh()]);
    return names.map((name) => {
      const lag = deps.lagOf?.(name);
      const memoryBytes = memory?.get(name) || null;
      return { service: name, memoryBytes, ...(lag !== undefined && { lag }), ...figures(name) };
    });
  };
  const recent: TrafficRecorder['recent'] = (service, release, forMs, baseline) => {
    const seen = records.get(service)?.tally(release, clock.nowMs(), forMs);
    if (seen === undefined || baseline === undefined) return seen ?? noRequests;
    let watch = watches.get(service);
    if (watch?.release !== release) {
      watch = new HangWatch(release);
      watches.set(service, watch);
      wake.abort();
    }
    watch.renew(baseline, clock.nowMs());
    return watch.confirm(seen, clock.nowMs() - forMs);
  };

  return {
    async run(signal) {
      const stop = (): void => {
        wake.abort();
        following?.abort();
        save();
      };
      signal.addEventListener('abort', stop, { once: true });
      while (!signal.aborted) {
        wake = new AbortController();
        const pauseMs = await round();
        if (pauseMs === null) await whenAborted(wake.signal);
        else {
          await clock.sleep(everyMs.least, signal);
          await clock.sleep(pauseMs - everyMs.least, wake.signal);
        }
      }
    },
    wake: () => wake.abort(),
    refresh,
    recent,
    lastHour: (service, release, withoutMs = 0) =>
      outcomesOf(records.get(service)?.hour ?? [], clock.nowMs() - hourMs, clock.nowMs() - withoutMs, release),
    report: ({ service }) =>
      eachService(service, (name) => {
        const bytes = byKind(({ kind }) => sharedUsageBytes(host.databases?.[kind].processes(name) ?? []));
        const none = { lastMinute: noCounts(), lastHour: noCounts(), minutes: [], releases: [] };
        return {
          ...(bytes.postgres > 0 && { databaseMemoryBytes: bytes.postgres }),
          ...(bytes.redis > 0 && { redisMemoryBytes: bytes.redis }),
          ...(records.get(name)?.report(clock.nowMs(), service !== undefined) ?? none),
        };
      }),
    totals: () => eachService(undefined, (name) => ({ releases: records.get(name)?.totals() ?? [] })),
  };
}
