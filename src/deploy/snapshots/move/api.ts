/** What clients ask the leader about moves. These requests travel with those of ../api.ts, so only operators make them. */
import type { Refusal } from '../../../base/refusal.ts';
import type { TaskProgress } from '../../../ports/snapshots.ts';

/** Most clients, and most programs in front of the proxy, give up a request after this time, ms. */
export const heldMsMax = 60_000;

export interface MoveChoice {
  /** The node that gets the service. */
  to: string;
  /** The move goes on even if the timed pass predicts a pause above `heldMsMax`. */
  acceptDowntime?: true;
  /** The host with the data has left the cluster, so the service may start on the old copy that `to` has kept. */
  acceptLoss?: true;
}

export interface MovedService {
  name: string;
  /** The kinds of its data, for people: such as "PostgreSQL", "Redis" and the paths of `data`. It may be empty. */
  holds: string[];
  bytes: number;
  /** Its public names, which the old host forwards. */
  domains: string[];
  /** It is stopped, and stays so. */
  isStopped: boolean;
}

export interface MovePlan {
  service: string;
  /** '' if a refusal says that there is no single such host. */
  from: string;
  to: string;
  /** The host part of the address at which the other nodes reach `to`. */
  address: string;
  /** The service and those that `uses` or `routes` tie to it, in the order in which they start. */
  services: MovedService[];
  bytes: number;
  /** The expected time for which requests wait, from sizes, earlier deployments and the requests that are open. */
  pauseMs: number;
  /** Nothing is copied: the services start on the old copies that `to` has kept, and lose all later writes. */
  usesOldCopy?: true;
  /** Of `to`. The client installs them, and plans again. They are also among the refusals. */
  missingPackages: string[];
  notes: string[];
  refusals: Refusal[];
}

/**
 * The source serves while it is 'copying'. Requests wait from 'stopping' on. 'swapping' follows the recorded switch, after
 * which the source's copy never starts by itself. 'reverting' gives the source back its service.
 */
export const runningPhases = ['copying', 'stopping', 'sealing', 'swapping', 'starting', 'reverting'] as const;
/**
 * After 'moved' and 'unhealthy', the target has the data; after 'failed' and 'too-slow', the source. 'too-slow' means that
 * nothing has stopped, because `predictedMs` exceeds `heldMsMax`. The next move continues from the partial copy.
 */
export const finalPhases = ['moved', 'unhealthy', 'failed', 'too-slow'] as const;
export type MovePhase = (typeof runningPhases)[number] | (typeof finalPhases)[number];

export interface MoveFigures {
  /** The size of the copy after the hot passes, and what the last pass has changed. */
  copiedBytes?: number;
  lastBytes?: number;
  /** The pause that the timed pass predicts. */
  predictedMs?: number;
  /** From the stop until the last service was healthy on the target. */
  pausedMs?: number;
  /** The requests that ended during the pause, on all hosts. Absent without a domain, and with `uncountedOn`. */
  requests?: { total: number; failed: number };
  /** The hosts that have not counted their requests throughout the pause. */
  uncountedOn?: string[];
}

export interface MoveView extends MoveFigures, Pick<MovePlan, 'from' | 'to' | 'usesOldCopy'> {
  id: string;
  /** In the order in which they start. */
  services: string[];
  /** Those of them that a user had stopped. They stay so. */
  stopped: string[];
  by: string;
  /** ISO 8601. */
  startedAt: string;
  phase: MovePhase;
  /** While it runs. `step` begins with "waiting: " if an obstacle holds it up. */
  progress?: TaskProgress;
  /** The deployments that have started the services on the target, by service. */
  deployments: Record<string, string>;
  /** After 'failed': the move could not give the source back its services, or does not know whether they run. */
  sourceMayBeDown?: true;
  /** A user has cancelled it. */
  isAborted?: true;
  /** Why it has not ended as 'moved', and what to do; otherwise ''. */
  why: string;
  next: string;
}

/** `service` may be any of the services that move together. */
export interface MoveCalls {
  planMove: { request: MoveChoice; result: MovePlan };
  /** The client chooses the id, so a repeated request begins nothing. The leader continues without the client. */
  move: { request: MoveChoice & { id: string }; result: MoveView };
  /** Of the latest move. */
  moveStatus: { request: object; result: MoveView | null };
  /** Returns at once, while the source may still be starting. Throws 'refused' after the switch, or without a running move. */
  abortMove: { request: object; result: MoveView };
}
