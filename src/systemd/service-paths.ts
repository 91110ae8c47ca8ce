/** The files and units of services on an installed host. The package's units and scripts name them too. */
import { dirname, join } from 'node:path';
import { checkServiceName } from '../base/service-names.ts';
import type { Slot } from '../ports/services.ts';
import type { HostPaths } from './host-paths.ts';

export interface ServicePaths {
  name: string;
  /** Root's base directory. Only the daemon's group and the service itself can reach it. */
  base: string;
  /** The base directory that the daemon fetches releases into. */
  inbox: string;
  requests: string;
  /** The daemon's latest health check. Its leading dot keeps it out of the queue. */
  note: string;
  envFile: string;
  /** The starts and exits of this boot (events.ts). The service can read them. */
  events: string;
  /** The guard's files of this boot. They quote the log, so they are private. */
  runDir: string;
  /** Exists while systemd watches `requests`. */
  openMark: string;
  checkSocket: string;
  dropIns: string;
  portDropIns: string;
  checkDropIns: string;
  jobDropIns: string;
  nodeConfig: string;
  /** The state directory. Only root and the service can enter it. */
  state: string;
  /** The last lines of the latest job. The service's user writes it. */
  jobOutput: string;
  /** The directory of the decrypted secrets. Only root can reach it, and a reboot deletes it. */
  secrets: string;
  /** The values that the log reader hides. Only root and that reader can reach it. */
  masks: string;
}

export const serviceUnit = (name: string): string => `claudecluster-service@${name}.service`;
/** Root writes this unit (derived-unit.ts). */
export const replicaUnit = (name: string, replica: string): string =>
  `claudecluster-process-${replica}@${name}.service`;
/** Root writes the units that check a slot, too. */
export const checkUnit = (name: string, slot?: Slot, type = 'service'): string =>
  `claudecluster-check${slot === undefined ? '' : `-${slot}`}@${name}.${type}`;
export const startUnit = (name: string, replica?: string): string =>
  `claudecluster-start@${name}${replica === undefined ? '' : `:${replica}`}.service`;
export const queueUnit = (name: string): string => `claudecluster-queue@${name}.path`;
export const watchUnit = (name: string): string => `claudecluster-watch@${name}.path`;
export const portUnit = (name: string): string => `claudecluster-port@${name}.socket`;
export const placeholderUnit = (name: string): string => `claudecluster-port@${name}.service`;
export const jobUnit = (name: string): string => `claudecluster-job@${name}.service`;
export const runJobUnit = (name: string): string => `claudecluster-run-job@${name}.service`;
export const servicesSlice = 'system-claudecluster\\x2dservice.slice';
export const sweepUnit = 'claudecluster-sweep.service';
export const databaseRestartUnit = 'claudecluster-database-restart.service';
export const readyUnit = 'claudecluster-ready.service';
export const firewallUnit = 'claudecluster-firewall.service';
/** At a shutdown, the units that are ordered after it stop first. */
export const workersTarget = 'claudecluster-workers.target';
export const proxyUnits = {
  socket: 'claudecluster-proxy.socket',
  service: 'claudecluster-proxy.service',
  assets: 'claudecluster-assets.service',
  setup: 'claudecluster-proxy-setup.service',
  retry: 'claudecluster-proxy-setup.timer',
};

/** The directory of events of `web`, or of a replica. */
export const eventsOf = ({ events }: ServicePaths, replica = ''): string => join(events, replica);
export const checkSocketOf = ({ checkSocket }: ServicePaths, slot?: Slot): string =>
  slot === undefined ? checkSocket : checkSocket.replace(/sock$/, `${slot}.sock`);
export const querySocketOf = ({ checkSocket }: ServicePaths): string => checkSocket.replace(/sock$/, 'queries.sock');
/** Where a one-off command or a build waits for the daemon. */
export const streamSocket = ({ checkSocket }: ServicePaths, id: string): string =>
  join(dirname(dirname(checkSocket)), 'runs', `${id}.sock`);
/** Where a build sees the cache of its service. */
export const buildCachePath = '/var/cache/claudecluster';
const claimsName = '.ports';

/** The assigned ports of all services (../services/port-claims.ts). */
export const portClaims = ({ base }: HostPaths): string => join(servicesOf(base), claimsName);
export const portClaimsBeside = ({ base }: ServicePaths): string => join(base, '..', claimsName);
export const hostKeyFile = ({ base }: HostPaths): string => join(base, 'secrets', 'host.key');
export const servicesOf = (dir: string): string => join(dir, 'services');
export const proxyStateFile = ({ run }: HostPaths): string => join(servicesOf(run), 'proxy.json');
export const logsSocket = ({ run }: HostPaths): string => join(run, 'logs.sock');
export const logSignsSocket = ({ run }: HostPaths): string => join(run, 'log-signs.sock');

/** Throws ClusterError 'usage' for an invalid name. */
export function servicePaths(host: HostPaths, name: string): ServicePaths {
  const requests = join(host.own, 'service-requests', checkServiceName(name));
  return {
    name,
    base: join(servicesOf(host.base), name),
    inbox: join(servicesOf(host.own), name),
    requests,
    note: join(requests, '.check.json'),
    envFile: join(servicesOf(dirname(host.nodeConfig)), `${name}.env`),
    events: join(`${host.run}-services`, name),
    runDir: join(servicesOf(host.run), `${name}.state`),
    openMark: join(servicesOf(host.run), `${name}.open`),
    checkSocket: join(host.run, 'checks', `${name}.sock`),
    dropIns: join(dirname(host.dropIns), `${serviceUnit(name)}.d`),
    portDropIns: join(dirname(host.dropIns), `${portUnit(name)}.d`),
    checkDropIns: join(dirname(host.dropIns), `${checkUnit(name)}.d`),
    jobDropIns: join(dirname(host.dropIns), `${jobUnit(name)}.d`),
    nodeConfig: host.nodeConfig,
    state: join(dirname(host.base), 'private', 'claudecluster-services', name),
    jobOutput: join(`${host.base}-services`, name, '.claudecluster-job.json'),
    secrets: join(servicesOf(`${host.run}-secrets`), name),
    masks: join(`${host.run}-secrets`, 'masks', name),
  };
}

/** The RuntimeDirectory of a database's unit. The service's user owns it. */
export const databaseRuntimeOf = ({ run }: HostPaths, kind: string, name: string): string => `${run}-${kind}/${name}`;

export const runUnit = ({ name }: ServicePaths, id: string, type = 'service'): string =>
  `claudecluster-run-${id}@${name}.${type}`;

export const runEvent = ({ events }: ServicePaths, id: string, event: 'ended' | 'stopped'): string =>
  join(events, `run-${id}.${event}`);

export const buildUnit = ({ name }: ServicePaths, id: string, type = 'service'): string =>
  `claudecluster-build-${id}@${name}.${type}`;

export const buildEvent = ({ events }: ServicePaths, id: string, event: 'limits' | 'ended'): string =>
  join(events, `build-${id}.${event}`);

export const installedAskedFile = ({ run }: Pick<HostPaths, 'run'>): string => join(`${run}-ready`, 'asked.json');
