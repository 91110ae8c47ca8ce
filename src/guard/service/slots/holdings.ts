/**
 * Finds the ports and the exclusive locks of a process, which a second one cannot get beside it. Root's programs may not
 * read the descriptors of a service, so this uses the kernel's public tables.
 */

import { existsSync, lstatSync, opendirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { quietly, readOrEmpty } from '../../../base/files.ts';
import type { Clock } from '../../../ports/clock.ts';
import { withoutImageRoot } from '../../../ports/images.ts';
import { dataRoot } from '../../../services/data.ts';
import { boundUdpSockets, type ListeningSocket, listeningSockets } from '../../../services/sockets.ts';
import type { Holdings } from '../ports.ts';

export interface Holder {
  ownsSocket(socket: ListeningSocket): boolean;
  ownsProcess(pid: number): boolean;
}

const listedMax = 64;
/** The search for locked files ends after this long, because `data` may have millions of files, ms. */
const searchMs = 3_000;

/** `net` is a directory like /proc/net. Throws errno errors. */
export function readHoldings({ ownsSocket, ownsProcess }: Holder, net?: string): Holdings {
  const ports = [...listeningSockets(net), ...boundUdpSockets(net)].filter(ownsSocket).map(({ port }) => port);
  const rows = (readOrEmpty('/proc/locks') ?? '').matchAll(
    /^\d+: (?:POSIX|FLOCK|OFDLCK) +\w+ +WRITE +(-?\d+) \w+:\w+:(\d+) /gm,
  );
  // A lock that belongs to an open file has no pid, or that of a process that has ended. Its place decides then.
  const locks = [...rows].flatMap(([, pid, inode = '']) =>
    ownsProcess(Number(pid)) || !existsSync(`/proc/${pid}`) ? inode : [],
  );
  return { ports: [...new Set(ports)].slice(0, listedMax), locks: [...new Set(locks)].slice(0, listedMax) };
}

/**
 * Returns the paths of these inodes as the application knows them. It searches level by level, because lock files lie
 * near the top, and follows no link. Never throws.
 * @param dirs the service's state directory, and a release's writable copy
 */
export function findLockedFiles(
  inodes: string[],
  dirs: { state: string; copy?: string | undefined },
  clock: Clock,
): string[] {
  const { state, copy } = dirs;
  const untilMs = clock.nowMs() + searchMs;
  const wanted = new Set(inodes);
  const goesOn = (): boolean => wanted.size > 0 && clock.nowMs() < untilMs;
  const found: string[] = [];
  const queue = copy === undefined ? [state] : [state, copy];
  const search = (path: string): void => {
    using dir = opendirSync(path);
    for (let entry = dir.readSync(); entry !== null && goesOn(); entry = dir.readSync()) {
      const file = join(path, entry.name);
      if (entry.isDirectory()) queue.push(file);
      if (wanted.delete(String(lstatSync(file, { bigint: true, throwIfNoEntry: false })?.ino))) found.push(file);
    }
  };
  for (const path of queue) if (goesOn()) quietly(() => search(path));
  return found.map((file) => {
    const top = [dataRoot(state), copy].find((dir) => file.startsWith(`${dir}/`));
    const name =
      top === undefined ? join('$STATE_DIRECTORY', relative(state, file)) : withoutImageRoot(relative(top, file));
    return name.replace(/\p{C}/gu, '?');
  });
}
