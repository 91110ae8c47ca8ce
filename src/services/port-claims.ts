/** Assigns TCP ports that stay the same. A claim is a link that is named after the port and points to its owner. */
import { readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { errno, makeDir, namesIn, orElse } from '../base/files.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { listeningSockets } from './sockets.ts';

/** Below the ports of the nodes and the ephemeral range, and above 10080, which browsers block. */
const firstPort = 11_000;
const portCount = 9_000;
export const assignedPorts = `${firstPort}-${firstPort + portCount - 1}`;

/** Returns null if the owner has no claim in `dir`. Never throws. */
export function claimedPort(dir: string, owner: string): number | null {
  const isOwn = (port: string): boolean => orElse(() => readlinkSync(join(dir, port)), '') === owner;
  // Two programs may have claimed a port for the same owner at once.
  const [port] = namesIn(dir).filter(isOwn).sort();
  return port === undefined ? null : Number(port);
}

/**
 * Returns the owner's port, and claims one at first use. `net` is a directory like /proc/net. Throws errno errors or
 * ClusterError 'unavailable'.
 */
export function claimPort(
  dir: string,
  owner: string,
  clock: Pick<Clock, 'randomId'>,
  net?: string,
  mayUse: (port: number) => boolean = () => true,
): number {
  const claimed = claimedPort(dir, owner);
  if (claimed !== null) return claimed;
  makeDir(dir);
  const used = new Set(listeningSockets(net).map((one) => one.port));
  const offset = Number.parseInt(clock.randomId(4), 16);
  for (let step = 0; step < portCount; step += 1) {
    const port = firstPort + ((offset + step) % portCount);
    if (used.has(port) || !mayUse(port)) continue;
    try {
      symlinkSync(owner, join(dir, String(port)));
      return claimedPort(dir, owner) ?? port;
    } catch (error) {
      if (errno(error) !== 'EEXIST') throw error;
    }
  }
  throw new ClusterError('unavailable', `no port is free for ${owner}`, { next: `remove unused links from ${dir}` });
}

/** Gives the owner this port instead of its own. Returns false unless it is a free one of the range. Throws errno errors. */
export function takePort(dir: string, owner: string, port: number): boolean {
  const own = claimedPort(dir, owner);
  if (own === port) return true;
  if (!Number.isInteger(port) || port < firstPort || port >= firstPort + portCount) return false;
  makeDir(dir);
  if (readdirSync(dir).includes(String(port))) return false;
  // A crash between the two must not leave both claims.
  if (own !== null) releasePort(dir, own);
  symlinkSync(owner, join(dir, String(port)));
  return true;
}

/** Throws errno errors. */
export const releasePort = (dir: string, port: number): void => rmSync(join(dir, String(port)), { force: true });
