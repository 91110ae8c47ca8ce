/** Services whose instances form a quorum, and releases that older versions cannot follow. */

/** Both commands run like an `exec` check. */
export interface QuorumSpec {
  /** Prints a `MemberStatus` as JSON. */
  status: string[];
  /** Runs on the service's leader, with the name of its successor as a further argument. */
  stepDown?: string[];
}

/** What a member says about itself. */
export interface MemberStatus {
  leader: boolean;
  /** It is part of a working quorum, and has what its leader has. */
  caughtUp: boolean;
  /** With false, the service's own check objects to its stop. */
  mayStop?: boolean;
  /** In the service's own unit. It is only shown. */
  lag?: number;
}

/** A member in its node's heartbeat. It has no number, so that only a change of its role writes to the store. */
export type MemberSummary = Omit<MemberStatus, 'lag'> | { problem: string };

export interface MemberAddress {
  nodeId: string;
  /** The address at which other nodes reach it, without a port. */
  host: string;
}

export const oneWayMoments = ['first-start', 'release-command', 'last-member'] as const;

/** From the moment `at` on, versions below `below` cannot run on the service's data. */
export interface OneWay {
  /** One to three numbers, such as 3.5. */
  below: string;
  at: (typeof oneWayMoments)[number];
}

/** A member as clients see it. */
export interface MemberView {
  /** 'behind': it is healthy, but not caught up. 'unknown': its host is silent, or `status` gives no answer. */
  role: 'leader' | 'follower' | 'behind' | 'down' | 'unknown';
  /** It is healthy and caught up, so it counts towards the quorum. */
  up: boolean;
  mayStop?: false;
  /** Why `status` gives no answer. */
  problem?: string;
  /** Clients add it from the hosts' figures. */
  lag?: number;
}

export interface QuorumView {
  /** The service's leader. null if no member or several claim to be it. */
  leader: string | null;
  members: number;
  up: number;
  needed: number;
  /** null: too many members are unknown to tell. */
  hasQuorum: boolean | null;
  /** How many more members may fail. */
  canLose: number;
}
