/** The releases of simulated applications. Their files are real enough for the guard, but nothing hashes them. */
import { createHash } from 'node:crypto';
import type { JobKind, Placement, ProcessSpec, ScheduleSpec, ServiceSpec } from '../../src/ports/services.ts';
import { metadataDir, serviceStamp, specFile } from '../../src/release/service-tree.ts';
import { serviceStampFile } from '../../src/release/tree-hash.js';
import type { ServiceRelease } from '../../src/services/messages.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import { type DirNode, type DiskNode, newDir } from '../world/disk.ts';
import type { Random } from '../world/random.ts';
import type { Features } from './features.ts';

export const serviceNames = ['shop', 'blog', 'mail'];
export const timing = { readyMs: 2_000, soakMs: 150, stopMs: 3_000 };
/** Long enough for a clear verdict at the lowest load. */
export const watchMsOf = ({ fewRequests }: Features): number => (fewRequests ? 60_000 : 25_000);

export const upstreams: Upstream[] = ['web', 'web.1', 'web.2'];
/** The last digit of each port selects the service. */
export const assignedPort = (service: string, unit: Upstream): number =>
  20_000 + 10 * upstreams.indexOf(unit) + serviceNames.indexOf(service);

export const scheduleNames = ['cleanup', 'report'];
/** The cron expressions of the stories, with the time between their due times. */
export const periodsMs: Record<string, number> = { '* * * * *': 60_000, '*/2 * * * *': 120_000 };

/** Only a member of a quorum has the last two. */
export type Flaw =
  | 'crashes'
  | 'hangs'
  | 'never listens'
  | 'healthy, then dead'
  | 'healthy, then failing'
  | 'never catches up'
  | 'no status';

/** A server that cannot get its fixed port tries again forever, or ends the process. */
export type InnerServer = 'random' | 'retries' | 'exits';

export interface Behaviour {
  flaw: Flaw | null;
  /** The only host on which the flaw shows, or null for all. */
  onlyOn: string | null;
  /** It ignores SIGTERM, so its stop takes longer than `ready`. */
  slowToStop: boolean;
  slowReplicas: boolean;
  /** The process that has the flaw. */
  flawIn: string;
  innerServer?: InnerServer | undefined;
  /** Before its commit, it exits while its database is down. Otherwise it fails checks and requests. */
  exitsWithoutDatabase?: boolean;
  /** What a flawed process uses up: the connections of its database, or the memory of its host. */
  greed?: 'connections' | 'memory';
  /** It passes its checks. A release is live once its deployment has been committed. */
  failing?: { how: 'at once' | 'when live' | 'crashes when live'; share: number };
}

export interface ReleaseFiles extends ServiceRelease {
  hash: string;
  /** All disks share it. */
  tree: DirNode;
}

export type Release = ReleaseFiles & Behaviour & { parts: Parts; access: Access };

function dirOf(entries: [string, DiskNode][]): DirNode {
  return { ...newDir(), entries: new Map(entries), durable: new Map(entries) };
}

function metadata(path: string, value: object): [string, DiskNode] {
  const text = JSON.stringify(value);
  return [path.slice(metadataDir.length + 1), { kind: 'file', text, synced: text }];
}

/** The fields of a manifest that have its processes and schedules. */
export type Parts = Partial<Pick<ServiceSpec, 'v' | 'run' | 'port' | 'health' | 'processes' | 'web' | 'schedule'>>;

/** The fields of a manifest that decide how requests reach `web`. */
export type Access = Partial<Pick<ServiceSpec, 'v' | 'domain' | 'port' | 'overlap' | 'atOnceGiven'>>;

export function pickAccess(random: Random, service: string, { oneServer }: Features): Access {
  if (!oneServer && random.chance(0.07)) return {};
  const domain = [`${service}.test`, ...(random.chance(0.15) ? [`www.${service}.test`] : [])];
  const way: Access = random.chance(0.75) ? { port: null } : random.pick([{}, { port: null, overlap: false }]);
  return { v: 2, domain, ...way, ...(random.chance(0.25) && { atOnceGiven: true }) };
}

/** The fields of a manifest that decide how failed requests count. */
type Verdicts = Partial<Pick<ServiceSpec, 'v' | 'soakMs' | 'errors' | 'watchMs'>>;

export function pickVerdicts(random: Random, { domain }: Access, features: Features): Verdicts {
  return {
    soakMs: random.pick([600, 1_500, 4_000]),
    ...(domain !== undefined && random.chance(0.07) && { errors: false }),
    ...((features.watch || random.chance(0.35)) && { v: 2, watchMs: watchMsOf(features) }),
  };
}

export function pickFailing(random: Random, spec: ServiceSpec, features: Features): Pick<Behaviour, 'failing'> {
  const { watch, surroundings } = features;
  // The outage of a database must hit good releases under `watch` too.
  if ((!watch || surroundings) && random.chance(watch ? 0.7 : 0.4)) return {};
  const isLate = watch || (spec.watchMs !== undefined && random.chance(0.8));
  const how = isLate ? random.pick(['when live', 'when live', 'crashes when live'] as const) : 'at once';
  return { failing: { how, share: random.pick([0.6, 1]) } };
}

export function pickNeeds(
  random: Random,
  { flaw, flawIn }: Behaviour,
): Pick<Behaviour, 'exitsWithoutDatabase' | 'greed'> {
  const isGreedy = flaw !== null && flawIn === 'web' && random.chance(0.7);
  return {
    exitsWithoutDatabase: random.chance(0.4),
    ...(isGreedy && { greed: flaw === 'crashes' ? 'memory' : 'connections' }),
  };
}

const inTier: Placement = { names: [], roles: [], labels: [{ tier: 'jobs' }] };

function pickProcesses(random: Random): Record<string, ProcessSpec> {
  const pickProcess = (shareInTier: number): ProcessSpec => ({
    run: ['work'],
    count: 1,
    env: {},
    health: random.chance(0.3) ? { kind: 'exec', argv: ['ping'] } : { kind: 'process' },
    limits: {},
    stopMs: random.pick([timing.stopMs, 8_000]),
    ...(random.chance(shareInTier) && { hosts: inTier }),
  });
  const hasSingleton = random.chance(0.7);
  return {
    ...((!hasSingleton || random.chance(0.6)) && { worker: { ...pickProcess(0.4), count: random.pick([1, 1, 2]) } }),
    ...(hasSingleton && { beat: { ...pickProcess(0.75), singleton: true } }),
  };
}

/** Only `report` may overlap, so that the checker need not know which release a leader has read. */
function pickSchedules(random: Random): Record<string, ScheduleSpec> {
  const pickSchedule = (name: string): [string, ScheduleSpec] => [
    name,
    {
      at: random.chance(0.9) ? '* * * * *' : '*/2 * * * *',
      run: [name],
      timeoutMs: random.pick([20_000, 90_000, 90_000]),
      ...(name === 'report' && { overlap: true }),
    },
  ];
  return Object.fromEntries(random.pick([['cleanup'], ['cleanup'], ['report'], scheduleNames]).map(pickSchedule));
}

export function pickParts(random: Random, { processes, schedules, balancer, domains }: Features): Parts {
  if ((!processes && !schedules) || random.chance(0.08)) return {};
  const webChoices: Parts[] = [{}, {}, {}];
  if (!domains) webChoices.push({ run: [], port: null, health: { kind: 'process' } });
  if (processes) webChoices.push({ web: { hosts: inTier } });
  return {
    v: 2,
    // The checker of the rotation expects `web` on every host.
    ...(balancer === null && random.pick(webChoices)),
    ...(processes && { processes: pickProcesses(random) }),
    ...(schedules && { schedule: pickSchedules(random) }),
  };
}

/** The stories combine few manifests, so all seeds share their files. */
const known = new Map<string, ReleaseFiles>();

export function releaseFiles(
  fields: Pick<ServiceSpec, 'name' | 'version' | 'hosts' | 'atOnce' | 'soakMs' | 'drainMs' | 'settleMs' | JobKind> &
    Parts &
    Access &
    Verdicts &
    Partial<Pick<ServiceSpec, 'quorum' | 'oneWay' | 'readyMs' | 'database' | 'data' | 'uses'>>,
): ReleaseFiles {
  const key = JSON.stringify(fields);
  const found = known.get(key);
  if (found !== undefined) return found;
  const spec: ServiceSpec = {
    v: 1,
    run: ['app'],
    port: 3_000 + serviceNames.indexOf(fields.name),
    health: { kind: 'http', host: '127.0.0.1', port: null, path: '/' },
    env: {},
    requires: ['TOKEN'],
    limits: {},
    ...timing,
    ...fields,
  };
  // A version is unique within a story. Few different hashes keep the caches of paths small.
  const hash = createHash('sha256').update(`${spec.name} ${spec.version}`).digest('hex');
  const version = serviceStamp({ buildHash: hash, version: spec.version, gitCommit: '' }, '2026-01-01T00:00:00.000Z');
  const tree = dirOf([[metadataDir, dirOf([metadata(specFile, spec), metadata(serviceStampFile, version)])]]);
  const files = { hash, spec, version, tree, sizeBytes: 1_000, inodes: 3 };
  if (known.size > 5_000) known.clear();
  known.set(key, files);
  return files;
}
