/**
 * The Raft group (etcd). `Raft` is the updater's view of the group and of the cluster's leadership. `RaftAdmin` is
 * etcd's member API, on which src/cluster/raft.ts builds that view.
 */

export interface RaftPeer {
  /** nodeId of the host that runs the member; the member's name where no node is known for it. */
  nodeId: string;
  /** Hex. */
  memberId: string;
  kind: 'voter' | 'learner';
  /** Its own endpoint answered a status call and reports no alarm. */
  healthy: boolean;
  /** Raft applied index that the member itself reported; null when it did not answer. */
  appliedIndex: number | null;
  isRaftLeader: boolean;
  /** Size of its store; absent when it did not answer. */
  storeBytes?: number;
  /** Its etcd version; absent when it did not answer. */
  version?: string;
  /** Why it is not healthy; '' when it is. */
  reason: string;
}

export interface Leadership {
  /** nodeId of the leader; null if there is none. */
  leader: string | null;
  /** Fencing number: grows with every change of leader. */
  epoch: number;
}

export interface Raft {
  /** One call per member, each pinned to that member's endpoint. */
  getPeers(): Promise<RaftPeer[]>;
  /** Current Raft term; 0 when unknown. */
  term(): Promise<number>;
  /** Does this node hold the leadership lease, as far as it knows? */
  isLeader(): boolean;
  /** Linearizable. */
  leadership(): Promise<Leadership>;
  /** Moves the Raft leader to the voter on that node and waits until its group agrees. */
  moveRaftLeader(toNodeId: string): Promise<void>;
  /**
   * Hands the leadership to another node and raises the epoch by one, in one transaction. Returns false if the
   * hand-over failed, for example because either node has no lease, or could not be confirmed.
   */
  handOver(toNodeId: string): Promise<boolean>;
}

export interface RaftMember {
  /** Hex. */
  memberId: string;
  /** The nodeId of the host that runs it; '' when it never started. */
  name: string;
  kind: 'voter' | 'learner';
  /** host:port for clients; empty when it never started. */
  addresses: string[];
  peerUrls: string[];
}

export interface RaftMemberStatus {
  memberId: string;
  version: string;
  term: number;
  /** The committed index, and the index that this member has applied. */
  index: number;
  appliedIndex: number;
  /** The Raft leader according to this member; '' for none. */
  leaderMemberId: string;
  /** Alarms, or that it has no leader. */
  errors: string[];
  dbSizeBytes: number;
}

/** All methods throw ClusterError 'unavailable' when no member responds in time. */
export interface RaftAdmin {
  members(): Promise<RaftMember[]>;
  /** The status of exactly the member at that address. `timeoutMs` defaults to 1,000. */
  status(address: string, timeoutMs?: number): Promise<RaftMemberStatus>;
  /** Must be sent to the Raft leader's own address. */
  moveLeader(leaderAddress: string, toMemberId: string): Promise<void>;
  /** Adds a non-voting member and returns its id. etcd allows one learner at a time. */
  addLearner(peerUrl: string): Promise<string>;
  /** Throws ClusterError 'refused' for a learner that has not caught up. */
  promote(memberId: string): Promise<void>;
  removeMember(memberId: string): Promise<void>;
  /** Changes a voter's peer URL. Never use it on a learner, which could then not be promoted (etcd#21694). */
  updateMember(memberId: string, peerUrl: string): Promise<void>;
  alarms(): Promise<{ memberId: string; alarm: string }[]>;
  close(): Promise<void>;
}

/** Reclaims space in the store. All methods throw ClusterError 'unavailable' when no member responds in time. */
export interface StoreSpace {
  /** Discards the history of every key, and resolves when the contacted member has done so. */
  compact(): Promise<void>;
  /** Rewrites the database of the member at that address. The member does not respond meanwhile. */
  defragment(address: string): Promise<void>;
  /** Clears the NOSPACE alarm, so that etcd accepts writes again. A CORRUPT alarm stays. */
  disarmNoSpace(memberId: string): Promise<void>;
}
