/** Chooses the nodes that the leader polls during an update (P12). Pure. */
import type { NodeInfo } from '../../ports/membership.ts';
import type { NodeTask, UpdateRecord } from './record.ts';
import { inFlightPhases } from './states.ts';

type Known = Pick<NodeInfo, 'nodeId' | 'role' | 'status' | 'release' | 'trial' | 'healthy'>;

/** Maximum number of suspect nodes per poll. A failed network switch may cut off hundreds. */
const suspectsMost = 8;

/**
 * Returns the nodeIds to poll during an update (P12): voters, nodes in flight, and nodes whose membership record
 * contradicts the update's. Nodes in `underWay` are running a command and are skipped, because a failed health check
 * would close their connection.
 */
export function whomToAsk(record: UpdateRecord, nodes: Known[], underWay: ReadonlySet<string>): Set<string> {
  const tasks = new Map(record.tasks.map((task) => [task.nodeId, task])); // A node's latest task wins.
  const asked = new Set<string>();
  let suspects = 0;
  for (const node of nodes) {
    if (underWay.has(node.nodeId)) continue;
    const task = tasks.get(node.nodeId);
    if (node.role === 'voter' || (task !== undefined && inFlightPhases.includes(task.phase))) asked.add(node.nodeId);
    else if (task?.phase === 'committed' && isElsewhere(node, task) && suspects < suspectsMost) {
      suspects += 1;
      asked.add(node.nodeId);
    }
  }
  return asked;
}

/** Whether a committed node is unhealthy or runs another release. It may have rolled back automatically. */
function isElsewhere({ status, release, trial, healthy }: Known, { to }: NodeTask): boolean {
  if (status === 'offline' || healthy === false) return true;
  return trial === null && release !== null && release.buildHash !== to;
}
