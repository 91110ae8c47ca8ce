/**
 * The node commands (docs/internals/architecture.md). They run one at a time, and repeating one for the same update has
 * no further effect. This file implements `status`, which is read-only, and `stage`, which does not affect the running
 * release.
 * - guard/commands/: the other commands
 * - in-cluster.ts: the checks of epoch and quorum, which root's helper and the guard of a service do without
 * - guard/trial/arm.ts: the disk changes of an activation
 * - guard/trial/guard.ts: the rollback
 * - cli/node-commands.ts: the command-line options
 */

import { readTextOrNull } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { requireBuildHash, type TrialCommandDeps } from '../../guard/commands/context.ts';
import { readEpoch } from '../../guard/epoch.ts';
import { completeReleases, readDamage } from '../../guard/trial/release-integrity.ts';
import { parseTrial } from '../../guard/trial/trial-file.ts';
import { readHealthyMarker, readInstalled, readLastRollback, readTrialView } from '../../guard/trial/trial-view.ts';
import type { ProbationView, RollbackView, TrialView } from '../../ports/agent.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import { readProbationView } from './probation-watch.ts';

export type { NodeCommandResult } from '../../guard/commands/context.ts';
export { type RehearsalResult, rehearse } from '../../guard/commands/rehearse.ts';
export { type RollbackRequest, rollback } from '../../guard/commands/rollback.ts';
export { verifyNodeReleases } from '../../guard/commands/verify.ts';
export { type ActivateRequest, activate, commit, type NodeCommandDeps } from './in-cluster.ts';

export interface NodeCommandStatus {
  ok: true;
  nodeId: string;
  service: string;
  /** The buildHash of the target of `dist`, of the release that last reported healthy, and of the rollback target. */
  installed: string | null;
  running: string | null;
  knownGood: string | null;
  /** Complete releases on this disk, newest first. */
  staged: string[];
  trial: TrialView | null;
  /** The probation of the committed release, or null if there is none. */
  probation: ProbationView | null;
  incarnation: string | null;
  lastRollback: RollbackView | null;
  /** Highest epoch seen; null: the file cannot be read. */
  epoch: number | null;
  /** Problems on disk: with the trial's files (the next start repairs these), or with a release. */
  notes: string[];
}

export interface StatusDeps extends Pick<TrialCommandDeps, 'base' | 'nodeId' | 'service' | 'clock'> {
  /** The directory that the daemon writes to. Default: base. */
  own?: string;
}

/** Reads the node's state from disk. It works while the daemon is down, and changes nothing. */
export function nodeStatus(deps: StatusDeps): NodeCommandStatus {
  const { base, own = base, nodeId, service, clock } = deps;
  const paths = nodePaths(base);
  const trial = readTrialView(base, clock);
  const installed = readInstalled(base);
  const marker = readHealthyMarker(own);
  const notes: string[] = [];
  const trialText = readTextOrNull(paths.trial);
  if (trialText !== null && parseTrial(trialText) === null)
    notes.push('trial.json cannot be read: the node will roll back');
  if (readTextOrNull(paths.trialEnding) !== null) notes.push('a rollback is not finished yet');
  for (const { release, why } of readDamage(base)) notes.push(`releases/${release} is damaged: ${why}`);
  let epoch: number | null = null;
  try {
    epoch = readEpoch(own);
  } catch (error) {
    notes.push((error as Error).message);
  }
  return {
    ok: true,
    nodeId,
    service,
    installed,
    running: marker?.release ?? null,
    knownGood: trial?.knownGood ?? installed,
    staged: completeReleases(base),
    trial,
    probation: readProbationView(base),
    incarnation: marker?.incarnation ?? null,
    lastRollback: readLastRollback(base),
    epoch,
    notes,
  };
}

export interface StageDeps {
  nodeId: string;
  /** stageRelease of src/release/stage.ts, with this node's channel to `from`. */
  stageRelease(
    hash: string,
    from: string,
  ): Promise<{ version: VersionInfo; bytesTransferred: number; alreadyThere: boolean; durationMs: number }>;
}

export interface StageResult {
  ok: true;
  verb: 'stage';
  nodeId: string;
  release: string;
  changed: boolean;
  version: VersionInfo;
  bytesTransferred: number;
  durationMs: number;
}

/**
 * Fetches a release onto this node's disk. This does not affect the running release, so it needs no lock or epoch.
 * Throws ClusterError 'usage', or the errors of stageRelease.
 */
export async function stage(deps: StageDeps, request: { release: string; from: string }): Promise<StageResult> {
  const { release, from } = request;
  requireBuildHash(release);
  const { version, bytesTransferred, alreadyThere, durationMs } = await deps.stageRelease(release, from);
  return {
    ok: true,
    verb: 'stage',
    nodeId: deps.nodeId,
    release,
    changed: !alreadyThere,
    version,
    bytesTransferred,
    durationMs,
  };
}
