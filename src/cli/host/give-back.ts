/** `claudecluster leave`: asks the other voters to remove this host's node, which frees its name and its vote. */
import { rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, stringify } from 'yaml';
import { readWritten } from '../../base/written-text.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import type { NodeConfig } from '../../daemon/config.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Context } from '../../front/context.ts';
import type { Session } from '../../front/session.ts';
import type { HostPlaces } from '../../host/managers/systemd/places.ts';
import { leaveAnswerSchema } from '../../members/leave-documents.ts';
import { askAsNode } from './ask-as-node.ts';

/** The fields of a client configuration that say which nodes to contact. */
interface Asked {
  addresses: string[];
  nodes?: string[];
  tls?: NodeConfig['tls'];
}

/** Returns the cluster's status, or null if the cluster has already removed this node. Throws ClusterError. */
export async function statusHere(ctx: Context, places: HostPlaces, config: NodeConfig): Promise<ClusterStatus | null> {
  const own = await ctx.connect(places.operatorConfig);
  try {
    return await own.control.status();
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'denied') throw thrown;
    // Perhaps only root's certificate was revoked. Ask the other nodes whether they still accept this node.
    if (!(await isTakenOut(ctx, places, config))) throw thrown;
    return null;
  } finally {
    await own.close();
  }
}

async function isTakenOut(ctx: Context, places: HostPlaces, { advertise, tls }: NodeConfig): Promise<boolean> {
  const { addresses } = parse(readWritten(places.operatorConfig)) as Asked;
  const others = addresses.filter((one) => one !== advertise);
  if (others.length === 0) return false;
  try {
    await asking(ctx, places, { addresses: others, tls }, ({ control }) => control.status());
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
export async function giveBack(
  ctx: Context,
  places: HostPlaces,
  config: NodeConfig,
  { nodes }: Pick<ClusterStatus, 'nodes'>,
): Promise<boolean> {
  const { nodeId } = config;
  const voters = nodes.filter((one) => one.nodeId !== nodeId && one.role === 'voter' && one.status === 'active');
  if (voters.length === 0) {
    throw new ClusterError(
      'refused',
      `${nodeId} is the last voter and cannot leave: no other active voter can record its removal`,
      {
        nodeId,
        next: 'to delete the cluster: apt purge claudecluster',
      },
    );
  }
  const whom = { addresses: voters.map(({ address }) => address), nodes: voters.map((one) => one.nodeId) };
  try {
    if (config.role === 'worker' && (await leaveAsNode(config, whom))) return true;
    await asking(ctx, places, whom, ({ control }) =>
      control.changeMembers({ do: 'remove', node: nodeId, dead: true }, ctx.user),
    );
    return true;
  } catch (thrown) {
    const { code } = asClusterError(thrown);
    if (code === 'not-found' || (code === 'denied' && (await isTakenOut(ctx, places, config)))) return false;
    throw thrown;
  }
}

/**
 * Root on a worker has read-only access, so the node makes the request. Returns false if no voter answers it: older
 * builds do not know the request, but they gave root the operator role.
 */
async function leaveAsNode(config: NodeConfig, whom: { addresses: string[]; nodes: string[] }): Promise<boolean> {
  const read = (answer: unknown): boolean => leaveAnswerSchema.parse(answer).left;
  const said = await askAsNode(config, {
    ...whom,
    ask: { ask: 'leave' },
    read,
    isFinal: ['not-found', 'denied', 'update-running'],
  });
  return 'answer' in said;
}

/** Opens a session with the given nodes instead of the node that leaves. */
async function asking<T>(
  ctx: Context,
  { operatorConfig }: HostPlaces,
  asked: Asked,
  ask: (session: Session) => Promise<T>,
): Promise<T> {
  const { nodes: _, ...config } = parse(readWritten(operatorConfig)) as Asked;
  const file = join(dirname(operatorConfig), 'leaving.yaml');
  writeFileSync(file, stringify({ ...config, ...asked }), { mode: 0o600 });
  const session = await ctx.connect(file);
  try {
    return await ask(session);
  } finally {
    await session.close();
    rmSync(file, { force: true });
  }
}
