/** The TCP ports of instances that share one machine. */
import { existsSync, readlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isSameProcess, statFields } from '../../base/boot.ts';
import { namesIn, orElse, readOrEmpty } from '../../base/files.ts';
import type { Holder } from '../../guard/service/slots/holdings.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ProxySettings } from '../../ports/proxy.ts';
import { claimedPort, claimPort } from '../../services/port-claims.ts';
import { type Family, membersOf, scanProcesses } from '../../services/process-tracking.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import { isReachedByProxy, listeningSockets } from '../../services/sockets.ts';
import { recordedFamily, type ServicePaths } from './layout.ts';
import { reservePort } from './port-reservations.ts';

/**
 * Returns the port of an instance, of one of its slots (NAME/SLOT) or of the node itself, and claims one at first use.
 * The nodes of a local cluster share their claims, so a stopped instance keeps its port. Throws errno errors or
 * ClusterError 'unavailable'.
 */
export function assignPort(nodeBase: string, name: string, clock: Clock): number {
  const [dir, owner] = claimOf(nodeBase, name);
  return claimPort(dir, owner, clock, undefined, (port) => reservePort(dirname(dir), port));
}

const isInLocalCluster = (nodeBase: string): boolean => existsSync(join(dirname(nodeBase), 'dev.json'));

/** The claims of a local cluster, or of a node outside one. */
export const claimsIn = (dir: string): string => join(dir, 'service-ports');

export function claimOf(nodeBase: string, name: string): [dir: string, owner: string] {
  return [claimsIn(isInLocalCluster(nodeBase) ? dirname(nodeBase) : nodeBase), `${basename(nodeBase)}:${name}`];
}

/** No service has these names. */
export const nodeClaims = { readiness: '.readiness', http: '.http', https: '.https', peer: '.peer' };

function addressOf(nodeBase: string, name: string): string | null {
  const port = claimedPort(...claimOf(nodeBase, name));
  return port === null ? null : `127.0.0.1:${port}`;
}

/** The address that `dev up` has assigned, or null. */
export const readinessAddress = (nodeBase: string): string | null => addressOf(nodeBase, nodeClaims.readiness);

/** The addresses that `dev up` has assigned, or null. */
export function proxyAddresses(nodeBase: string): ProxySettings | null {
  const [http, https, peer] = [nodeClaims.http, nodeClaims.https, nodeClaims.peer].map((one) =>
    addressOf(nodeBase, one),
  );
  return http && https && peer ? { http, https, peer, trusted: [] } : null;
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
    const open = openFilesOf(members);
    return before.filter((one) => one.inode === heldInode || open.has(`socket:[${one.inode}]`));
  };
  // The main process usually has the port, which saves a scan of all processes.
  const ofMain = socketsOf(family.main !== null && isSameProcess(family.main) ? [family.main] : []);
  const onPort = before.filter((one) => one.port === port);
  const isClear = onPort.length > 0 && onPort.every((one) => ofMain.includes(one));
  const own = isClear ? ofMain : socketsOf(membersOf(family, scanProcesses()));
  const ownPorts = [...new Set(own.map((one) => one.port))];
  const foreign = onPort.filter((one) => !own.includes(one));
  // The socket of a service that is exiting, or has exited during the scan, is not that of another program.
  if (foreign.some(({ inode }) => !isExiting(family) && listeningSockets().some((one) => one.inode === inode)))
    return { owner: 'other', ownPorts };
  return { owner: ownPorts.includes(port) ? 'service' : 'nobody', ownPorts };
}

/** Whether another program would get the proxy's connections. */
export const isTakenFromProxy = (paths: ServicePaths, port: number, replica?: string): boolean =>
  listeningSockets().some((one) => one.port === port && isReachedByProxy(one)) &&
  findListener(paths, port, replica).owner === 'other';

/** PF_EXITING in the flags of /proc/PID/stat. */
const exitingFlag = 4;

/** /proc shows no files of a process whose first thread has exited, but its sockets stay open until the last one has. */
function isExiting({ main }: Family): boolean {
  return namesIn('/proc').some((pid) => {
    const { 0: state, 3: session, 6: flags, 17: threads } = statFields(Number(pid)) ?? [];
    const isOver = state === 'Z' && Number(threads) <= 1;
    return Number(session) === main?.pid && (Number(flags) & exitingFlag) !== 0 && !isOver;
  });
}

/** Of `web` in place, or of a slot. */
export function holderOf(paths: ServicePaths, slot?: string): Holder {
  const members = membersOf(recordedFamily(paths, slot), scanProcesses());
  const open = openFilesOf(members);
  return {
    ownsSocket: ({ inode }) => open.has(`socket:[${inode}]`),
    ownsProcess: (pid) => members.some((one) => one.pid === pid),
  };
}

function openFilesOf(members: { pid: number }[]): Set<string> {
  const links = members.flatMap(({ pid }) => namesIn(`/proc/${pid}/fd`).map((fd) => `/proc/${pid}/fd/${fd}`));
  return new Set(links.map((link) => orElse(() => readlinkSync(link), '')));
}
