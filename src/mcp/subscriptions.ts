/** Notifies subscribed clients when a resource changes. It polls, because the MCP server is not part of the cluster. */
import { Transform } from 'node:stream';
import type { McpServer } from '@modelcontextprotocol/server';
import { type Context, withSession } from '../client/context.ts';
import type { ClusterStatus } from '../cluster/control/status.ts';
import { clusterUri, updateUri } from './resources.ts';

const pollIntervalMs = 2_000;

export interface Listeners {
  /** Whether any client has subscribed. */
  any(): boolean;
  updated(uri: string): void;
  /** A new update has started. */
  listChanged(): void;
}

/** The parts of the status whose change triggers a notification. Heartbeat ages are left out. */
function statusFingerprint({ cluster, nodes, update, release }: ClusterStatus): string {
  const rows = nodes.map(({ nodeId, status, healthy, release: runs, trial }) => [
    ...[nodeId, status, healthy, runs?.buildHash],
    trial === null,
  ]);
  return JSON.stringify([cluster.leader, cluster.healthyVoters, cluster.voters, rows, update?.id, release]);
}

/** Polls until `signal` aborts. A cluster that does not respond counts as unchanged. Never rejects. */
export async function notifyResourceChanges(
  ctx: Context,
  config: string,
  listeners: Listeners,
  signal: AbortSignal,
): Promise<void> {
  let seen: { cluster: string; update: { id: string; at: string } | null } | null = null;
  const poll = async (): Promise<void> => {
    const [status, [last]] = await withSession(ctx, { config }, ({ control }) =>
      Promise.all([control.status(), control.listUpdates(1)]),
    );
    const at = [last?.state, last?.outcome, status.update?.lastEvent].join();
    const now = { cluster: statusFingerprint(status), update: last === undefined ? null : { id: last.id, at } };
    const before = seen;
    seen = now;
    if (before === null) return;
    if (before.cluster !== now.cluster) listeners.updated(clusterUri);
    if (now.update === null) return;
    if (before.update?.id !== now.update.id) listeners.listChanged();
    else if (before.update.at !== at) listeners.updated(updateUri(now.update.id));
  };
  while (!signal.aborted) {
    await ctx.clock.sleep(pollIntervalMs, signal);
    if (signal.aborted) return;
    if (listeners.any()) await poll().catch(() => undefined);
  }
}

/** The subscriptions of a stdio client, in both the legacy and the modern protocol. */
export interface Subscribers extends Listeners {
  /** Enables subscriptions on a server, and returns it. */
  add(server: McpServer, era: 'legacy' | 'modern'): McpServer;
  /** A pass-through for the client's input. The cluster is polled only after the input mentions a subscription. */
  watchInput(): Transform;
}

export function createSubscribers(): Subscribers {
  /** The URIs that each client subscribed to. Null if the transport tracks them (protocol 2026-07-28 and later). */
  const servers = new Map<McpServer, Set<string> | null>();
  let asked = false;
  const each = (notify: (server: McpServer, uris: Set<string> | null) => unknown): void => {
    for (const [server, uris] of servers) if (server.isConnected()) notify(server, uris);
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
    watchInput: () =>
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
