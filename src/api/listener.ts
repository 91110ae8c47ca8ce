/**
 * Admits connections and calls to the gRPC server. A TLS listener below the server, which cannot count handshakes or
 * connections itself, rejects clients without a certificate from the cluster's CA. Per-role quotas limit
 * concurrent connections and calls, so that no role can starve another, especially nodes.
 */
import { createServer, type PeerCertificate, type TLSSocket } from 'node:tls';
import {
  ResponderBuilder,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  ServerListenerBuilder,
} from '@grpc/grpc-js';
import { listenAt } from '../base/address.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { toStatus } from './errors.ts';
import { type Identity, identityOfAltName, type Role } from './identity.ts';
import { createPendingHandshakes, type HandshakeLimits, peerOf, trackHandshakes } from './pending-handshakes.ts';
import type { Revoked } from './revoked.ts';
import { serveRenewedCertificates, type Tls } from './tls.ts';

export interface Quota {
  /** The limit per name. */
  each: number;
  /** The limit for the whole role. */
  all: number;
}

export type Quotas = Record<Role, Quota>;

/** Admission already limits the number of nodes, so their role has no total limit. */
const unlimited = Number.POSITIVE_INFINITY;

export const connectionQuotas: Quotas = {
  viewer: { each: 16, all: 64 },
  deployer: { each: 16, all: 64 },
  'app-deployer': { each: 32, all: 128 },
  operator: { each: 32, all: 64 },
  node: { each: 64, all: unlimited },
};

export const callQuotas: Quotas = {
  viewer: { each: 16, all: 64 },
  deployer: { each: 32, all: 64 },
  // Each tunnel is a call, and `logs` opens up to 24.
  'app-deployer': { each: 64, all: 256 },
  operator: { each: 64, all: 128 },
  node: { each: 512, all: unlimited },
};

/** Tracks the use of quotas. */
export interface QuotaUsage {
  /** Takes one slot and returns an idempotent release function, or null if the quota is exhausted. */
  take(caller: Pick<Identity, 'role' | 'name'>): (() => void) | null;
}

export function createQuotaUsage(quotas: Quotas): QuotaUsage {
  const counts = new Map<string, number>();
  const add = (key: string, more: number): void => {
    const count = (counts.get(key) ?? 0) + more;
    if (count === 0) counts.delete(key);
    else counts.set(key, count);
  };
  return {
    take({ role, name }) {
      const { each, all } = quotas[role];
      const own = `${role}/${name}`;
      if ((counts.get(own) ?? 0) >= each || (counts.get(role) ?? 0) >= all) return null;
      for (const key of [own, role]) add(key, 1);
      let held = true;
      return () => {
        if (held) for (const key of [own, role]) add(key, -1);
        held = false;
      };
    },
  };
}

export interface ListenerLimits {
  /** Limits on pending handshakes. */
  handshakes: HandshakeLimits;
  /** Timeout for one handshake. */
  handshakeMs: number;
  connections: Quotas;
}

export const defaultListenerLimits: ListenerLimits = {
  // When a voter fails, hundreds of its workers connect to the other voters at once.
  handshakes: { all: 2_048, each: 256 },
  handshakeMs: 10_000,
  connections: connectionQuotas,
};

/**
 * A connection that exceeds its quota or has a revoked certificate stays open this long, so that a call can return the
 * reason.
 */
const closeDelayMs = 1_000;

export interface Caller {
  /** null if the certificate is from the cluster's CA but names no role. */
  identity: Identity | null;
  /** The caller has exceeded its connection quota. */
  isOver: boolean;
}

export interface GrpcListener {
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

export interface GrpcListenerDeps {
  tls: Tls;
  revoked: Pick<Revoked, 'refusal' | 'onChange'>;
  warn: Logger['warn'];
  limits: ListenerLimits;
}

export function createGrpcListener({ tls, revoked, warn, limits }: GrpcListenerDeps): GrpcListener {
  const pending = createPendingHandshakes(limits.handshakes);
  const connections = createQuotaUsage(limits.connections);
  const callers = new Map<string, Caller>();
  /** Keeps each socket's certificate, because a closing socket no longer returns it. */
  const open = new Map<TLSSocket, PeerCertificate>();
  const { ca, cert, key } = tls;
  const trust = { ca, cert, key, requestCert: true, rejectUnauthorized: true };
  const server = createServer({ ...trust, ALPNProtocols: ['h2'], handshakeTimeout: limits.handshakeMs });
  serveRenewedCertificates(server, tls);

  const closeSoon = (socket: TLSSocket): void => void setTimeout(() => socket.destroy(), closeDelayMs).unref();

  /** Counts a connection until it ends. */
  const register = (socket: TLSSocket): void => {
    const peer = peerOf(socket);
    const peerCertificate = socket.getPeerCertificate();
    const identity = identityOfAltName(peerCertificate.subjectaltname);
    // A client without a role is denied when it calls. Until then it gets the smallest quota.
    const { role, name } = identity ?? { role: 'viewer', name: '' };
    const release = connections.take({ role, name });
    callers.set(peer, { identity, isOver: release === null });
    open.set(socket, peerCertificate);
    socket.once('close', () => {
      open.delete(socket);
      callers.delete(peer);
      release?.();
    });
    const isRevoked = revoked.refusal(peerCertificate) !== null;
    if (release !== null && !isRevoked) return;
    warn({ peer, role, name }, `closing connection: ${isRevoked ? 'revoked certificate' : 'too many connections'}`);
    closeSoon(socket);
  };

  // A revocation ends active calls too. The delay lets a caller that removed itself receive the response.
  revoked.onChange(() => {
    for (const [socket, peerCertificate] of open) if (revoked.refusal(peerCertificate) !== null) closeSoon(socket);
  });
  trackHandshakes(server, pending);
  // The handshake failed. After a timeout the socket would otherwise stay open.
  server.on('tlsClientError', (_error, socket) => void socket.destroy());
  return {
    callerAt: (peer) => callers.get(peer),
    async open(address, take) {
      server.on('secureConnection', (socket) => {
        pending.over(peerOf(socket));
        socket.on('error', () => undefined); // The socket closes, which ends its calls.
        if (!server.listening) return void socket.destroy();
        register(socket);
        take(socket);
      });
      return listenAt(server, address, 'stop the program that uses the port, or change `listen`');
    },
    close() {
      server.close();
      pending.endAll();
    },
  };
}

const quotaError = ({ role, name }: { role: string; name: string }, what: string): ClusterError =>
  new ClusterError('unavailable', `${role} ${name} has too many ${what} to this node`, {
    wanted: `no more concurrent ${what} than the limit for the ${role} role`,
    next: `close unused ${what}, or try again later`,
  });

/**
 * Limits concurrent calls by role. A refused call never reaches a handler.
 * @param callerAt returns the caller at a peer address, or undefined if it has disconnected
 * @param warn logs refusals
 */
export function limitingInterceptor(
  quotas: Quotas,
  callerAt: (peer: string) => Caller | undefined,
  warn: Logger['warn'],
): ServerInterceptor {
  const calls = createQuotaUsage(quotas);
  return (method, call: ServerInterceptingCallInterface) => {
    let release: (() => void) | null = null;
    const gate = new ServerListenerBuilder()
      .withOnReceiveMetadata((metadata, next) => {
        const { identity = null, isOver = false } = callerAt(call.getPeer()) ?? {};
        // A caller without an identity was already denied, or has just disconnected.
        if (identity === null) return next(metadata);
        if (!isOver) release = calls.take(identity);
        if (release !== null) return next(metadata);
        const refused = quotaError(identity, isOver ? 'connections' : 'calls');
        warn({ method: method.path, peer: call.getPeer(), error: refused.message }, 'call refused');
        call.sendStatus(toStatus(refused));
      })
      // Runs at the end of every call, regardless of its outcome.
      .withOnCancel(() => release?.())
      .build();
    return new ServerInterceptingCall(call, new ResponderBuilder().withStart((next) => next(gate)).build());
  };
}
