import { join } from 'node:path';
import { asIdentity, readBootId } from '../../base/boot.ts';
import { namesIn } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { checkServiceName, isServiceName } from '../../base/service-names.ts';
import { readFields } from '../../base/strict-fields.ts';
import { ownPaths, type ProxyPaths } from '../../guard/proxy/files.ts';
import type { DiskLayout } from '../../services/disks/layout.ts';
import type { Family } from '../../services/process-tracking.ts';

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
    /** The supervisor holds it from before HAProxy starts until it has ended. */
    proxyLock: join(run, 'proxy.lock'),
    /** HAProxy's master process, while it runs. */
    proxyMain: join(run, 'proxy-main.json'),
    assetsMark: join(run, 'assets'),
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
  /** The temporary directories of an image's processes. */
  scratch: string;
  /** The views of its overlays. */
  views: string;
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
    scratch: join(run, 'scratch'),
    views: join(run, 'views'),
    state,
    envFile: `${base}.env`,
    nodeConfig: join(nodeBase, 'config.yaml'),
  };
}

export const serviceNames = (nodeBase: string): string[] =>
  namesIn(supervisorPaths(nodeBase).services).filter(isServiceName);

/** The mark of `web` or of a replica, and the file with the identity of its main process. */
export const familyFiles = ({ base, main }: ServicePaths, replica?: string): { mark: string; main: string } =>
  replica === undefined ? { mark: base, main } : { mark: `${base}/replica/${replica}`, main: `${main}.${replica}` };

/** The family of `web` or of a replica that another process started. */
export function recordedFamily(paths: ServicePaths, replica?: string): Family {
  const files = familyFiles(paths, replica);
  const main = asIdentity(readFields(files.main));
  return { mark: files.mark, main: main?.bootId === readBootId() ? main : null, known: [] };
}

export const supervisedLayout = (base: string): DiskLayout => ({
  base,
  own: base,
  states: join(base, 'service-state'),
  replaced: join(base, 'service-snapshots'),
  builds: 'build',
  journal: nodePaths(base).log,
  mountTable: '/proc/self/mountinfo',
});
