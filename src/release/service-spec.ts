/**
 * Validates the ServiceSpec in a release. Root reads it and a deployer wrote it, so every field is bounded. It uses only
 * Node.js builtins. The manifest parser shares these rules.
 */

import { isNetwork } from '../base/address.ts';
import { isPartName, isServiceName } from '../base/service-names.ts';
import { isRecord } from '../base/strict-fields.ts';
import { type OneWay, oneWayMoments } from '../ports/quorum.ts';
import {
  imageDefaults,
  type NetworkSpec,
  type ProcessSpec,
  type ScheduleSpec,
  type ServiceSpec,
  type StopSignal,
  staticCommand,
} from '../ports/services.ts';
import { fieldsWith, keysOf, type SpecKey } from './field-traits.ts';
import { isBelow, isFloor, numbersOf } from './floor.ts';
import { internalName, isInternalName } from './parts.ts';

/** The least and the greatest value of each number. */
export const specRanges = {
  port: [1, 65_535],
  readyMs: [1_000, 3_600_000],
  soakMs: [0, 3_600_000],
  stopMs: [100, 3_600_000],
  atOnce: [1, 1_000],
  atOncePercent: [1, 100],
  drainMs: [0, 3_600_000],
  settleMs: [0, 3_600_000],
  memoryBytes: [32 * 1024 ** 2, 1024 ** 5],
  cpuPercent: [1, 100_000],
  tasks: [16, 100_000],
  openFiles: [64, 1_048_576],
  count: [1, 64],
  timeoutMs: [1_000, 7 * 86_400_000],
  errorCount: [1, 1_000_000],
  errorPercent: [0, 100],
  errorFactor: [1, 1_000],
  standardErrors: [0, 100],
  watchMs: [1_000, 86_400_000],
  // The least is the default, within which requests wait for a start. Above an hour, HAProxy's timers show no seconds.
  requestTimeoutMs: [300_000, 3_600_000],
} as const;

export const specPatterns = {
  variable: /^(?!__proto__$)[A-Za-z_][A-Za-z0-9_]{0,127}$/,
  version: /^[A-Za-z0-9][A-Za-z0-9._+~/@:-]{0,63}$/,
  nodeId: /^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$/,
  loopback: /^(127(\.(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)){3}|::1)$/,
  path: /^\/[!-~]{0,2000}$/,
  labelKey: /^[A-Za-z0-9]([A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$/,
  labelValue: /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/,
  unit: /^[A-Za-z0-9][\w:.@-]{0,200}\.service$/,
  /** These headers frame the request, so only the check sets them. */
  headerName: /^(?!(?:connection|content-length|transfer-encoding|upgrade|expect)$)[A-Za-z][A-Za-z0-9_-]{0,63}$/i,
  headerValue: /^[ -~]{0,1000}$/,
  /** Only the form of these two. services/cron.ts decides whether they mean anything. */
  cron: /^[ -~]{1,200}$/,
  timeZone: /^[A-Za-z][\w+/-]{0,63}$/,
  /** Up to four segments, none of them hidden. It is safe in the proxy's maps, and as a path. */
  assetPrefix: /^(\/[\w@~+-][\w.@~+-]{0,63}){1,4}$/,
  /** Of `routes` and `except`. It is safe in the proxy's maps. */
  pathPrefix: /^(?=.{2,200}$)(?!.*\.\.)(\/\.?[\w@~+-][\w.@~+-]*)+$/,
  /** A name or a number, and optionally a group after a colon. */
  imageUser: /^\w[\w.-]{0,63}(:\w[\w.-]{0,63})?$/,
  /** A Debian package. It cannot be an option of apt, or a request to remove one. */
  debianPackage: /^[a-z0-9][a-z0-9+.-]{0,100}[a-z0-9+]$/,
  /** At least two labels, and no address. It is safe in the proxy's configuration, and as the name of a file. */
  domain: /^(?=.{1,240}$)([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]([a-z0-9-]{0,61}[a-z0-9])?$/,
};

export const stopSignals: readonly StopSignal[] = [
  'SIGTERM',
  'SIGINT',
  'SIGQUIT',
  'SIGHUP',
  'SIGUSR1',
  'SIGUSR2',
  'SIGWINCH',
];

/** What 0.9.0 lacks: the protocol of a node, the contract of its package, and the first version that has both. */
export const protocol9Needs = { protocol: 9, contract: 8, version: '0.10.0' } as const;

/** Whether a node with this protocol reads every release of this build. */
export const readsAllFields = (protocol: number): boolean => protocol >= protocol9Needs.protocol;

export const specBytesMax = 64 * 1024;
/** Of one node, and of one entry of `hosts`. */
export const labelsMax = 32;
/** Of `data`, and of `writable`. */
export const dataPathsMax = 64;
export const dataDirectoriesMax = 256;
export const headersMax = 16;
/** Without `web`. Each has an entry in the heartbeat of its hosts. */
export const processesMax = 16;
export const schedulesMax = 64;
/** Each has a certificate, and one request to root carries them all. */
export const domainsMax = 20;
export const smokePagesMax = 20;
export const assetPrefixesMax = 8;
/** Of `uses`, of `routes` and of `except`. */
export const targetsMax = 32;
export const networksMax = 100;
export const packagesMax = 100;
export const hostPortsMax = 32;
export const publicPortsMax = 100;
/** Of a service with `quorum`. One request to root carries them all. */
export const membersMax = 100;

/** A normalised path inside a release. None of its characters needs quoting in a unit. */
export function isDataPath(value: unknown): value is string {
  if (typeof value !== 'string' || value.length > 160) return false;
  return value.split('/').every((part) => /^(?!\.\.?$|\.claudecluster)[\w.@+-]+$/.test(part));
}

/** Returns a path that repeats another one or lies inside it. */
export function findNestedPath(paths: string[]): string | undefined {
  return paths.find((path, index) => paths.some((other, at) => at !== index && `${path}/`.startsWith(`${other}/`)));
}

export type Check = (value: unknown) => boolean;

export const oneOf =
  (...allowed: unknown[]): Check =>
  (value) =>
    allowed.includes(value);
const either =
  (...checks: Check[]): Check =>
  (value) =>
    checks.some((check) => check(value));
export const matches =
  (pattern: RegExp): Check =>
  (value) =>
    typeof value === 'string' && pattern.test(value);
export const listOf =
  (check: Check): Check =>
  (value) =>
    Array.isArray(value) && value.every(check);
export const inRange =
  ([min, max]: readonly [number, number]): Check =>
  (value) =>
    typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max;
export const shaped =
  (fields: Record<string, Check>): Check =>
  (value) =>
    invalidField(fields, value) === null;
export const optional = (check: Check): Check => either(oneOf(undefined), check);

export function invalidField(fields: Record<string, Check>, value: unknown): string | null {
  if (!isRecord(value)) return 'top level';
  const unknown = Object.keys(value).find((key) => !Object.hasOwn(fields, key));
  return unknown ?? Object.entries(fields).find(([key, check]) => !check(value[key]))?.[0] ?? null;
}

export const isText: Check = (value) => typeof value === 'string' && !value.includes('\0');
const isArgv: Check = (value) => Array.isArray(value) && value.every(isText) && Boolean(value[0]);
const isPort = either(oneOf(null), inRange(specRanges.port));
const isVariable = matches(specPatterns.variable);
const isEmpty: Check = (value) =>
  value === undefined || (typeof value === 'object' && Object.keys(value ?? {}).length === 0);
const isLabels: Check = (value) =>
  isRecord(value) &&
  inRange([1, labelsMax])(Object.keys(value).length) &&
  Object.keys(value).every(matches(specPatterns.labelKey)) &&
  Object.values(value).every(matches(specPatterns.labelValue));
const isData: Check = (value) =>
  Array.isArray(value) &&
  value.length <= dataPathsMax &&
  value.every(isDataPath) &&
  findNestedPath(value) === undefined;

const isVariables: Check = (value) =>
  isRecord(value) && Object.entries(value).every(([key, text]) => isVariable(key) && isText(text));
const isHeaders: Check = (value) =>
  isRecord(value) &&
  Object.keys(value).length <= headersMax &&
  Object.keys(value).every(matches(specPatterns.headerName)) &&
  Object.values(value).every(matches(specPatterns.headerValue));

const isHealth = either(
  shaped({ kind: oneOf('process', 'tcp') }),
  shaped({
    kind: oneOf('http'),
    host: matches(specPatterns.loopback),
    port: isPort,
    path: matches(specPatterns.path),
    headers: optional(isHeaders),
  }),
  shaped({ kind: oneOf('exec'), argv: isArgv }),
);
const isPlacement = shaped({
  names: listOf(matches(specPatterns.nodeId)),
  roles: listOf(oneOf('voter', 'worker')),
  labels: optional(listOf(isLabels)),
});
const isLimits = shaped({
  memoryBytes: optional(inRange(specRanges.memoryBytes)),
  cpuPercent: optional(inRange(specRanges.cpuPercent)),
  tasks: optional(inRange(specRanges.tasks)),
  openFiles: optional(inRange(specRanges.openFiles)),
});

/** Logs call one-off commands `run`, so no process or schedule has that name. */
const byName =
  (fields: Record<string, Check>, max: number): Check =>
  (value) =>
    isRecord(value) &&
    inRange([1, max])(Object.keys(value).length) &&
    Object.keys(value).every((name) => isPartName(name) && name !== 'web' && name !== 'run') &&
    Object.values(value).every(shaped(fields));

const processFields: Record<keyof ProcessSpec, Check> = {
  run: isArgv,
  count: inRange(specRanges.count),
  hosts: optional(isPlacement),
  singleton: optional(oneOf(true)),
  env: isVariables,
  expand: optional(isVariables),
  health: isHealth,
  limits: isLimits,
  stopMs: inRange(specRanges.stopMs),
  stopSignal: optional(oneOf(...stopSignals)),
};

const scheduleFields: Record<keyof ScheduleSpec, Check> = {
  at: matches(specPatterns.cron),
  timeZone: optional(matches(specPatterns.timeZone)),
  run: isArgv,
  timeoutMs: inRange(specRanges.timeoutMs),
  overlap: optional(oneOf(true)),
};

export const isDomain = (value: unknown): value is string => matches(specPatterns.domain)(value);
const isDomains: Check = (value) =>
  Array.isArray(value) &&
  inRange([1, domainsMax])(new Set(value).size) &&
  value.length <= domainsMax &&
  value.every(isDomain);

const between = ([min, max]: readonly [number, number]): Check =>
  optional((value) => typeof value === 'number' && value >= min && value <= max);
const isErrorLimits = shaped({
  count: optional(inRange(specRanges.errorCount)),
  percent: between(specRanges.errorPercent),
  factor: between(specRanges.errorFactor),
  standardErrors: between(specRanges.standardErrors),
});

const isPages: Check = (value) =>
  Array.isArray(value) && inRange([1, smokePagesMax])(value.length) && value.every(matches(specPatterns.path));

const isAssets: Check = (value) =>
  isRecord(value) &&
  inRange([1, assetPrefixesMax])(Object.keys(value).length) &&
  Object.keys(value).every(matches(specPatterns.assetPrefix)) &&
  findNestedPath(Object.keys(value)) === undefined &&
  Object.values(value).every(isDataPath);

/** During a deployment, a site has the entries of before and after, so these checks allow twice the manifest's limit. */
const atMostTwice =
  (max: number, check: Check): Check =>
  (value) =>
    Array.isArray(value) && value.length <= 2 * max && value.every(check);
export const isTargets = atMostTwice(targetsMax, isServiceName);
const targetsBy =
  (isKey: Check): Check =>
  (value) =>
    isRecord(value) && Object.keys(value).every(isKey) && isTargets(Object.values(value));
export const isRoutes = targetsBy(matches(specPatterns.pathPrefix));
export const isAccess = shaped({
  password: optional(isVariable),
  allow: optional(atMostTwice(networksMax, isNetwork)),
  except: optional(atMostTwice(targetsMax, matches(specPatterns.pathPrefix))),
});

export const isPublicPorts = atMostTwice(publicPortsMax, inRange(specRanges.port));
export const isRequestTimeout = inRange(specRanges.requestTimeoutMs);

const isHostPorts: Check = (value) =>
  Array.isArray(value) &&
  inRange([1, hostPortsMax])(value.length) &&
  new Set(value).size === value.length &&
  value.every(inRange(specRanges.port));

const isPortPairs: Check = (value) =>
  Array.isArray(value) &&
  inRange([1, publicPortsMax])(value.length) &&
  value.every(shaped({ host: inRange(specRanges.port), image: inRange(specRanges.port) }));

const specFields: Record<keyof ServiceSpec, Check> = {
  v: oneOf(1, 2),
  name: isServiceName,
  version: matches(specPatterns.version),
  run: listOf(isText),
  port: isPort,
  health: isHealth,
  hosts: isPlacement,
  env: isVariables,
  requires: listOf(isVariable),
  readyMs: inRange(specRanges.readyMs),
  soakMs: inRange(specRanges.soakMs),
  stopMs: inRange(specRanges.stopMs),
  atOnce: inRange(specRanges.atOnce),
  limits: isLimits,
  atOncePercent: optional(inRange(specRanges.atOncePercent)),
  drainMs: optional(inRange(specRanges.drainMs)),
  settleMs: optional(inRange(specRanges.settleMs)),
  socket: optional(oneOf(true)),
  data: optional(isData),
  releaseCommand: optional(isArgv),
  afterCommand: optional(isArgv),
  rehearse: optional(either(oneOf(true, false), isData)),
  unit: optional(matches(specPatterns.unit)),
  expand: optional(isVariables),
  stopSignal: optional(oneOf(...stopSignals)),
  writable: optional(isData),
  initialData: optional(isData),
  dataDirectories: optional(
    (value) => Array.isArray(value) && value.length <= dataDirectoriesMax && value.every(isDataPath),
  ),
  processes: optional(byName(processFields, processesMax)),
  web: optional(shaped({ hosts: optional(isPlacement), env: optional(isVariables), expand: optional(isVariables) })),
  schedule: optional(byName(scheduleFields, schedulesMax)),
  domain: optional(isDomains),
  overlap: optional(oneOf(false)),
  atOnceGiven: optional(oneOf(true)),
  quorum: optional(shaped({ status: isArgv, stepDown: optional(isArgv) })),
  oneWay: optional(shaped({ below: isFloor, at: oneOf(...oneWayMoments) })),
  errors: optional((value) => value === false || isErrorLimits(value)),
  smoke: optional(either(oneOf(false), isPages)),
  watchMs: optional(inRange(specRanges.watchMs)),
  packages: optional(
    (value) => Array.isArray(value) && value.length <= packagesMax && value.every(matches(specPatterns.debianPackage)),
  ),
  workspace: optional(isDataPath),
  database: optional(oneOf('postgres')),
  redis: optional(oneOf(true)),
  connectionVariables: optional(oneOf(true)),
  snapshots: optional(shaped({ dump: optional(isArgv), exclude: optional(isData) })),
  static: optional(shaped({ dir: either(oneOf('.'), isDataPath), fallback: optional(isDataPath) })),
  assets: optional(isAssets),
  redirect: optional(isDomains),
  internal: optional(oneOf(true)),
  uses: optional(targetsBy(isVariable)),
  routes: optional(isRoutes),
  access: optional(isAccess),
  isPublic: optional(oneOf(true)),
  publicPorts: optional(isPublicPorts),
  compress: optional(oneOf(true)),
  requestTimeoutMs: optional(isRequestTimeout),
  image: optional(shaped({ entrypoint: optional(listOf(isText)), login: optional(isVariable) })),
  network: optional(shaped({ port: inRange(specRanges.port), hostPorts: optional(isHostPorts) })),
  publishedPorts: optional(isPortPairs),
  imageUser: optional(matches(specPatterns.imageUser)),
  imageReadOnly: optional(oneOf(true)),
  imageDefaults: optional(listOf(oneOf(...imageDefaults))),
  built: optional(shaped({ arch: matches(/^\w{1,16}$/), output: optional(isDataPath), node: optional(oneOf(true)) })),
} satisfies Record<SpecKey | 'v' | 'version', Check>;

/** Hosts keep stored releases of format 1, and 0.9.0 still packs it on request. */
const keysOfFormat1: string[] = [
  'v',
  'version',
  'name',
  'run',
  'unit',
  'port',
  'health',
  'hosts',
  'env',
  'requires',
  'readyMs',
  'soakMs',
  'stopMs',
  'drainMs',
  'settleMs',
  'atOnce',
  'atOncePercent',
  'limits',
  'socket',
  'data',
  'releaseCommand',
  'afterCommand',
] satisfies (keyof ServiceSpec)[];

const suitsFormat1 = (spec: ServiceSpec): boolean =>
  !(spec.health.kind === 'http' && spec.health.headers) &&
  Object.entries(spec).every(([key, value]) => value === undefined || keysOfFormat1.includes(key));

const usesOwnPort = (health: ServiceSpec['health']): boolean =>
  health.kind === 'tcp' || (health.kind === 'http' && health.port === null);

/** Every host is a member, has a name and changes alone. */
const suitsQuorum = ({ hosts, web, run, unit, atOnce, atOncePercent }: ServiceSpec): boolean =>
  inRange([1, membersMax])(hosts.names.length) &&
  new Set(hosts.names).size === hosts.names.length &&
  [hosts.roles, hosts.labels, web?.hosts].every(isEmpty) &&
  (run.length > 0 || unit !== undefined) &&
  atOnce === 1 &&
  atOncePercent === undefined;

/** A release below its own floor could never start. */
const suitsOneWay = ({ version, releaseCommand }: ServiceSpec, { below, at }: OneWay): boolean =>
  numbersOf(version) !== null && !isBelow(version, below) && (at !== 'release-command' || releaseCommand !== undefined);

const onlyWithDomain = [...fieldsWith('inherited', 'with domain'), 'domain' as const, 'redirect' as const].flatMap(
  keysOf,
);
const notWithUnit: string[] = fieldsWith('withUnit', false);

const suitsRedirect = ({ domain = [], redirect = [] }: ServiceSpec): boolean =>
  domain.length + redirect.length <= domainsMax && !redirect.some((name) => domain.includes(name));

const suitsStatic = ({ run, socket, port, domain }: ServiceSpec): boolean =>
  String(run) === staticCommand && !socket && (port ?? domain) !== undefined;

const suitsImage = (spec: ServiceSpec): boolean =>
  [spec.unit, spec.static, spec.workspace, spec.built?.output, spec.built?.node].every(oneOf(undefined));

const namesAddress = ({ health }: Pick<ServiceSpec, 'health'>): boolean =>
  health.kind === 'http' && (health.port !== null || health.host !== '127.0.0.1');

/** Checks reach only one port of such an image, and other members reach none. */
const suitsNetwork = (spec: ServiceSpec, { port, hostPorts = [] }: NetworkSpec): boolean =>
  spec.image !== undefined &&
  spec.quorum === undefined &&
  !hostPorts.includes(port) &&
  ![spec, ...Object.values(spec.processes ?? {})].some(namesAddress);

/** Behind the proxy, only the list that operators control opens a port. */
function suitsPublishing({ network, run, port, domain, publicPorts = [], publishedPorts = [] }: ServiceSpec): boolean {
  const hosts = publishedPorts.map(({ host }) => host);
  const isListed = domain === undefined || hosts.every((host) => publicPorts.includes(host));
  return network !== undefined && run.length > 0 && new Set([port, ...hosts]).size > hosts.length && isListed;
}

/** Returns the first unknown or invalid field, or null if the value is a ServiceSpec. */
export function invalidSpecField(value: unknown): string | null {
  const field = invalidField(specFields, value);
  if (field !== null) return field;
  const spec = value as ServiceSpec;
  const { health, port, data = [], writable = [], dataDirectories, processes = {}, schedule = {} } = spec;
  if (spec.v === 1 && !suitsFormat1(spec)) return 'v';
  if (findNestedPath([...data, ...writable]) !== undefined) return 'writable';
  if (dataDirectories?.some((path) => !data.some((top) => path.startsWith(`${top}/`)))) return 'dataDirectories';
  if (spec.domain === undefined && onlyWithDomain.some((name) => spec[name] !== undefined)) return 'domain';
  if (spec.image !== undefined && !suitsImage(spec)) return 'image';
  if (spec.image === undefined && (spec.imageUser ?? spec.imageDefaults ?? spec.imageReadOnly) !== undefined)
    return 'image';
  if (spec.network !== undefined && !suitsNetwork(spec, spec.network)) return 'network';
  if (spec.publishedPorts !== undefined && !suitsPublishing(spec)) return 'publishedPorts';
  if (!suitsRedirect(spec)) return 'redirect';
  const names = [...(spec.domain ?? []), ...(spec.redirect ?? [])];
  if (spec.internal ? String(names) !== internalName(spec.name) : names.some(isInternalName)) return 'internal';
  if (Object.keys(spec.uses ?? {}).length > targetsMax) return 'uses';
  const isInData = (dir: string): boolean => data.some((top) => `${dir}/`.startsWith(`${top}/`));
  if (spec.initialData?.some((path) => !isInData(path))) return 'initialData';
  if (spec.static !== undefined && (!suitsStatic(spec) || isInData(spec.static.dir))) return 'static';
  if (Object.values(spec.assets ?? {}).some(isInData)) return 'assets';
  if (spec.domain !== undefined && spec.run.length === 0 && port === null) return 'domain';
  if (usesOwnPort(health) && port === null && spec.domain === undefined) return 'port';
  if (spec.socket && (port === null || health.kind !== 'http')) return 'socket';
  if (Object.values(processes).some((one) => usesOwnPort(one.health) || (one.singleton && one.count > 1)))
    return 'processes';
  if (Object.keys(schedule).some((name) => Object.hasOwn(processes, name))) return 'schedule';
  if (spec.web !== undefined && spec.run.length === 0) return 'web';
  if (spec.quorum !== undefined && !suitsQuorum(spec)) return 'quorum';
  if (spec.oneWay !== undefined && !suitsOneWay(spec, spec.oneWay)) return 'oneWay';
  if (spec.unit === undefined) {
    if (spec.run.length > 0 || (isEmpty(processes) && isEmpty(schedule))) return isArgv(spec.run) ? null : 'run';
    return port === null && health.kind === 'process' ? null : 'run';
  }
  if (health.kind === 'exec') return 'health';
  return Object.entries(spec).find(([key, given]) => notWithUnit.includes(key) && !isEmpty(given))?.[0] ?? null;
}
