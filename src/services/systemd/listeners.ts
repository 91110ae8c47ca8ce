/** Finds who listens on a TCP port. Each service has its own user, and the kernel lists the user of every socket. */
import { closeSync, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { errno } from '../../base/files.ts';
import type { ServiceHost } from '../service-host.ts';

/** The wildcard and loopback addresses, as /proc/net prints them on a little-endian host. */
const reachedByChecks = /^(0+|(0{16}FFFF0000)?(\w{6}7F|0{8})|0{24}01000000)$/;

/** `uid` is the service's user, or null if it does not run. `net` is a directory like /proc/net. */
export function findListener(
  net: string,
  uid: number | null,
  port: number,
): Awaited<ReturnType<ServiceHost['listener']>> {
  const sockets = ['tcp', 'tcp6']
    .flatMap((table) => listeningRows(join(net, table)))
    .map((row) => {
      const [address = '', hexPort = ''] = row[1]?.split(':') ?? [];
      return { address, port: Number.parseInt(hexPort, 16), own: Number(row[7]) === uid };
    });
  const ownPorts = [...new Set(sockets.filter((one) => one.own).map((one) => one.port))].sort((a, b) => a - b);
  const others = sockets.filter((one) => one.port === port && !one.own);
  if (ownPorts.includes(port) && !others.some((one) => reachedByChecks.test(one.address)))
    return { owner: 'service', ownPorts };
  return { owner: others.length > 0 ? 'other' : 'nobody', ownPorts };
}

/** The kernel lists listeners first, so the connections of a busy host are never read. */
function listeningRows(table: string): string[][] {
  let fd: number;
  try {
    fd = openSync(table, 'r');
  } catch (error) {
    if (errno(error) === 'ENOENT') return []; // A host without IPv6.
    throw error;
  }
  const rows: string[][] = [];
  const buffer = Buffer.alloc(4096);
  try {
    for (let rest = '', length = readSync(fd, buffer); length > 0; length = readSync(fd, buffer)) {
      const lines = (rest + buffer.toString('latin1', 0, length)).split('\n');
      rest = lines.pop() ?? '';
      for (const row of lines.map((line) => line.trim().split(/\s+/))) {
        if (row[3] === '0A') rows.push(row);
        else if (row[0] !== 'sl') return rows;
      }
    }
    return rows;
  } finally {
    closeSync(fd);
  }
}
