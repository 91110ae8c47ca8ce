/** The parts that a node's lifecycle runs. compose/voter.ts and compose/worker.ts assemble them. */

import type { Hooks } from '../../agent/node/hooks.ts';
import type { TaskRegistry } from '../../agent/node/task-registry.ts';
import type { GrpcServer } from '../../api/server.ts';
import type { Backups } from '../../cluster/backups.ts';
import type { Journal } from '../../cluster/journal/journal.ts';
import type { LeadershipHandle } from '../../cluster/leadership/leadership.ts';
import type { Attached } from '../../cluster/members/attached.ts';
import type { BootstrapPaths } from '../../cluster/members/bootstrap-files.ts';
import type { Heartbeat, HeartbeatLoop } from '../../cluster/members/heartbeat.ts';
import type { LiveMembership } from '../../cluster/members/membership.ts';
import type { RaftView } from '../../cluster/raft.ts';
import type { RollingUpdater } from '../../cluster/updater.ts';
import type { NodeConfig } from '../../config/node.ts';
import type { Deployments } from '../../deploy/deployments.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import type { Store } from '../../ports/store.ts';
import type { Renewal } from '../certificates/renew.ts';
import type { EtcdMember } from '../etcd/member.ts';
import type { ReleaseVerifier } from '../release-verifier.ts';
import type { SelfFacts } from '../self-health.ts';
import type { SystemdNotifier } from '../systemd-notify.ts';
import type { WorkerNews } from '../worker-news.ts';
import type { RunningUpdate } from './cleanup.ts';

/** The lifecycle state that the parts of a node share. */
export interface NodeState {
  /** Why the node is not ready, or '' if it is. */
  notReady: string;
  stopping: boolean;
  /** Hex id of its Raft member, once known. */
  memberId: string | null;
  /** This node's progress in a CA rotation, or '' if there is none. */
  cas: string;
}

/** The parts of every node. */
export interface LifecycleParts {
  config: NodeConfig;
  release: ReleaseRef;
  incarnation: string;
  state: NodeState;
  clock: Clock;
  logger: Logger;
  heartbeat: Pick<HeartbeatLoop, 'touch' | 'written' | 'firstWritten'>;
  notifier: SystemdNotifier;
  tasks: TaskRegistry;
  hooks: Hooks;
  verifier: ReleaseVerifier;
  /** Aborts when the node begins to stop. */
  ending: AbortController;
  facts(): SelfFacts;
  isHealthy(): boolean;
  listen(): Promise<GrpcServer>;
  /** Renews the node's certificates until the signal aborts. */
  certificates: Pick<Renewal, 'run'>;
  /** Runs the node's own maintenance until the signal aborts. Never rejects. */
  upkeep(signal: AbortSignal): Promise<void>;
  /** Closes outgoing connections, as the last step. */
  disconnect(): Promise<void>;
}

/** The steps that differ by role: lifecycle/voter.ts and lifecycle/worker.ts. */
export interface RoleLifecycle {
  /** True if that update has ended. Throws ClusterError if that is unknown. */
  updateEnded(updateId: string): Promise<boolean>;
  /** Returns the running update, or null. Throws ClusterError if that is unknown. */
  runningUpdate(): Promise<RunningUpdate | null>;
  /** Gives up the leadership, which a damaged node must not hold. */
  stepDown(): Promise<void>;
  /**
   * Starts the role. Returns when it runs, when it is permanently blocked, or when `signal` aborts. Calls `onUpdate`
   * once the running update can be read, and whenever it may have changed.
   */
  start(signal: AbortSignal, onUpdate: () => void): Promise<void>;
  /** Hands this node's duties over. This step and the next two have deadlines and never reject. */
  handOver(): Promise<void>;
  /** Stops the heartbeats. */
  leave(): Promise<void>;
  /** Runs after the server has stopped. */
  close(): Promise<void>;
}

/** The parts of a voter. */
export interface VoterParts extends LifecycleParts {
  version: VersionInfo;
  boot: BootstrapPaths;
  store: Store;
  /** Null if the node runs no etcd member. */
  member: EtcdMember | null;
  heartbeat: Heartbeat;
  membership: LiveMembership;
  leadership: LeadershipHandle;
  raft: RaftView;
  journal: Journal;
  updater: RollingUpdater;
  deployments: Pick<Deployments, 'lead' | 'wake' | 'hear'>;
  backups: Pick<Backups, 'run'>;
  /** Sends notifications while this node is the leader, until the signal aborts. Never rejects. */
  notifications(signal: AbortSignal): Promise<void>;
  /** The workers that report to this voter, and the cluster state that it sends them. */
  attached: Attached;
  workerNews: WorkerNews;
  /** Repairs damaged releases on all nodes while this node is the leader. */
  repairReleases(signal: AbortSignal): Promise<void>;
  /** Takes over from a leader whose release is too old for this cluster. Runs until `signal` aborts. Never rejects. */
  supersede(signal: AbortSignal): Promise<void>;
  /** Throws ClusterError 'operator-needed' as long as the host has no etcd that the member can run. */
  etcdUsable(): Promise<void>;
  ownMemberId(): Promise<string | null>;
  /**
   * False if the cluster was recovered without this node. Polls the other voters until `signal` aborts. Never rejects.
   */
  mayParticipate(signal: AbortSignal): Promise<boolean>;
  /** Admits nodes with a token and promotes learners, until `signal` aborts. Never rejects. */
  admission(signal: AbortSignal): Promise<void>;
}

export interface NodeLifecycle {
  /** Returns when asked to stop. */
  run(signal: AbortSignal): Promise<void>;
  /** Drains the node, moves the Raft leader away if it is here, resigns, and stops etcd cleanly. */
  shutDown(): Promise<void>;
}
