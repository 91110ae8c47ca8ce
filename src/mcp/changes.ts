/** Tells who has subscribed which resources have changed: it looks, for a client is no part of the cluster. */
import type { ClusterStatus } from '../cluster/control/status.ts';
import { type Context, withSession } from '../front/context.ts';
import { clusterUri, updateUri } from './resources.ts';

const lookMs = 2_000;

export interface Listeners {
  /** Whether any client has subscribed. */
  any(): boolean;
  updated(uri: string): void;
  /** A new update has started. */
  listChanged(): void;
}

/** The parts of the status whose change triggers a notification. Heartbeat ages are left out. */
function essence({ cluster, nodes, update, release }: ClusterStatus): string {
  const rows = nodes.map(({ nodeId, status, healthy, release: runs, trial }) => [
    ...[nodeId, status, healthy, runs?.buildHash],
    trial === null,
  ]);
  return JSON.stringify([cluster.leader, cluster.healthyVoters, cluster.voters, rows, update?.id, release]);
}

/** Polls until `signal` aborts. A cluster that does not respond counts as unchanged. Never rejects. */
export async function tellChanges(
  ctx: Context,
  config: string,
  listeners: Listeners,
  signal: AbortSignal,
): Promise<void> {
  let seen: { cluster: string; update: { id: string; at: string } | null } | null = null;
  const look = async (): Promise<void> => {
    const [status, [last]] = await withSession(ctx, { config }, ({ control }) =>
      Promise.all([control.status(), control.listUpdates(1)]),
    );
    const at = [last?.state, last?.outcome, status.update?.lastEvent].join();
    const now = { cluster: essence(status), update: last === undefined ? null : { id: last.id, at } };
    const before = seen;
    seen = now;
    if (before === null) return;
    if (before.cluster !== now.cluster) listeners.updated(clusterUri);
    if (now.update === null) return;
    if (before.update?.id !== now.update.id) listeners.listChanged();
    else if (before.update.at !== at) listeners.updated(updateUri(now.update.id));
  };
  while (!signal.aborted) {
    await ctx.clock.sleep(lookMs, signal);
    if (signal.aborted) return;
    if (listeners.any()) await look().catch(() => undefined);
  }
}
