/** Where a node's heartbeat is judged: is it there, or is its last one too long ago? */
import type { NodeInfo } from '../ports/membership.ts';
import type { MemberRecord, NodeRecord } from './records.ts';

/** When this observer last saw the node's heartbeat change. Uses only the observer's clock. */
export interface Sighting {
  incarnation: string;
  seq: number;
  /** For an attached worker: the later of its own last change and its voter's last heartbeat. */
  atMs: number;
  /** The node's clock minus the observer's, at the time of reading. */
  clockMs?: number | undefined;
}

/** Everything that the observer knows about one node. */
export interface KnownOf {
  nodeId: string;
  member: MemberRecord | undefined;
  record: NodeRecord | undefined;
  /** The record of the worker's voter. null if it is gone; undefined if the node writes its own record. */
  voter: NodeRecord | null | undefined;
  sighting: Sighting | undefined;
  /** The result of `clocksApart` for this node. */
  clockAheadMs?: number | undefined;
}

/** One node as an observer sees it at `nowMs`. Pure. */
export function joinNode(of: KnownOf, nowMs: number): NodeInfo {
  const { nodeId, member, record, voter, sighting, clockAheadMs } = of;
  const lastSeenMsAgo = sighting ? nowMs - sighting.atMs : null;
  // An attached worker's record is written only when it changes, so its voter's heartbeats count instead.
  const beats = voter === undefined ? record : voter;
  // A lease can outlive the heartbeats (a full store, a hung daemon). Such a node is offline.
  const staleMs = beats ? Math.max(beats.leaseMs, 3 * beats.heartbeatMs) : 0;
  const live = record && beats && lastSeenMsAgo !== null && lastSeenMsAgo <= staleMs ? record : null;
  const known = record ?? member;
  const common = {
    nodeId,
    address: known?.address ?? '',
    role: known?.role ?? 'voter',
    lastSeen: sighting?.atMs ?? null,
    lastSeenMsAgo,
    protocol: known?.protocol ?? { min: 0, max: 0 },
    ...(known?.needsVoter === true ? { needsVoter: true } : {}),
  } as const;
  const approved = member?.approved ?? false;
  if (!live) {
    const status = approved ? 'offline' : 'pending_approval';
    return { ...common, status, incarnation: '', heartbeatSeq: 0, release: member?.release ?? null, trial: null };
  }
  return {
    ...common,
    status: approved ? live.status : 'pending_approval',
    incarnation: live.incarnation,
    heartbeatSeq: live.seq,
    release: live.release,
    trial: live.trial,
    ...(live.damaged === true ? { damaged: true } : {}),
    ...(live.via === undefined ? {} : { via: live.via }),
    ...(live.healthy === undefined ? {} : { healthy: live.healthy }),
    ...(live.host === undefined ? {} : { host: live.host }),
    ...(live.certificate === undefined ? {} : { certificate: live.certificate }),
    ...(clockAheadMs === undefined ? {} : { clockAheadMs }),
  };
}

export function damagedMember(nodeId: string, record: NodeRecord | undefined): MemberRecord {
  const { address = '', role = 'voter', protocol = { min: 0, max: 0 } } = record ?? {};
  return { nodeId, address, role, approved: true, protocol, release: null };
}
