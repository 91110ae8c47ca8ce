/** The TCP ports of instances that share one machine. */
import { existsSync, readlinkSync, symlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errno, makeDir } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { readOrEmpty } from '../../trial/guard.ts';
import type { ServiceHost } from '../service-host.ts';
import { namesIn } from './layout.ts';
import { type Family, membersOf, scanProcesses } from './processes.ts';

/** Below the ports of the nodes and the ephemeral range, and above 10080, which browsers block. */
const firstPort = 11_000;
const portCount = 9_000;

/**
 * Returns the instance's port, and claims one at first use. A claim is a link named after the port. The nodes of a local
 * cluster share the directory, so a stopped instance keeps its port. Throws errno errors or ClusterError 'unavailable'.
 */
export function assignPort(nodeBase: string, name: string, clock: Clock): number {
  const shared = existsSync(join(dirname(nodeBase), 'dev.json'));
  const dir = join(shared ? dirname(nodeBase) : nodeBase, 'service-ports');
  const owner = `${basename(nodeBase)}:${name}`;
  const claimed = namesIn(dir).find((port) => targetOf(join(dir, port)) === owner);
  if (claimed !== undefined) return Number(claimed);
  makeDir(dir);
  const used = new Set(listeningSockets().map((one) => one.port));
  const offset = Number.parseInt(clock.randomId(4), 16);
  for (let step = 0; step < portCount; step += 1) {
    const port = firstPort + ((offset + step) % portCount);
    if (used.has(port)) continue;
    try {
      symlinkSync(owner, join(dir, String(port)));
      return port;
    } catch (error) {
      if (errno(error) !== 'EEXIST') throw error;
    }
  }
  throw new ClusterError('unavailable', `no port is free for ${name}`, { next: `remove unused links from ${dir}` });
}

/** Finds out whether the family owns every socket that listens on the port. */
export function findListener(family: Family, port: number): Awaited<ReturnType<ServiceHost['listener']>> {
  const before = listeningSockets();
  const descriptors = membersOf(family, scanProcesses()).flatMap(({ pid }) =>
    namesIn(`/proc/${pid}/fd`).map((fd) => `/proc/${pid}/fd/${fd}`),
  );
  const open = new Set(descriptors.map(targetOf));
  const own = before.filter((one) => open.has(`socket:[${one.inode}]`));
  const ownPorts = [...new Set(own.map((one) => one.port))];
  const foreign = before.filter((one) => one.port === port && !own.includes(one));
  // The socket of a service that exited during the scan is not that of another program.
  if (foreign.some(({ inode }) => listeningSockets().some((one) => one.inode === inode)))
    return { owner: 'other', ownPorts };
  return { owner: ownPorts.includes(port) ? 'service' : 'nobody', ownPorts };
}

function listeningSockets(): { port: number; inode: string }[] {
  const lines = ['tcp', 'tcp6'].flatMap((table) => (readOrEmpty(`/proc/net/${table}`) ?? '').split('\n'));
  return lines.flatMap((line) => {
    const { 1: local = '', 3: state, 9: inode = '' } = line.trim().split(/\s+/);
    return state === '0A' ? [{ port: Number.parseInt(local.slice(-4), 16), inode }] : [];
  });
}

function targetOf(link: string): string {
  try {
    return readlinkSync(link);
  } catch {
    return '';
  }
}
