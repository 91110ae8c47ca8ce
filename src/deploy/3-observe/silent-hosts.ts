/** Keeps hosts that hang from delaying an urgent rollback. Each poll of one would hold up the loop until its timeout. */

import type { NodeInfo } from '../../ports/membership.ts';
import { type DeploymentsDeps, pollReports } from '../hosts.ts';
import type { DeploymentRecord } from '../model/record.ts';

type Poll = (record: DeploymentRecord, nodes: NodeInfo[]) => ReturnType<typeof pollReports>;

/** In an urgent rollback, a host that has missed a poll keeps its error until it responds to one in the background. */
export function createPoller(deps: DeploymentsDeps): Poll {
  const silent = new Map<string, { updateId: string; error: string; isAsked: boolean }>();
  return async ({ id: updateId, service, deployment }, nodes) => {
    if (!deployment.urgent) return pollReports(deps, service, nodes);
    const skipped = new Map<string, string>();
    for (const node of nodes) {
      const entry = silent.get(node.nodeId);
      if (entry?.updateId !== updateId) continue;
      skipped.set(node.nodeId, entry.error);
      if (entry.isAsked) continue;
      entry.isAsked = true;
      void pollReports(deps, service, [node]).then(({ reports }) => {
        entry.isAsked = false;
        if (reports.size > 0) silent.delete(node.nodeId);
      });
    }
    const others = nodes.filter(({ nodeId }) => !skipped.has(nodeId));
    const { reports, errors } = await pollReports(deps, service, others);
    for (const [nodeId, error] of errors) silent.set(nodeId, { updateId, error, isAsked: false });
    return { reports, errors: new Map([...skipped, ...errors]) };
  };
}
