/** Decides from observed facts whether this host may recover its cluster. Pure. */
import { ClusterError } from '../../errors.ts';
import type { VoterExclusion } from './generation.ts';

export interface RecoverFacts {
  nodeId: string;
  /** A release is on trial on this host. */
  onTrial: boolean;
  /** The operator passed --despite-trial. */
  despiteTrial: boolean;
  /** host:port of each etcd member that serves quorum reads. */
  serving: readonly string[];
  /** The size of the Raft group that serves, or null if none does. */
  members: number | null;
  /** The Raft index of this host's etcd member, or null if it does not respond. */
  ownIndex: number | null;
  /** Other members that run, without a quorum. */
  others: readonly { address: string; index: number }[];
  /** A voter of a later generation of the same cluster. */
  later: VoterExclusion | null;
  from: 'snapshot' | 'survivor';
}

/** Throws ClusterError 'refused' or 'trial-busy' if a recovery is unsafe or unnecessary. */
export function refuseRecovery(facts: RecoverFacts): void {
  const { nodeId, later, serving, members, from, ownIndex, others } = facts;
  const refuse = (message: string, seen: string, next: string): ClusterError =>
    new ClusterError('refused', message, { nodeId, seen, next });
  if (later !== null) {
    const next = `create a token on that node, then run on this host: claudecluster join ${later.address.replace(/:\d+$/, '')} --rejoin --token-file -`;
    throw refuse('this cluster has already been recovered', `it now runs on ${later.nodeId} (${later.address})`, next);
  }
  // A single member has no other voters to exclude. It may be a host that was initialised to restore a backup.
  if (serving.length > 0 && !(from === 'snapshot' && members === 1)) {
    const next =
      'check claudecluster status, then restart the offline voters or remove them: claudecluster nodes remove NODE --dead';
    throw refuse('the cluster still has a quorum', `${serving.join(', ')} can serve quorum reads`, next);
  }
  if (facts.onTrial && !facts.despiteTrial) {
    const next = 'run claudecluster node rollback, or pass --despite-trial to recover with the release on trial';
    throw new ClusterError('trial-busy', `${nodeId} is on trial`, { nodeId, next });
  }
  const [ahead] = others.filter(({ index }) => index > (ownIndex ?? 0)).toSorted((a, b) => b.index - a.index);
  if (from === 'survivor' && ownIndex !== null && ahead !== undefined) {
    const next = 'recover on that host; or, if its data must not be used, stop claudecluster.service there first';
    const seen = `${ahead.address} is at Raft index ${ahead.index}, this host at ${ownIndex}`;
    throw refuse('another surviving voter has newer data', seen, next);
  }
}
