/**
 * The TLS listener below the gRPC server, which cannot limit handshakes or connections itself. It rejects clients
 * without a certificate from the cluster's CA (P9), and applies each role's connection quota.
 */

import { createServer, type PeerCertificate, type TLSSocket } from 'node:tls';
import { listenAt } from '../base/listen.ts';
import type { Logger } from '../ports/logger.ts';
import { type Identity, identityOfAltName } from './identity.ts';
import { createNewcomers, type NewcomersMost, peerOf, watchNewcomers } from './newcomers.ts';
import type { Revoked } from './revoked.ts';
import { connectionShares, createTaken, type Shares } from './shares.ts';
import { showRenewed, type Tls } from './tls.ts';

export interface DoorLimits {
  /** Limits on pending handshakes. */
  handshakes: NewcomersMost;
  /** Timeout for one handshake. */
  handshakeMs: number;
  connections: Shares;
}

export const defaultDoorLimits: DoorLimits = {
  // When a voter fails, hundreds of its workers connect to the other voters at once.
  handshakes: { all: 2_048, each: 256 },
  handshakeMs: 10_000,
  connections: connectionShares,
};

/**
 * A connection that exceeds its quota or has a revoked certificate stays open this long, so that a call can return the
 * reason.
 */
const toBeToldMs = 1_000;

export interface Caller {
  /** null if the certificate is from the cluster's CA but names no role. */
  identity: Identity | null;
  /** The caller has exceeded its connection quota. */
  isOver: boolean;
}

export interface Door {
  /** Returns the caller on a connection, or undefined if it has closed. @param peer address:port */
  callerAt(peer: string): Caller | undefined;
  /**
   * Returns the port. Throws ClusterError 'unavailable' when the address cannot be listened on.
   * @param address host:port; port 0 takes a free one
   * @param take receives every accepted connection
   */
  open(address: string, take: (socket: TLSSocket) => void): Promise<number>;
  /** Stops accepting connections. Established connections stay open. */
  close(): void;
}

export interface DoorDeps {
  tls: Tls;
  revoked: Pick<Revoked, 'refusal' | 'onChange'>;
  warn: Logger['warn'];
  limits: DoorLimits;
}

export function createDoor({ tls, revoked, warn, limits }: DoorDeps): Door {
  const newcomers = createNewcomers(limits.handshakes);
  const connections = createTaken(limits.connections);
  const callers = new Map<string, Caller>();
  /** Keeps each socket's certificate, because a closing socket no longer returns it. */
  const open = new Map<TLSSocket, PeerCertificate>();
  const { ca, cert, key } = tls;
  const trust = { ca, cert, key, requestCert: true, rejectUnauthorized: true };
  const server = createServer({ ...trust, ALPNProtocols: ['h2'], handshakeTimeout: limits.handshakeMs });
  showRenewed(server, tls);

  const closeSoon = (socket: TLSSocket): void => void setTimeout(() => socket.destroy(), toBeToldMs).unref();

  /** Counts a connection until it ends. */
  const register = (socket: TLSSocket): void => {
    const peer = peerOf(socket);
    const shown = socket.getPeerCertificate();
    const identity = identityOfAltName(shown.subjectaltname);
    // A client without a role is denied when it calls. Until then it gets the smallest quota.
    const { role, name } = identity ?? { role: 'viewer', name: '' };
    const giveBack = connections.take({ role, name });
    callers.set(peer, { identity, isOver: giveBack === null });
    open.set(socket, shown);
    socket.once('close', () => {
      open.delete(socket);
      callers.delete(peer);
      giveBack?.();
    });
    const isRevoked = revoked.refusal(shown) !== null;
    if (giveBack !== null && !isRevoked) return;
    warn({ peer, role, name }, `closing connection: ${isRevoked ? 'revoked certificate' : 'too many connections'}`);
    closeSoon(socket);
  };

  // A revocation ends active calls too. The delay lets a caller that removed itself receive the response.
  revoked.onChange(() => {
    for (const [socket, shown] of open) if (revoked.refusal(shown) !== null) closeSoon(socket);
  });
  watchNewcomers(server, newcomers);
  // The handshake failed. After a timeout the socket would otherwise stay open.
  server.on('tlsClientError', (_error, socket) => void socket.destroy());
  return {
    callerAt: (peer) => callers.get(peer),
    async open(address, take) {
      server.on('secureConnection', (socket) => {
        newcomers.over(peerOf(socket));
        socket.on('error', () => undefined); // The socket closes, which ends its calls.
        if (!server.listening) return void socket.destroy();
        register(socket);
        take(socket);
      });
      return listenAt(server, address, 'stop the program that uses the port, or change `listen`');
    },
    close() {
      server.close();
      newcomers.endAll();
    },
  };
}
