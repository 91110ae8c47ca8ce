/** The files of services on a node without systemd. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { checkServiceName, isServiceName } from '../../base/service-names.ts';
import { ownPaths, type ProxyPaths } from '../../guard/proxy/files.ts';

export function supervisorPaths(nodeBase: string) {
  const { run, log } = nodePaths(nodeBase);
  const services = join(nodeBase, 'services');
  return {
    services,
    lock: join(run, 'services.lock'),
    socket: join(run, 'services.sock'),
    log: join(log, 'services.log'),
    asked: join(run, 'asked.json'),
    keyFile: join(nodeBase, 'service-key', 'host.key'),
    /** It identifies HAProxy's processes. */
    proxyMark: join(run, 'proxy'),
  };
}

export function proxyPaths(nodeBase: string): ProxyPaths {
  const { services, keyFile, proxyMark: dir } = supervisorPaths(nodeBase);
  return { ...ownPaths(dir), records: `${dir}-records`, services, keyFile };
}

export interface ServicePaths {
  base: string;
  log: string;
  /** The daemon's latest check. */
  note: string;
  /** The identity of the main process. */
  main: string;
  /** The inode of the socket that the supervisor holds for the service. */
  socket: string;
  /** These two are outside the base directory, so they outlive the service. */
  state: string;
  envFile: string;
  nodeConfig: string;
}

/** Throws ClusterError 'usage' for an invalid name. */
export function servicePaths(nodeBase: string, name: string): ServicePaths {
  const base = join(nodeBase, 'services', checkServiceName(name));
  const { run, log } = nodePaths(base);
  const state = join(nodeBase, 'service-state', name);
  return {
    base,
    log,
    note: join(run, 'check.json'),
    main: join(run, 'main.json'),
    socket: join(run, 'socket-inode'),
    state,
    envFile: `${base}.env`,
    nodeConfig: join(nodeBase, 'config.yaml'),
  };
}

export const serviceNames = (nodeBase: string): string[] =>
  namesIn(supervisorPaths(nodeBase).services).filter(isServiceName);

/** An unreadable directory has no entries. */
export function namesIn(dir: string): string[] {
  return orElse(() => readdirSync(dir), []);
}
