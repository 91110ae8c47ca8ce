/** The options of an update, with their defaults. Times are in milliseconds. */
import { defaultRolloutOptions as common, type RolloutOptions } from '../../rollout/record.ts';

export interface UpdateOptions extends RolloutOptions {
  /** From the activation to `healthy` on the new incarnation. Default 60,000. */
  healthTimeoutMs: number;
  /** From `healthy` to stable. Default 45,000. */
  stabilizeTimeoutMs: number;
  /** The node's own deadline for the commit, from the switch. Default 120,000. */
  trialMs: number;
  /** Consecutive heartbeats of one incarnation that stability needs. Default 3. */
  heartbeats: number;
  /** Raft entries that a voter may be behind the leader to count as caught up. Default 1,000. */
  maxLagEntries: number;
  /** Running tasks may finish for this long before they are ended. Default 30,000. */
  drainTimeoutMs: number;
  /** Accept the loss of quorum while a voter restarts in a cluster of one or two voters. Default false. */
  acceptDowntime: boolean;
  /** Rehearse the rollback on every node before the first one is taken out of service. Default false. */
  rehearse: boolean;
  /** Only these nodeIds; empty: all. Default empty. */
  only: string[];
  /** The maximum number of nodes to update; 0: all. Default 0. */
  max: number;
  /** Skip offline nodes if the quorum allows it. They are updated later as stragglers. Default false. */
  skipOffline: boolean;
  /** Workers that may fail before the update stops. Default 0. Records of 0.1.0 lack it. */
  maxFailedWorkers?: number;
}

/** The options as requested. "10%" is a share of the cluster's workers. */
export type RequestedOptions = Partial<Omit<UpdateOptions, 'maxUnavailableWorkers'>> & {
  maxUnavailableWorkers?: number | string;
};

/** Refusals and JSON list the options in this order. */
export const defaultOptions: UpdateOptions = {
  healthTimeoutMs: 60_000,
  stabilizeTimeoutMs: 45_000,
  trialMs: 120_000,
  bootsMax: common.bootsMax,
  heartbeats: 3,
  maxLagEntries: 1_000,
  stageTimeoutMs: common.stageTimeoutMs,
  stageConcurrency: common.stageConcurrency,
  drainTimeoutMs: 30_000,
  gateTimeoutMs: common.gateTimeoutMs,
  rollbackTimeoutMs: common.rollbackTimeoutMs,
  onFailure: common.onFailure,
  acceptDowntime: false,
  rehearse: false,
  canary: common.canary,
  canaryMs: common.canaryMs,
  only: [],
  max: 0,
  skipOffline: false,
  maxUnavailableWorkers: common.maxUnavailableWorkers,
  maxFailedWorkers: 0,
};

/** "1%" to "100%". */
export function isShare(text: string): boolean {
  const percent = /^(\d{1,3}(?:\.\d+)?)%$/.exec(text)?.[1];
  return percent !== undefined && Number(percent) > 0 && Number(percent) <= 100;
}

/**
 * Returns the effective options. A percentage is rounded down, to at least one worker.
 * @param workers the number of workers in the cluster
 */
export function resolveUpdateOptions(asked: RequestedOptions, workers: number): UpdateOptions {
  const { maxUnavailableWorkers = defaultOptions.maxUnavailableWorkers, ...rest } = asked;
  const share = typeof maxUnavailableWorkers === 'string' ? Number.parseFloat(maxUnavailableWorkers) / 100 : null;
  return {
    ...defaultOptions,
    ...rest,
    maxUnavailableWorkers: share === null ? Number(maxUnavailableWorkers) : Math.max(1, Math.floor(workers * share)),
  };
}
