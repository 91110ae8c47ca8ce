/**
 * Records for a day what takes this host's processor and memory, and which pages and queries take the time.
 * - readings.ts: the kernel's counters, and the figures between two readings
 * - page-counts.ts: the requests of the running minute, from the access log
 * - query-watch.ts: when a service's PostgreSQL is asked
 * - history.ts: the steps on the disk
 * - pressure.ts: whether the processes have long been waiting
 */
import { within } from '../../base/within.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Pressure } from '../../ports/conditions.ts';
import type { Logger } from '../../ports/logger.ts';
import type { HostFigures, HostTop, TopQuery } from '../../services/messages/top.ts';
import { minuteMs, minutesKept } from '../../services/messages/traffic.ts';
import type { MeasuredHost, RequestEntry, ServiceHost } from '../../services/service-host.ts';
import { sumDetails } from '../../services/top/details.ts';
import { sumFigures, sumTimed } from '../../services/top/sums.ts';
import { createHistory, type Step } from './history.ts';
import { PageCounts } from './page-counts.ts';
import { PressureWatch } from './pressure.ts';
import { QueryWatch } from './query-watch.ts';
import { figuresBetween, type Machine, type Reading, withPeaks } from './readings.ts';

export interface TopDeps {
  host: Pick<ServiceHost & MeasuredHost, 'names' | keyof MeasuredHost>;
  machine: Machine;
  /** Of the fullest disk. */
  diskPercent(): Promise<number | undefined>;
  /** The directory of the history. */
  dir: string;
  clock: Clock;
  logger: Logger;
}

export interface TopRecorder {
  /** Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  hear(entry: RequestEntry): void;
  report(query: TopQuery): Promise<HostTop>;
  pressures(): Pressure[];
}

const hourMs = minutesKept * minuteMs;
const tickMs = 10_000;
/** A job's counters end with it, so a host that has used this much since the last reading is read before the minute ends. */
const busyMs = 3_000;
/** Callers share a reading of this age. */
const freshMs = 1_000;
const diskWaitMs = 1_000;

export function createTopRecorder({ host, machine, diskPercent, dir, clock, logger }: TopDeps): TopRecorder {
  let problem = '';
  const warn = (thrown: unknown): void => {
    const error = asClusterError(thrown).message;
    if (error !== problem) logger.warn({ error }, 'cannot record the figures for `top`; they may have a gap');
    problem = error;
  };
  const orWarn = (work: () => void): void => {
    try {
      work();
    } catch (thrown) {
      warn(thrown);
    }
  };
  const wallMs = (): number => Date.parse(clock.wallIso());
  const history = createHistory(dir, warn);
  const pressure = new PressureWatch();
  const queries = new QueryWatch(host.sampleQueries, clock);
  const pages = new Map<string, PageCounts>();
  let last: Reading | null = null;
  let running: HostFigures | null = null;

  const read = (): void => {
    if (last !== null && clock.nowMs() - last.atMs < freshMs) return;
    const now = { ...machine.read(), atMs: clock.nowMs(), wallMs: wallMs(), processes: host.processCounters() };
    if (last !== null) running = sumFigures([...(running ? [running] : []), figuresBetween(last, now, host.names())]);
    last = now;
  };

  const runningStep = (): Step | null => {
    if (running === null) return null;
    const names = new Set([...pages.keys(), ...queries.services()]);
    const details = new Map(
      [...names].map((name) => [name, { pages: pages.get(name)?.rows() ?? [], ...queries.recorded(name) }]),
    );
    const services = running.services.map((one) => ({ ...one, ...sumTimed(details.get(one.service)?.pages ?? []) }));
    return { figures: withPeaks({ ...running, services }), details };
  };

  const endStep = (): void => {
    read();
    const step = runningStep();
    if (step === null) return;
    running = null;
    pages.clear();
    queries.clear();
    pressure.add(step.figures);
    history.add(step);
  };

  const readIfBusy = (): void => {
    if (last === null || machine.read().cpuMs - last.cpuMs >= busyMs) read();
  };

  const endMinute = async (): Promise<void> => {
    read();
    const step = runningStep();
    // The queries count for this minute, unless a database is slow to answer.
    if (step !== null) await within(clock, tickMs, queries.collectBusy(step.figures));
    endStep();
    history.tidy(wallMs());
  };

  const stepsSince = (fromMs: number, toMs: number, service?: string): Step[] => {
    const stored = history.read(fromMs, toMs, service);
    const step = runningStep();
    return step !== null && step.figures.fromMs < toMs ? [...stored, step] : stored;
  };

  return {
    async run(signal) {
      signal.addEventListener('abort', () => orWarn(endStep), { once: true });
      orWarn(read);
      for (const { figures } of history.read(wallMs() - hourMs, wallMs())) pressure.add(figures);
      for (let minute = Math.floor(wallMs() / minuteMs); !signal.aborted;) {
        await clock.sleep(tickMs - (wallMs() % tickMs), signal);
        const before = minute;
        minute = Math.floor(wallMs() / minuteMs);
        if (signal.aborted) return;
        if (minute === before) orWarn(readIfBusy);
        else await endMinute().catch(warn);
      }
    },
    hear(entry) {
      if (PageCounts.counts(entry)) pages.getOrInsertComputed(entry.service, () => new PageCounts()).add(entry);
    },
    async report({ sinceMs, untilMs, service, withDetails, withHour }) {
      const detailed = withDetails ? service : undefined;
      const endsNow = untilMs === 0;
      read();
      const hasDatabase = last?.processes.some((one) => one.service === detailed && one.process === 'postgres');
      const [database, disk] = await Promise.all([
        detailed !== undefined && endsNow && hasDatabase ? queries.ask(detailed) : undefined,
        endsNow ? within(clock, diskWaitMs, diskPercent()) : undefined,
      ]);
      const lockWaits = endsNow ? lockWaitsIn(last) : [];
      const nowMs = wallMs();
      const steps = stepsSince(nowMs - sinceMs, nowMs - untilMs, detailed);
      const hour = withHour ? stepsSince(nowMs - hourMs, nowMs) : null;
      return {
        figures: sumFigures(steps.map(({ figures }) => figures)),
        ...(typeof disk === 'number' && { diskPercent: disk }),
        ...(detailed && { details: sumDetails(steps.flatMap(({ details }) => details.get(detailed) ?? [])) }),
        ...(database && { database }),
        ...(lockWaits.length > 0 && { lockWaits }),
        ...(hour && { series: seriesOf(hour, nowMs, service) }),
      };
    },
    pressures: () => pressure.current(wallMs()),
  };
}

const lockWaitsIn = (reading: Reading | null): NonNullable<HostTop['lockWaits']> =>
  (reading?.processes ?? []).flatMap(({ service, lockWaits }) =>
    service && lockWaits ? { service, sessions: lockWaits } : [],
  );

/** The last point is the running minute. */
function seriesOf(steps: Step[], nowMs: number, name: string | undefined): NonNullable<HostTop['series']> {
  const minuteOf = (atMs: number): number => Math.floor(atMs / minuteMs);
  const byMinute = Map.groupBy(
    steps.map(({ figures }) => figures),
    ({ fromMs, toMs }) => minuteOf((fromMs + toMs) / 2),
  );
  return Array.from({ length: minutesKept }, (_, at) => {
    const figures = sumFigures(byMinute.get(minuteOf(nowMs) - (minutesKept - 1 - at)) ?? []);
    const { cpuMs = 0, memoryBytes = 0 } = figures?.services.find(({ service }) => service === name) ?? {};
    return figures && { cores: cpuMs / figures.observedMs, memoryBytes };
  });
}
