/** `claudecluster leave`: asks the other voters to remove this host's node, which frees its name and its vote. */
import { rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, stringify } from 'yaml';
import { openTrialOf } from '../../agent/services/commands/hold.ts';
import { readUserText } from '../../base/user-text.ts';
import { type Context, withSession } from '../../client/context.ts';
import type { Session } from '../../client/session.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { refuseWithServices } from '../../cluster/members/instances.ts';
import { leaveAnswerSchema } from '../../cluster/members/node-requests.ts';
import type { NodeConfig } from '../../config/node.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { readSeal } from '../../guard/service/start/seal.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { askAsNode } from './ask-as-node.ts';

/** The fields of a client configuration that say which nodes to contact. */
interface ClientTarget {
  addresses: string[];
  nodes?: string[];
  tls?: NodeConfig['tls'];
}

/** Returns the cluster's status, or null if the cluster has already removed this node. Throws ClusterError. */
export async function statusUnlessRemoved(
  ctx: Context,
  paths: HostPaths,
  config: NodeConfig,
): Promise<ClusterStatus | null> {
  try {
    return await withSession(ctx, { config: paths.operatorConfig }, ({ control }) => control.status());
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'denied') throw thrown;
    // Perhaps only root's certificate was revoked. Ask the other nodes whether they still accept this node.
    if (!(await isRemoved(ctx, paths, config))) throw thrown;
    return null;
  }
}

/**
 * Reads the host's own files, because the daemon may be down. Throws ClusterError 'refused'.
 * @param status null if the cluster has removed the node, and so cannot stop its services any more
 */
export function refuseRunningServices(
  host: Pick<ServiceHost, 'names' | 'baseOf' | 'process' | 'replicas' | 'beside' | 'adoption'>,
  nodeId: string,
  status: Pick<ClusterStatus, 'nodes'> | null,
): void {
  // Even a stopped one needs its releases for its next start.
  const adopted = host.names().filter((name) => host.adoption?.(name));
  refuseWithServices(nodeId, [], [], adopted);
  // A process beside that has used up its starts stays 'exited'.
  const runningBeside = (name: string) => [host.beside?.(name)].find((one) => one?.state === 'running');
  // A slot has a unit like that of a replica.
  const replicasOf = (name: string) => [
    ...(host.replicas?.(name).values() ?? []),
    ...[host.process(name), runningBeside(name)].flatMap((one) => (one?.slot === undefined ? [] : [one])),
  ];
  const runs = (name: string): boolean =>
    [host.process(name), ...replicasOf(name)].some((one) => one !== null && one.state !== 'stopped') ||
    openTrialOf(host.baseOf(name)) !== null;
  // The former host of a move may still be in the trial that retires its instance.
  const running = host.names().filter((name) => readSeal(host.baseOf(name)) === undefined && runs(name));
  if (status === null && running.length > 0) {
    const unitsOf = (name: string): string =>
      `claudecluster-service@${name}${replicasOf(name).length > 0 ? ` 'claudecluster-process-*@${name}.service'` : ''}`;
    const next = `systemctl stop ${running.map(unitsOf).join(' ')}`;
    const message = `${nodeId} was removed from the cluster, but still runs ${running.join(', ')}`;
    throw new ClusterError('refused', message, { nodeId, next });
  }
  const others = (status?.nodes ?? []).filter((one) => one.nodeId !== nodeId && one.status !== 'pending_approval');
  refuseWithServices(
    nodeId,
    running,
    others.map((one) => one.nodeId),
  );
}

async function isRemoved(ctx: Context, paths: HostPaths, { advertise, tls }: NodeConfig): Promise<boolean> {
  const { addresses } = parse(readUserText(paths.operatorConfig)) as ClientTarget;
  const others = addresses.filter((one) => one !== advertise);
  if (others.length === 0) return false;
  try {
    await withSessionTo(ctx, paths, { addresses: others, tls }, ({ control }) => control.status());
    return false;
  } catch (thrown) {
    if (asClusterError(thrown).code === 'denied') return true;
    throw thrown;
  }
}

/**
 * Returns false if the cluster had already removed the node, such as a learner that did not catch up. Throws
 * ClusterError.
 */
export async function leaveCluster(
  ctx: Context,
  paths: HostPaths,
  config: NodeConfig,
  { nodes }: Pick<ClusterStatus, 'nodes'>,
): Promise<boolean> {
  const { nodeId } = config;
  const others = nodes.filter((one) => one.nodeId !== nodeId && one.role === 'voter');
  const voters = others.filter(({ status }) => status === 'active');
  if (voters.length === 0) {
    const next =
      others.length === 0
        ? `this is the last voter; to hand the cluster to another server: claudecluster nodes retire ${nodeId} --to NEW; to delete it: apt purge claudecluster`
        : 'bring the other voters back first';
    throw new ClusterError('refused', `${nodeId} cannot leave: no other active voter can record its removal`, {
      nodeId,
      next,
    });
  }
  const target = { addresses: voters.map(({ address }) => address), nodes: voters.map((one) => one.nodeId) };
  try {
    if (config.role === 'worker') await leaveAsNode(config, target);
    else
      await withSessionTo(ctx, paths, target, ({ control }) =>
        control.changeMembers({ do: 'remove', node: nodeId, dead: true }, ctx.user),
      );
    return true;
  } catch (thrown) {
    const { code } = asClusterError(thrown);
    if (code === 'not-found' || (code === 'denied' && (await isRemoved(ctx, paths, config)))) return false;
    throw thrown;
  }
}

/** Root on a worker has read-only access, so the node makes the request. Throws ClusterError. */
async function leaveAsNode(config: NodeConfig, target: { addresses: string[]; nodes: string[] }): Promise<void> {
  const read = (answer: unknown): boolean => leaveAnswerSchema.parse(answer).left;
  const result = await askAsNode(config, {
    ...target,
    ask: { ask: 'leave' },
    read,
    isFinal: ['not-found', 'denied', 'update-running'],
  });
  if ('answer' in result) return;
  throw new ClusterError('unavailable', `no voter has confirmed the removal of ${config.nodeId}`, {
    nodeId: config.nodeId,
    seen: result.silent.join('; '),
    next: 'check `claudecluster status`, and repeat the command',
  });
}

/** Opens a session with the given nodes instead of the node that leaves. */
async function withSessionTo<T>(
  ctx: Context,
  { operatorConfig }: HostPaths,
  asked: ClientTarget,
  ask: (session: Session) => Promise<T>,
): Promise<T> {
  const { nodes: _, ...config } = parse(readUserText(operatorConfig)) as ClientTarget;
  const file = join(dirname(operatorConfig), 'leaving.yaml');
  writeFileSync(file, stringify({ ...config, ...asked }), { mode: 0o600 });
  return withSession(ctx, { config: file }, ask).finally(() => rmSync(file, { force: true }));
}
