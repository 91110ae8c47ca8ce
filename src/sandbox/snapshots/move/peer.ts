/**
 * The connection between the steps 'send' and 'receive', which both daemons relay. It carries the frames of
 * services/one-off-protocol.ts. The receiver makes one request at a time, as a `command` with a `Request`. The sender
 * answers with `stdout` and ends with `exit`; `stdin` feeds its rsync. `endOfInput` says that the receiver has all. The
 * receiver's daemon sends `failed` if it cannot reach the sender.
 */
import type { Socket } from 'node:net';
import { ClusterError } from '../../../errors.ts';
import { lostPeerCode } from '../../../ports/moves.ts';
import { acceptConnection, connectMs } from '../socket.ts';
import type { Part } from './rsync.ts';

export type Request = { part: 'listing' } | { part: Part; capabilities: string };

/** Follows the listing. `origin` changes when the inodes and ctimes of earlier listings mean nothing any more. */
export interface ListingEnd {
  origin: string;
  /** The data in the files, which is never more than the plan has measured for them. */
  totalBytes: number;
  /** The sum of their lengths, with holes. rsync's progress counts these. */
  lengthBytes: number;
  hasPostgres: boolean;
  /** The ports and passwords of the databases. */
  logins?: unknown;
}

/** Waits for the one connection of the daemon. An abort closes it. Throws ClusterError and errno errors. */
export async function acceptPeer(peer: string, signal: AbortSignal): Promise<Socket> {
  const socket = await acceptConnection(signal);
  if (socket !== null) return socket;
  throw new ClusterError('unavailable', `${peer} did not connect within ${connectMs / 1000}s`, {
    next: 'check that the target reaches the gRPC port of the source, and move again',
  });
}

export const lostPeer = (peer: string): ClusterError =>
  new ClusterError(lostPeerCode, `lost the connection to ${peer}`, { next: 'move again' });

export const invalidMessage = (peer: string): ClusterError =>
  new ClusterError('refused', `${peer} sent an invalid message`, {
    next: 'upgrade both hosts with `claudecluster setup`',
  });
