import type { LowDisk, Pressure } from './conditions.ts';
import type { ProxySettings } from './proxy.ts';
import type { ReleaseRef } from './release-info.ts';
import type { InstanceSummary, Labels } from './services.ts';

export type NodeRole = 'voter' | 'worker';
export type NodeStatus = 'active' | 'draining' | 'offline' | 'pending_approval';

/** The versions of an installed host's package and its programs. A release changes none of them. */
export interface HostPackage {
  package: string;
  helper: string;
  /** Differs from the package's version if the new guard failed its rehearsal and the previous one is still in use. */
  guard: string;
  /** The contract that helper and guard offer to releases (src/systemd/host-package.ts). */
  contract: number;
}

/** What a node's host offers to services. */
export interface Platform {
  /** As Node.js names it: x64, arm64. */
  arch: string;
  /** The versions of the `node` that services find, and of /usr/bin/python3, such as 3.13.5. Absent if there is none. */
  node?: string;
  python?: string;
  /** Like `node`, for a release that asks for the package's Node.js 26. Absent without a package, and on 0.9.0. */
  node26?: string;
  /** Likewise for `go` and `ruby`. */
  go?: string;
  ruby?: string;
  /** The version of the C library, such as 2.36. A program that is built for it may not run on an older one. */
  libc?: string;
}

/** The validity of a node's certificate. */
export interface CertificateLife {
  /** ISO 8601. */
  until: string;
  /** The time from issue to expiry. */
  lifeMs: number;
  /** The node's progress in a CA rotation (cluster/members/ca-steps.ts). Absent with the original CAs, or before it starts. */
  cas?: string | undefined;
}

/** A node as the cluster knows it. */
export interface NodeInfo {
  nodeId: string;
  /** host:port of its gRPC server. */
  address: string;
  role: NodeRole;
  status: NodeStatus;
  /** The observer's own monotonic ms at which the last new heartbeat was seen; null: none seen by this observer. */
  lastSeen: number | null;
  /** `now - lastSeen` in ms at the time of the call; null as above. */
  lastSeenMsAgo: number | null;
  /** Random id of the running daemon process; '' when the node is offline. */
  incarnation: string;
  /** Grows by one with every heartbeat of one incarnation. */
  heartbeatSeq: number;
  release: ReleaseRef | null;
  /** buildHash on trial, or null. */
  trial: string | null;
  /** The voter that relays this worker's heartbeats. Absent if the node is offline or writes them itself. */
  via?: string;
  /** The health that the node reports. Absent if it is offline. */
  healthy?: boolean;
  /** The node reports a damaged release on its disk. Absent otherwise. */
  damaged?: boolean;
  /** Absent if the node is offline or not on an installed host. */
  host?: HostPackage;
  /** Without systemd: the contract of a service supervisor that has outlived an update. Absent if it is current. */
  supervisorContract?: number;
  /** The contract of its package when it was last online. Only for an offline node on an installed host. */
  lastContract?: number;
  /** Absent if the node is offline. */
  platform?: Platform;
  /** The size of the largest release that it accepts from a client. Absent if it is offline. */
  pushBytesMax?: number;
  /** Absent if the node is offline. */
  certificate?: CertificateLife;
  /**
   * How far its clock is ahead of the other nodes', ms; negative if behind. Absent within about a minute, or if
   * unknown.
   */
  clockAheadMs?: number;
  /** Absent without any, or if it is offline. */
  lowDisks?: LowDisk[];
  /** Likewise. */
  pressures?: Pressure[];
  /** Why its host needs a reboot, if it does. */
  rebootNeed?: string;
  /** Its instances, by service. Absent if it has none or is offline. */
  services?: Record<string, InstanceSummary>;
  /** The IP addresses for the DNS records of domains, from its configuration. Also known while it is offline. */
  publicAddresses?: string[];
  /** Absent if it has the default settings. Also known while it is offline. */
  proxy?: ProxySettings;
  /** Operators set them, and a node never reports them. Absent unless the reader has added them. */
  labels?: Labels;
  protocol: { min: number; max: number };
}

export interface Membership {
  /**
   * Every node that the cluster knows, offline ones too, sorted by nodeId. The read begins after the call, except for a
   * 'poll': a periodic check could as well have run a moment earlier, and may share the read of another.
   */
  getAllNodes(kind?: 'poll'): Promise<NodeInfo[]>;
}
