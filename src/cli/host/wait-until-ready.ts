/** Waits until this host's node is healthy and active, and prints each new reason for waiting. */

import { type Context, withSession } from '../../client/context.ts';
import { formatDuration } from '../../client/duration.ts';
import type { Session } from '../../client/session.ts';
import type { NodeStatusView } from '../../cluster/control/status.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { daemonUnit } from '../../systemd/host-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';

const pollMs = 500;
/** A node that was registered counts as removed after it is missing from this many consecutive polls. */
const removedAfterPolls = 20;

export interface ReadyWait {
  /** The operator's configuration. */
  config: string;
  nodeId: string;
  withinMs: number;
  /** The host:port that the node must be registered with. Default: any. */
  address?: string;
  /** The role that the node must be registered with. Default: any. */
  role?: NodeRole;
}

/** Enables the daemon's unit, starts or restarts it, and waits for the node. Throws like `waitUntilReady`. */
export async function startNode(ctx: Context, verb: 'start' | 'restart', wait: ReadyWait): Promise<void> {
  await ctx.stderr.write(`starting ${daemonUnit}\n`);
  await systemctl(['enable', '--quiet', daemonUnit]);
  // The first start may take longer than the timeout for systemctl.
  await systemctl([verb, '--no-block', daemonUnit]);
  await waitUntilReady(ctx, wait);
}

/** Throws ClusterError 'unavailable' with the last reason for waiting. The node keeps trying in the background. */
export async function waitUntilReady(ctx: Context, wait: ReadyWait): Promise<void> {
  const { config, nodeId, withinMs } = wait;
  const until = ctx.clock.nowMs() + withinMs;
  const signal = ctx.interrupts();
  let printed = '';
  let wasKnown = false;
  let missedPolls = 0;
  return withSession(ctx, { config }, async (session) => {
    for (;;) {
      const { missing, isKnown } = await pollNode(session, wait);
      if (missing === '') return;
      wasKnown ||= isKnown === true;
      missedPolls = isKnown === false ? missedPolls + 1 : 0;
      if (wasKnown && missedPolls >= removedAfterPolls) throw removedError(nodeId);
      if (missing !== printed) await ctx.stderr.write(`${nodeId}: ${missing}\n`);
      printed = missing;
      if (signal.aborted || ctx.clock.nowMs() >= until) {
        throw new ClusterError('unavailable', `${nodeId} is not ready yet`, {
          nodeId,
          seen: missing,
          wanted: `a healthy node within ${formatDuration(withinMs)}`,
          next: 'the node keeps trying; check claudecluster status and journalctl -u claudecluster',
        });
      }
      await ctx.clock.sleep(pollMs, signal);
    }
  });
}

/** The leader removes a learner that makes no progress. The host then has to join again. */
function removedError(nodeId: string): ClusterError {
  return new ClusterError('refused', `${nodeId} was removed from the cluster`, {
    nodeId,
    seen: 'it is no longer in the list of nodes',
    wanted: 'a learner that catches up within five minutes and is not removed by an operator',
    next: 'check that ports 2380 and 7420 are open in both directions, then run claudecluster leave on this host and join again',
  });
}

/** `missing` is '' if the node is ready. `isKnown` says whether it is registered, and is null if no node responds. */
async function pollNode(session: Session, wait: ReadyWait): Promise<{ missing: string; isKnown: boolean | null }> {
  try {
    const status = await session.control.status();
    const node = status.nodes.find((one) => one.nodeId === wait.nodeId);
    if (node === undefined) return { missing: 'not registered yet', isKnown: false };
    return { missing: whatIsMissing(node, status.cluster.leader, wait), isKnown: true };
  } catch (thrown) {
    return { missing: asClusterError(thrown).message, isKnown: null };
  }
}

function whatIsMissing(node: NodeStatusView, leader: string | null, { address, role }: ReadyWait): string {
  if (node.status === 'offline') return 'starting';
  if (address !== undefined && node.address !== address) return `still registered at ${node.address}`;
  if (role !== undefined && node.role !== role) return `still registered as a ${node.role}`;
  if (!node.healthy) return node.reasons[0] ?? 'not healthy yet';
  if (leader === null) return 'the cluster has no leader yet';
  return node.status === 'active' ? '' : `status is ${node.status}`;
}
