/** Applies a service's spec to a node: whether it belongs there, and which processes it runs. Root's programs use this file. */
import {
  type Assignment,
  type Labels,
  type Placement,
  type ProcessSpec,
  type ServiceSpec,
  type Slot,
  slots,
  webProcess,
} from '../ports/services.ts';

export const matchesAll = ({ names, roles, labels = [] }: Placement): boolean =>
  names.length + roles.length + labels.length === 0;

/** Whether the service belongs on this node. */
export function matchesPlacement(
  hosts: Placement,
  node: { nodeId: string; role: Placement['roles'][number]; labels?: Labels | undefined },
): boolean {
  if (matchesAll(hosts)) return true;
  const { names, roles, labels = [] } = hosts;
  const hasAll = (wanted: Labels): boolean =>
    Object.entries(wanted).every(([key, value]) => node.labels?.[key] === value);
  return names.includes(node.nodeId) || roles.includes(node.role) || labels.some(hasAll);
}

export { startDirectory } from '../release/service-tree.ts';

export const hasWeb = ({ run, unit }: ServiceSpec): boolean => run.length > 0 || unit !== undefined;

/** Whether it is a static site that runs no command of its own. */
export const servesOnlyFiles = (spec: Omit<ServiceSpec, 'v' | 'version'>): boolean =>
  spec.static !== undefined &&
  spec.health.kind !== 'exec' &&
  (spec.processes ?? spec.schedule ?? spec.releaseCommand ?? spec.afterCommand ?? spec.snapshots?.dump) === undefined;

/** Whether `web` gets a PORT: that of the manifest, or one that the host assigns. */
export const hasPort = ({ port, domain }: Pick<ServiceSpec, 'port' | 'domain'>): boolean =>
  port !== null || domain !== undefined;

type WithPorts = Partial<Pick<ServiceSpec, 'port' | 'publishedPorts'>>;

/** The ports of the host that the manifest names for `web`. The leader's settings of a release will do. */
export const fixedPortsOf = ({ port, publishedPorts = [] }: WithPorts = {}): number[] =>
  [port ?? [], publishedPorts.map(({ host }) => host)].flat();

/** Whether `web` runs in a slot, so that it can start beside another process of `web`. */
export const overlaps = (spec: Pick<ServiceSpec, 'domain' | 'overlap' | 'quorum'> & WithPorts): boolean =>
  spec.domain !== undefined && fixedPortsOf(spec).length === 0 && spec.overlap !== false && spec.quorum === undefined;

export const isSlot = (name: unknown): name is Slot => slots.some((slot) => slot === name);

/** False for a release that runs `web`, and nothing else, on each of its hosts. */
export const hasProcesses = (spec: ServiceSpec): boolean =>
  spec.processes !== undefined || spec.web?.hosts !== undefined || !hasWeb(spec);

/** One running copy of a process other than `web`. */
export interface Replica {
  /** Such as worker.2. */
  name: string;
  process: string;
  singleton?: true;
}

/** The processes of a release that one host runs. */
export function selectProcesses(
  spec: ServiceSpec,
  assignment: Assignment | null,
): { web: boolean; replicas: Replica[] } {
  const isHere = (hosts: Placement | undefined): boolean =>
    hosts === undefined || (assignment === null ? matchesAll(hosts) : matchesPlacement(hosts, assignment.node));
  const replicas = Object.entries(spec.processes ?? {}).flatMap(([process, { count, hosts, singleton }]) =>
    isHere(hosts) && !assignment?.onlyWeb && (!singleton || assignment?.singletons.includes(process))
      ? Array.from({ length: count }, (_, at) => ({
          name: `${process}.${at + 1}`,
          process,
          ...(singleton && { singleton }),
        }))
      : [],
  );
  return { web: hasWeb(spec) && isHere(spec.web?.hosts), replicas };
}

/**
 * The release as one of its processes sees it: with that process's command, variables, check, limits and stop at the top
 * level. Default: `web`. Throws an Error if the release has no such replica.
 */
export function specOfProcess(spec: ServiceSpec, replica?: string): ServiceSpec {
  if (isSlot(replica)) return specOfProcess(spec);
  if (replica === undefined && spec.processes === undefined && spec.web === undefined) return spec;
  const [process = webProcess, number = '1'] = replica?.split('.') ?? [];
  const layOver = ({ env = {}, expand }: Partial<ProcessSpec> = {}): Pick<ServiceSpec, 'env' | 'expand'> => ({
    env: { ...spec.env, ...env, CLAUDECLUSTER_PROCESS: process, CLAUDECLUSTER_REPLICA: number },
    expand: {
      ...Object.fromEntries(Object.entries(spec.expand ?? {}).filter(([name]) => !Object.hasOwn(env, name))),
      ...expand,
    },
  });
  if (replica === undefined) return { ...spec, ...layOver(spec.web) };
  const own = Object.entries(spec.processes ?? {}).find(([name]) => name === process)?.[1];
  if (own === undefined) throw new Error(`the release has no process ${process}`);
  const { socket: _socket, domain: _domain, overlap: _overlap, publishedPorts: _published, ...shared } = spec;
  const { run, health, limits, stopMs, stopSignal = 'SIGTERM' } = own;
  return { ...shared, ...layOver(own), run, health, limits, stopMs, stopSignal, port: null };
}

/** The longest time that an instance may take to stop, in ms. The other processes stop together, after `web`. */
export const instanceStopMs = ({ stopMs, processes = {} }: ServiceSpec): number =>
  stopMs + Math.max(0, ...Object.values(processes).map((one) => one.stopMs));

/** When the children of a main process that still stops get SIGTERM, in ms. Until then they may finish their tasks. */
export const childrenStopMs = (stopMs: number): number => Math.ceil(Math.max(stopMs / 2, stopMs - 15_000));
