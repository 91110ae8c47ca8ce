/** Reads the kernel's lists of listening sockets. */
import { closeSync, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { errno, readOrEmpty } from '../base/files.ts';

export interface ListeningSocket {
  /** In the kernel's hexadecimal form. */
  address: string;
  port: number;
  /** The user that created it. */
  uid: number;
  inode: string;
}

/** `net` is a directory like /proc/net. Throws errno errors. */
export function listeningSockets(net = '/proc/net'): ListeningSocket[] {
  return ['tcp', 'tcp6'].flatMap((table) => listeningRows(join(net, table))).map(parseRow);
}

/** The UDP sockets that have no peer. */
export function boundUdpSockets(net = '/proc/net'): ListeningSocket[] {
  const lines = ['udp', 'udp6'].flatMap((table) => (readOrEmpty(join(net, table)) ?? '').split('\n'));
  return lines.map((line) => line.trim().split(/\s+/)).flatMap((row) => (row[3] === '07' ? parseRow(row) : []));
}

function parseRow({ 1: local = '', 7: uid, 9: inode = '' }: string[]): ListeningSocket {
  const [address = '', hexPort = ''] = local.split(':');
  return { address, port: Number.parseInt(hexPort, 16), uid: Number(uid), inode };
}

/** As /proc/net prints them on a little-endian host. */
const loopback = /^((0{16}FFFF0000)?\w{6}7F|0{24}01000000)$/;

export const isOnLoopback = ({ address }: ListeningSocket): boolean => loopback.test(address);

/** Whether a connection to 127.0.0.1 reaches it. /proc/net does not show that a socket on :: takes only IPv6. */
export const isReachedByProxy = ({ address }: ListeningSocket): boolean =>
  /^(0+|(0{16}FFFF0000)?(0100007F|0{8}))$/.test(address);

export const takenPortError = (port: number | null | undefined): Error =>
  new Error(`not started: another program listens on port ${port}. Stop it; \`ss -ltnp\` names it`);

/** Whether other machines can connect to the port. Returns null if nothing listens on it. Throws errno errors. */
export function reachOf(port: number, net?: string): 'outside' | 'loopback' | null {
  const sockets = listeningSockets(net).filter((one) => one.port === port);
  if (sockets.length === 0) return null;
  return sockets.every(isOnLoopback) ? 'loopback' : 'outside';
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
