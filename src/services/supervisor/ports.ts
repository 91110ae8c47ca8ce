/** The TCP ports of instances that share one machine. */
import { existsSync, readlinkSync, symlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isSameProcess } from '../../base/boot.ts';
import { errno, makeDir, orElse, readOrEmpty } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServiceHost } from '../service-host.ts';
import { listeningSockets } from '../sockets.ts';
import { namesIn, type ServicePaths } from './layout.ts';
import { membersOf, recordedFamily, scanProcesses } from './processes.ts';

/** Below the ports of the nodes and the ephemeral range, and above 10080, which browsers block. */
const firstPort = 11_000;
const portCount = 9_000;

/**
 * Returns the instance's port, and claims one at first use. A claim is a link named after the port. The nodes of a local
 * cluster share the directory, so a stopped instance keeps its port. Throws errno errors or ClusterError 'unavailable'.
 */
export function assignPort(nodeBase: string, name: string, clock: Clock): number {
  const { dir, owner, claimed } = findClaim(nodeBase, name);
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

function findClaim(nodeBase: string, name: string): { dir: string; owner: string; claimed: string | undefined } {
  const shared = existsSync(join(dirname(nodeBase), 'dev.json'));
  const dir = join(shared ? dirname(nodeBase) : nodeBase, 'service-ports');
  const owner = `${basename(nodeBase)}:${name}`;
  return { dir, owner, claimed: namesIn(dir).find((port) => targetOf(join(dir, port)) === owner) };
}

/** No service has this name. */
export const readinessClaim = '.readiness';

/** The address that `dev up` has assigned, or null. It is not in config.yaml, where 0.1.0 would refuse it. */
export function readinessAddress(nodeBase: string): string | null {
  const { claimed } = findClaim(nodeBase, readinessClaim);
  return claimed === undefined ? null : `127.0.0.1:${claimed}`;
}

/** Finds out whether `web` or the replica owns every socket that listens on the port. */
export function findListener(
  paths: ServicePaths,
  port: number,
  replica?: string,
): Awaited<ReturnType<ServiceHost['listener']>> {
  const before = listeningSockets();
  const heldInode = readOrEmpty(paths.socket);
  const family = recordedFamily(paths, replica);
  const socketsOf = (members: { pid: number }[]) => {
    const open = new Set(
      members.flatMap(({ pid }) => namesIn(`/proc/${pid}/fd`).map((fd) => targetOf(`/proc/${pid}/fd/${fd}`))),
    );
    return before.filter((one) => one.inode === heldInode || open.has(`socket:[${one.inode}]`));
  };
  // The main process usually has the port, which saves a scan of all processes.
  const ofMain = socketsOf(family.main !== null && isSameProcess(family.main) ? [family.main] : []);
  const onPort = before.filter((one) => one.port === port);
  const isClear = onPort.length > 0 && onPort.every((one) => ofMain.includes(one));
  const own = isClear ? ofMain : socketsOf(membersOf(family, scanProcesses()));
  const ownPorts = [...new Set(own.map((one) => one.port))];
  const foreign = onPort.filter((one) => !own.includes(one));
  // The socket of a service that exited during the scan is not that of another program.
  if (foreign.some(({ inode }) => listeningSockets().some((one) => one.inode === inode)))
    return { owner: 'other', ownPorts };
  return { owner: ownPorts.includes(port) ? 'service' : 'nobody', ownPorts };
}

function targetOf(link: string): string {
  return orElse(() => readlinkSync(link), '');
}
