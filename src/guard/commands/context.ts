/** Shared parts of the node commands: dependencies, results, and the lock that runs them one at a time. */

import { readBootId } from '../../base/boot.ts';
import { isBuildHash } from '../../base/build-hash.ts';
import { createDisk, type Disk } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { isIdentifier } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { TrialView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServiceManager } from '../../ports/service-manager.ts';
import type { Admit } from '../../release/signed/admit.ts';
import { saveEpoch } from '../epoch.ts';
import { type GuardResult, runGuard } from '../trial/guard.ts';
import type { RollbackCause, Trial } from '../trial/trial-file.ts';
import { readInstalled, readTrialView } from '../trial/trial-view.ts';

/** What the commands need to change one base directory. They know neither the quorum nor the store. */
export interface TrialCommandDeps {
  base: string;
  nodeId: string;
  service: string;
  clock: Clock;
  serviceManager: Omit<ServiceManager, 'kind'> & Partial<Pick<ServiceManager, 'kind'>>;
  /** Hashes the whole tree of releases/<hash> on this disk (P7). Throws ClusterError 'verify-failed' or 'not-found'. */
  verifyRelease(base: string, hash: string): Promise<unknown>;
  /** Checks the release's signature, if one is required. Throws ClusterError 'refused'. Default: no check. */
  admit?: Admit;
  /** Removes releases that are no longer needed. */
  prune(base: string): Promise<unknown>;
  /** Accepts or refuses a command's epoch (P6). Default: the caller has checked it, so it is only saved. */
  admitEpoch?(epoch: number): Promise<void>;
  /** How long to wait for another node command to finish, in ms. Default 10,000. */
  lockWaitMs?: number;
  /** Replaces the daemon's guard with that of a service. */
  guard?(rollback?: { cause: RollbackCause; why: string }): GuardResult;
  /** A last check, immediately before the commit. Throws ClusterError 'refused' or 'unavailable'. */
  beforeCommit?(): void;
  /** The revision of a service's secrets to put on trial. Default: the committed one stays. */
  secrets?: string | undefined;
  /** Whether a commit starts a probation. Default true. */
  probation?: boolean;
  disk?: Disk;
  bootId?: string;
}

/** The result of every node command that changes state. */
export interface NodeCommandResult {
  ok: true;
  verb: 'activate' | 'commit' | 'rollback';
  nodeId: string;
  updateId: string;
  /** false: there was nothing to do. */
  changed: boolean;
  /** buildHash that `dist` points to now. */
  installed: string | null;
  trial: TrialView | null;
  /** A one-line summary for display. */
  what: string;
}

/** Builds a command's result from the current state on disk. */
export function result(
  deps: TrialCommandDeps,
  verb: NodeCommandResult['verb'],
  updateId: string,
  changed: boolean,
  what: string,
): NodeCommandResult {
  const { base, nodeId, clock } = deps;
  const installed = readInstalled(base);
  return { ok: true, verb, nodeId, updateId, changed, installed, trial: readTrialView(base, clock), what };
}

/** Runs `action` under the node command lock. */
export async function exclusively<T>(
  deps: Pick<TrialCommandDeps, 'base' | 'clock' | 'lockWaitMs'>,
  what: string,
  action: () => Promise<T>,
): Promise<T> {
  using _lock = await takeCommandLock(nodePaths(deps.base).commandLock, what, deps.clock, deps.lockWaitMs ?? 10_000);
  return await action();
}

/** See `TrialCommandDeps.admitEpoch`. */
export async function acceptEpoch(deps: TrialCommandDeps, epoch: number): Promise<void> {
  if (deps.admitEpoch === undefined) saveEpoch(deps, epoch);
  else await deps.admitEpoch(epoch);
}

/** Runs the guard under the node command lock, to finish or clear what a crash left. `rollback` also ends the trial. */
export function guard(deps: TrialCommandDeps, rollback?: { cause: RollbackCause; why: string }): GuardResult {
  if (deps.guard !== undefined) return deps.guard(rollback);
  const { base, clock } = deps;
  const bootId = deps.bootId ?? readBootId();
  const disk = deps.disk ?? createDisk();
  const now = { nowMs: clock.nowMs(), wallIso: clock.wallIso() };
  return runGuard({ base, reason: 'verb', bootId, disk, ...now, ...(rollback === undefined ? {} : { rollback }) });
}

/** Throws ClusterError 'usage' for an invalid update id. */
export function requireUpdateId(updateId: string): void {
  if (isIdentifier(updateId)) return;
  throw new ClusterError('usage', `invalid update id: ${JSON.stringify(updateId)}`, {
    next: 'see "claudecluster updates list"',
  });
}

/** Throws ClusterError 'usage' for an invalid release hash. */
export function requireBuildHash(release: string): void {
  if (isBuildHash(release)) return;
  throw new ClusterError('usage', `not a buildHash: ${JSON.stringify(release)}`, { wanted: '64 hex digits' });
}

/** The error for a command whose update differs from that of the open trial. */
export function otherTrialError(deps: TrialCommandDeps, trial: Trial, updateId: string): ClusterError {
  return new ClusterError('trial-busy', `${deps.nodeId} is on trial for another update`, {
    nodeId: deps.nodeId,
    seen: `update ${trial.updateId}`,
    wanted: `update ${updateId}`,
    next: `run "claudecluster updates show ${trial.updateId}" for details`,
  });
}
