/** Looks into the network of a running image from outside. It needs only /proc, and no right to the process. */
import { statSync } from 'node:fs';
import { namesIn, orElse, readOrEmpty } from '../base/files.ts';
import { type ListeningSocket, listeningSockets } from './sockets.ts';

/** Each network has its own inodes in /proc. */
const networkOf = (pid: number | 'self'): number | null => orElse(() => statSync(`/proc/${pid}/net/tcp`).ino, null);

/** A process that is starting is still in the host's network. */
const hasOwnNetwork = (pid: number): boolean => ![null, networkOf('self')].includes(networkOf(pid));

/** The keeper's bridge listens on the image's IPv6 address, which /proc prints in reversed words. */
const ofBridge = '5E1BCCFD';

/** The sockets that listen in the process's own network, apart from those on the databases' ports. Never throws. */
export function listenersBeside(pid: number, databasePorts: (number | undefined)[]): ListeningSocket[] {
  const sockets = hasOwnNetwork(pid) ? orElse(() => listeningSockets(`/proc/${pid}/net`), []) : [];
  return sockets.filter(({ address, port }) => !databasePorts.includes(port) && !address.startsWith(ofBridge));
}

/** Returns a function that finds a process in the own network of a unit, or null. It searches only after a change. */
export const createNetworkFinder = (): ((unit: string) => number | null) => createProcessFinder(hasOwnNetwork);

/** The function returns a process of the unit that `counts`, or null. */
export function createProcessFinder(counts: (pid: number) => boolean = () => true): (unit: string) => number | null {
  const found = new Map<string, number>();
  return (unit) => {
    const isInside = (pid: number): boolean =>
      (readOrEmpty(`/proc/${pid}/cgroup`) ?? '').includes(`/${unit}\n`) && counts(pid);
    const known = found.get(unit);
    if (known !== undefined && isInside(known)) return known;
    // The lowest id is usually that of the main process, which lasts.
    const pid = namesIn('/proc')
      .map(Number)
      .filter(Number.isInteger)
      .sort((a, b) => a - b)
      .find(isInside);
    if (pid === undefined) found.delete(unit);
    else found.set(unit, pid);
    return pid ?? null;
  };
}
