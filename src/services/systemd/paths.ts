/** The files and units of services on an installed host. The package's units and scripts name them too. */
import { dirname, join } from 'node:path';
import { checkServiceName } from '../../base/service-names.ts';
import type { HostPaths } from '../../host/managers/systemd/host-paths.ts';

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
}

export const serviceUnit = (name: string): string => `claudecluster-service@${name}.service`;
export const checkUnit = (name: string): string => `claudecluster-check@${name}.service`;
export const startUnit = (name: string): string => `claudecluster-start@${name}.service`;
export const queueUnit = (name: string): string => `claudecluster-queue@${name}.path`;
export const watchUnit = (name: string): string => `claudecluster-watch@${name}.path`;

export const servicesOf = (dir: string): string => join(dir, 'services');
export const logsSocket = ({ run }: HostPaths): string => join(run, 'logs.sock');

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
  };
}
