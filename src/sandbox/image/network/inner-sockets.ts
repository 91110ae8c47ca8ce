/**
 * Sockets of the image's network, for a program that stays in the host's. A socket belongs to the namespace in which it
 * was created, so a child joins that namespace, and passes its sockets over Node.js's channel for handles.
 */

import { spawn } from 'node:child_process';
import { isIPv6 } from 'node:net';
import { enteringProgram } from '../program.ts';
import { addressBytes, familyNumberOf } from './addresses.ts';

/** What `listen`, `bind` and the constructor of a Socket accept in the place of a new socket. */
export type Handle = { fd: number; close(): void };

export interface InnerSockets {
  /** Of the child. It outlasts the main process, whose children may still need connections. */
  pid: number;
  /** The end of this process has the same effect. */
  close(): void;
  /** An unconnected TCP socket for this address. Rejects with the system's reason. */
  create(address: string): Promise<Handle>;
  /** Rejects with the system's reason. */
  bind(protocol: 'tcp' | 'udp', address: string, port: number): Promise<Handle>;
  /** Resolves when the main process has ended. Rejects if the child has failed before. */
  ended: Promise<void>;
}

/** SOCK_NONBLOCK. Node.js does not set it on a socket that it receives, so one full connection would stall all others. */
const nonBlocking = 0x800;
const types = { tcp: 1 | nonBlocking, udp: 2 | nonBlocking };

/** struct sockaddr_in or sockaddr_in6, on a little-endian host. */
function encodeAddress(address: string, port: number): string {
  const bytes = Buffer.alloc(isIPv6(address) ? 28 : 16);
  bytes.writeUInt16LE(familyNumberOf(address));
  bytes.writeUInt16BE(port, 2);
  bytes.set(addressBytes(address), isIPv6(address) ? 8 : 4);
  return bytes.toString('hex');
}

/** `pid` is the image's main process. */
export function openInnerSockets(pid: number): InnerSockets {
  const [file = '', ...args] = [...enteringProgram(), 'shield', 'join', String(pid), 'sockets', String(pid)];
  const child = spawn(file, args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'], env: {} });
  const waiting = new Map<number, { resolve(handle: Handle): void; reject(error: Error): void }>();
  let lastId = 0;
  const rejectUpTo = (id: number, reason: string): void => {
    for (const [one, { reject }] of waiting) {
      if (one > id) break;
      waiting.delete(one);
      reject(new Error(reason));
    }
  };
  const ended = Promise.withResolvers<void>();
  child.on('error', ended.reject);
  child.once('exit', (code, signal) =>
    ended.reject(new Error(`claudecluster-sockets ended with ${signal ?? `exit code ${code}`}`)),
  );
  child.on('message', (message, handle) => {
    if (message === 'ended') return ended.resolve();
    const [id, reason = ''] = message as [number, string?];
    if (handle) {
      waiting.get(id)?.resolve(handle as unknown as Handle);
      waiting.delete(id);
    }
    // Node.js drops an answer for which this process has no descriptor left.
    rejectUpTo(id, reason || 'too many open files');
  });
  child.once('disconnect', () => rejectUpTo(lastId, 'the process has ended'));

  const ask = (family: number, type: number, address: string): Promise<Handle> =>
    new Promise((resolve, reject) => {
      lastId += 1;
      const id = lastId;
      waiting.set(id, { resolve, reject });
      child.send([id, family, type, address], (error) => error && rejectUpTo(id, 'the process has ended'));
    });
  return {
    pid: child.pid ?? 0,
    close: () => void child.kill('SIGKILL'),
    create: (address) => ask(familyNumberOf(address), types.tcp, ''),
    bind: (protocol, address, port) => ask(familyNumberOf(address), types[protocol], encodeAddress(address, port)),
    ended: ended.promise,
  };
}
