/**
 * Explains why a voter's store does not respond: whether the quorum is lost, and which voters are down. Needs no store.
 */
import { asClusterError, ClusterError } from '../../errors.ts';
import type { ClientPool } from '../../ports/agent.ts';

/** Timeout of a health check, ms. It is short because the caller has already waited for the store. */
const healthTimeoutMs = 1_000;

interface Voter {
  nodeId: string;
  address: string;
}

export interface LostQuorumDeps {
  selfNodeId: string;
  clientPool: ClientPool;
  /** The last known other voters. null with external etcd, whose quorum does not depend on the voters. */
  otherVoters: (() => readonly Voter[]) | null;
}

/**
 * Returns the error to report for a read that failed with `error`. If too few voters respond for a quorum, it names the
 * missing ones. Never throws.
 */
export async function explainStoreOutage(deps: LostQuorumDeps, error: ClusterError): Promise<ClusterError> {
  const { selfNodeId: nodeId, clientPool, otherVoters } = deps;
  if (error.code !== 'unavailable' || otherVoters === null) return error;
  const ask = async (one: Voter): Promise<{ nodeId: string; isSilent: boolean; seen: string }> => {
    try {
      const { healthy, reasons } = await clientPool.getConnection(one.address, one.nodeId).healthCheck(healthTimeoutMs);
      return { nodeId: one.nodeId, isSilent: false, seen: healthy ? 'healthy' : reasons.join(', ') };
    } catch (thrown) {
      const { code, message } = asClusterError(thrown);
      // A voter that refuses the request is running.
      return { nodeId: one.nodeId, isSilent: code === 'unavailable', seen: message };
    }
  };
  const others = await Promise.all(otherVoters().map(ask));
  const unresponsive = others.filter((one) => one.isSilent);
  const voters = others.length + 1;
  const quorum = Math.floor(voters / 2) + 1;
  const responding = voters - unresponsive.length;
  if (responding >= quorum) {
    const seen = others.map((one) => `${one.nodeId}: ${one.seen}`).join('\n') || error.detail.seen;
    const next = `try again in a few seconds; if it still fails, see log/etcd.log of ${nodeId}`;
    return new ClusterError(error.code, error.message, { ...error.detail, nodeId, ...(seen && { seen }), next }, error);
  }
  const names = unresponsive.map((one) => one.nodeId);
  const detail = {
    nodeId,
    seen: unresponsive.map((one) => `${one.nodeId} does not respond: ${one.seen}`).join('\n'),
    wanted: `${quorum} of ${voters} voters`,
    next: [
      `start claudecluster on ${quorum - responding} of ${names.join(', ')}: the cluster then continues automatically`,
      `if they are permanently lost, run as root on ${nodeId}: claudecluster recover --from-survivor`,
    ].join('\n'),
    silentVoters: names,
  };
  return new ClusterError(
    'unavailable',
    `quorum lost: ${responding} of ${voters} voters ${responding === 1 ? 'responds' : 'respond'}`,
    detail,
    error,
  );
}
