/** Reads what open pages show of services, and nothing that nobody looks at. */

import type { Control } from '../../cluster/control/control-api.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceControl, ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
import { asClusterError, type ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { TopView } from '../../ports/top.ts';
import type { TrafficView } from '../../ports/traffic.ts';

export type Topic = { page: 'overview' | 'cluster' } | { page: 'service'; name: string };

/** What the hosts have reported. */
export interface Figures<T> {
  value?: T;
  /** Why there are none; '' if there are. */
  problem: string;
}

export type Traffic = Figures<TrafficView[]>;

export interface ServiceList {
  all: ServiceView[];
  /** The records of the running deployments. */
  running: UpdateRecord[];
  traffic: Traffic;
}

export interface ServiceReading {
  service: ServiceDetail;
  /** Of the running deployment, or else the last one. */
  record: UpdateRecord | null;
  traffic: Traffic;
  top: Figures<TopView>;
}

/** Has only the topics that were asked for. */
export interface ServicesSnapshot {
  /** Only the first screen needs its `running` and `traffic`. */
  list: ServiceList | ClusterError | undefined;
  byName: Map<string, ServiceReading | ClusterError>;
}

export interface ServiceSource {
  control: Pick<Control, 'getUpdate'>;
  services: Pick<ServiceControl, 'list' | 'show' | 'schedules' | 'traffic' | 'top'>;
}

/** Each request for figures reaches all hosts, and one for `top` also their databases. */
const refreshMs = { traffic: 4_000, top: 10_000 };
/** A silent host delays the figures. The page waits this long for the first ones, and never for later ones. */
const firstWaitMs = 1_000;
/** Older figures are not shown as those of the last minute. */
const keptMs = 30_000;

function createFiguresReader<Name, T>(
  read: (service: Name) => Promise<T>,
  everyMs: number,
  clock: Clock,
): (service: Name) => Promise<Figures<T>> {
  const cache = new Map<Name, { known?: Figures<T>; atMs: number; asking: Promise<void> | null }>();
  const ask = async (service: Name): Promise<Figures<T>> => {
    try {
      return { value: await read(service), problem: '' };
    } catch (thrown) {
      return { problem: `No figures: ${asClusterError(thrown).message}.` };
    }
  };
  return async (service) => {
    for (const [key, old] of cache) {
      if (clock.nowMs() - old.atMs > keptMs) cache.delete(key);
    }
    const entry = cache.get(service) ?? { atMs: clock.nowMs(), asking: null };
    const isFirst = !cache.has(service);
    cache.set(service, entry);
    if (entry.asking === null && (isFirst || clock.nowMs() - entry.atMs >= everyMs)) {
      entry.asking = ask(service).then(
        (known) => void Object.assign(entry, { known, atMs: clock.nowMs(), asking: null }),
      );
    }
    if (isFirst) {
      const answered = new AbortController();
      await Promise.race([entry.asking, clock.sleep(firstWaitMs, answered.signal)]);
      answered.abort();
    }
    return entry.known ?? { problem: 'Waiting for the figures of the hosts…' };
  };
}

/** The returned function never rejects, because the rest of the page works without services. */
export function createServiceReader(
  source: ServiceSource,
  clock: Clock,
): (topics: Topic[]) => Promise<ServicesSnapshot> {
  const { services, control } = source;
  const trafficOf = createFiguresReader((service?: string) => services.traffic(service), refreshMs.traffic, clock);
  const topOf = createFiguresReader(
    (service: string) => services.top({ service, withHour: true }),
    refreshMs.top,
    clock,
  );
  const recordOf = (id: string): Promise<UpdateRecord | null> => control.getUpdate(id).catch(() => null);

  const readList = async (isWhole: boolean): Promise<ServiceList> => {
    const all = await services.list();
    if (all.length === 0 || !isWhole) return { all, running: [], traffic: { problem: '' } };
    const ids = all.flatMap(({ deployment }) => (deployment?.endedAt === '' ? [deployment.id] : []));
    const [traffic, records] = await Promise.all([trafficOf(undefined), Promise.all(ids.map(recordOf))]);
    return { all, running: records.flatMap((record) => (record?.endedAt === '' ? record : [])), traffic };
  };

  const readOne = async (name: string): Promise<ServiceReading> => {
    const detail = await services.show(name);
    const [traffic, top, record, schedules] = await Promise.all([
      trafficOf(name),
      topOf(name),
      detail.deployment && recordOf(detail.deployment.id),
      // `show` has only the latest run of each schedule, and a voter's session gets no more.
      detail.schedules && services.schedules(name).catch(() => undefined),
    ]);
    return { service: schedules ? { ...detail, schedules } : detail, record, traffic, top };
  };

  return async (topics) => {
    const names = new Set(topics.flatMap((topic) => (topic.page === 'service' ? topic.name : [])));
    const pages = new Set(topics.map(({ page }) => page));
    const [list, each] = await Promise.all([
      pages.has('overview') || pages.has('cluster') ? readList(pages.has('overview')).catch(asClusterError) : undefined,
      Promise.all([...names].map(async (name) => [name, await readOne(name).catch(asClusterError)] as const)),
    ]);
    return { list, byName: new Map(each) };
  };
}
