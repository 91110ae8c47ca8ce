/** Asks nodes what takes the space on their disks. */
import pMap from 'p-map';
import { within } from '../base/within.ts';
import type { NodeStatusView } from '../cluster/control/status.ts';
import { asClusterError, ClusterError, isStoreOutage } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { DiskUsage } from '../ports/disks.ts';
import { type Overview, readOverview } from './overview.ts';
import type { NodeEndpoint, Session } from './session.ts';

type Node = NodeEndpoint & Partial<Pick<NodeStatusView, 'status' | 'lowDisks'>>;

export interface NodeUsage {
  nodeId: string;
  disks: DiskUsage[];
  /** Why `disks` is empty. */
  problem?: string;
}

export interface UsageReport {
  nodes: NodeUsage[];
  /** The number of nodes that were not asked. */
  omitted: number;
}

const nodesMax = 10;
const glance = { nodes: 3, ms: 3_000 };

const urgency = ({ lowDisks = [], status }: Node): number =>
  status === 'offline' ? -1 : Math.max(0, ...lowDisks.map(({ critical }) => (critical ? 2 : 1)));
const worstFirst = (nodes: Node[]): Node[] => nodes.toSorted((one, other) => urgency(other) - urgency(one));

/** It also asks a node that is offline, because a full disk stops a voter's heartbeats. */
async function ask(session: Session, { nodeId, address }: Node): Promise<NodeUsage> {
  try {
    return { nodeId, disks: await session.diskUsage({ nodeId, address }) };
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return { nodeId, disks: [], problem: detail.next ? `${message}; ${detail.next}` : message };
  }
}

/**
 * Without names, it asks the nodes that need it most. A full disk stops the store, so it also measures without a status.
 * Throws ClusterError, such as 'not-found' for an unknown name.
 */
export async function readWithUsage(
  session: Session,
  names: string[],
): Promise<{ diskUsage: UsageReport } & (Overview | { error: ClusterError })> {
  const read = await readOverview(session).catch(asClusterError);
  if ('status' in read) return { ...read, diskUsage: await readUsage(session, read.status.nodes, names) };
  const found = isStoreOutage(read) ? await session.survey().catch(() => null) : null;
  if (found === null) throw read;
  const votersFirst = found.nodes.toSorted((one, other) => one.role.localeCompare(other.role));
  return { error: read, diskUsage: await readUsage(session, votersFirst, names) };
}

async function readUsage(session: Session, all: Node[], names: string[]): Promise<UsageReport> {
  const unknown = names.find((name) => !all.some(({ nodeId }) => nodeId === name));
  if (unknown !== undefined)
    throw new ClusterError('not-found', `there is no node ${unknown}`, { next: '`claudecluster nodes` lists them' });
  const wanted = all.filter(({ nodeId, status }) =>
    names.length > 0 ? names.includes(nodeId) : status !== 'pending_approval',
  );
  const asked = worstFirst(wanted).slice(0, names.length || nodesMax);
  const nodes = await pMap(asked, (node) => ask(session, node), { concurrency: nodesMax });
  return { nodes, omitted: wanted.length - asked.length };
}

/** Asks a few nodes with a low disk, and waits only briefly. Never rejects. */
export async function glanceAtUsage(session: Session, all: Node[], clock: Clock): Promise<UsageReport> {
  const low = worstFirst(all.filter((node) => urgency(node) > 0));
  const askBriefly = async (node: Node): Promise<NodeUsage> => {
    const { nodeId } = node;
    const problem = `no result yet; \`claudecluster status --disk ${nodeId}\` waits for it`;
    return (await within(clock, glance.ms, ask(session, node))) ?? { nodeId, disks: [], problem };
  };
  const nodes = await Promise.all(low.slice(0, glance.nodes).map(askBriefly));
  return { nodes, omitted: low.length - nodes.length };
}
