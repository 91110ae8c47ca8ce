/**
 * The Control API of workers and excluded voters. Every call redirects the client to a voter (api/failover-client.ts).
 */
import { clusterPorts } from '../api/methods.ts';
import type { Control } from '../cluster/control/control-api.ts';
import type { VoterList } from '../cluster/members/ask-voters.ts';
import { describeExclusion } from '../cluster/members/bootstrap.ts';
import type { VoterExclusion } from '../cluster/members/generation.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import { ClusterError } from '../errors.ts';

/** @param voterList the voters that this worker currently knows */
export function workerControl(
  nodeId: string,
  voterList: Pick<VoterList, 'dialOrder' | 'voterIds'>,
): Control & ServiceControl {
  const redirectError = (): ClusterError => {
    const [known, voterIds] = [voterList.dialOrder(), voterList.voterIds()];
    const list = known.length === 0 ? 'none known yet' : known.join(', ');
    return new ClusterError(
      'unavailable',
      `${nodeId} is a worker and does not answer for the cluster; voters: ${list}`,
      {
        nodeId,
        seen: 'a worker',
        wanted: 'a voter',
        next: known.length === 0 ? 'ask a voter' : `ask ${known[0]}, or another voter`,
        voters: known,
        ...(voterIds && { voterIds: [...voterIds] }),
      },
    );
  };
  return redirectingControl(redirectError);
}

/** Redirects clients from an excluded voter to the recovered cluster (design/membership.md). */
export function excludedVoterControl(nodeId: string, where: VoterExclusion): Control & ServiceControl {
  const detail = {
    nodeId,
    seen: describeExclusion(where),
    wanted: 'a voter of the recovered cluster',
    next: `ask ${where.address}`,
    voters: [where.address],
    voterIds: [where.nodeId],
  };
  return redirectingControl(() => new ClusterError('unavailable', `${nodeId} was excluded by a recovery`, detail));
}

function redirectingControl(redirectError: () => ClusterError): Control & ServiceControl {
  const refuse = async (): Promise<never> => {
    throw redirectError();
  };
  const { own, services } = clusterPorts(() => refuse);
  return {
    ...own,
    ...services,
    // Both ports have these two, with different types.
    plan: refuse,
    start: refuse,
    // biome-ignore lint/correctness/useYield: it throws before the first event
    watch: async function* () {
      throw redirectError();
    },
  };
}
