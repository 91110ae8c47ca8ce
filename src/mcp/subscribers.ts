/** Who, at the other end of stdio, wants to know what has changed: in both eras of the protocol. */
import { Transform } from 'node:stream';
import type { McpServer } from '@modelcontextprotocol/server';
import type { Listeners } from './changes.ts';

/** The subscriptions of a stdio client, in both the legacy and the modern protocol. */
export interface Subscribers extends Listeners {
  /** Enables subscriptions on a server, and returns it. */
  add(server: McpServer, era: 'legacy' | 'modern'): McpServer;
  /** A pass-through for the client's input. The cluster is polled only after the input mentions a subscription. */
  hear(): Transform;
}

export function createSubscribers(): Subscribers {
  /** The URIs that each client subscribed to. Null if the transport tracks them (protocol 2026-07-28 and later). */
  const servers = new Map<McpServer, Set<string> | null>();
  let asked = false;
  const each = (tell: (server: McpServer, uris: Set<string> | null) => unknown): void => {
    for (const [server, uris] of servers) if (server.isConnected()) tell(server, uris);
  };
  return {
    add(server, era) {
      const uris = new Set<string>();
      servers.set(server, era === 'modern' ? null : uris);
      if (era === 'modern') return server;
      server.server.setRequestHandler('resources/subscribe', async ({ params }) => {
        uris.add(params.uri);
        return {};
      });
      server.server.setRequestHandler('resources/unsubscribe', async ({ params }) => {
        uris.delete(params.uri);
        return {};
      });
      return server;
    },
    hear: () =>
      new Transform({
        transform(chunk: Buffer, _, done) {
          asked ||= chunk.includes('subscri');
          done(null, chunk);
        },
      }),
    any: () => asked,
    updated: (uri) =>
      each((server, uris) => {
        if (uris === null || uris.has(uri)) server.server.sendResourceUpdated({ uri }).catch(() => undefined);
      }),
    listChanged: () => each((server) => server.sendResourceListChanged()),
  };
}
