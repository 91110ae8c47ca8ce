/**
 * Limits connections that have not authenticated yet. At the limit, the oldest one is closed instead of the new one. A
 * legitimate client authenticates in milliseconds, so thousands of idle connections cannot lock it out.
 */

import type { Server, Socket } from 'node:net';

export interface PendingHandshakes {
  /**
   * Tracks a connection. `end` is called to evict it.
   * @param peer identifies the connection
   * @param host the peer's address without a port
   */
  begin(peer: string, host: string, end: () => void): void;
  /** Stops tracking a connection that has authenticated or closed. Safe to call repeatedly. */
  over(peer: string): void;
  endAll(): void;
}

export interface HandshakeLimits {
  all: number;
  /** The limit per address, so that a single host evicts only its own connections. */
  each: number;
}

export function createPendingHandshakes(limits: HandshakeLimits): PendingHandshakes {
  // Both maps are in order of arrival.
  const all = new Map<string, { host: string; end: () => void }>();
  const byHost = new Map<string, Set<string>>();
  const over = (peer: string): void => {
    const { host } = all.get(peer) ?? {};
    if (host === undefined) return;
    all.delete(peer);
    const own = byHost.get(host);
    own?.delete(peer);
    if (own?.size === 0) byHost.delete(host);
  };
  const evictOldest = (peers: Iterable<string>): void => {
    for (const oldest of peers) {
      const { end } = all.get(oldest) ?? {};
      over(oldest);
      end?.();
      return;
    }
  };
  return {
    begin(peer, host, end) {
      const own = byHost.get(host) ?? new Set();
      if (own.size >= limits.each) evictOldest(own);
      else if (all.size >= limits.all) evictOldest(all.keys());
      all.set(peer, { host, end });
      byHost.set(host, own.add(peer));
    },
    over,
    endAll() {
      while (all.size > 0) evictOldest(all.keys());
    },
  };
}

/** Returns the key that identifies a connection. */
export const peerOf = ({ remoteAddress, remotePort }: Pick<Socket, 'remoteAddress' | 'remotePort'>): string =>
  `${remoteAddress}:${remotePort}`;

/**
 * Tracks every connection to `server` until it authenticates or closes. If the process runs out of file descriptors,
 * only the new connection fails.
 */
export function trackHandshakes(server: Server, pending: PendingHandshakes): void {
  server.on('error', () => undefined);
  server.on('connection', (socket: Socket) => {
    const peer = peerOf(socket);
    pending.begin(peer, socket.remoteAddress ?? '', () => socket.destroy());
    socket.once('close', () => pending.over(peer));
  });
}
