/**
 * `node rehearse` checks that a rollback would work before an update begins. It leaves the node's state unchanged: the
 * guard of the known-good release runs on a copy in a separate directory.
 */
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { identify, readBootId } from '../../base/boot.ts';
import { errno, quietly, readLinkHash, readTextOrNull } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { askGuard, guardLimitMs } from '../trial/guard-process.ts';
import { completeReleases } from '../trial/release-integrity.ts';
import { progressPath, type Trial } from '../trial/trial-file.ts';
import { readInstalled, readTrial } from '../trial/trial-view.ts';
import { requireBuildHash } from './context.ts';

interface RehearsalCheck {
  name: 'known-good' | 'release' | 'guard' | 'space' | 'write' | 'service-manager';
  ok: boolean;
  seen: string;
  wanted: string;
  /** '' if no action is required. */
  next: string;
}

export interface RehearsalResult {
  ok: boolean;
  verb: 'rehearse';
  nodeId: string;
  release: string;
  checks: RehearsalCheck[];
  /** Names the checks that failed. */
  error?: ClusterError;
}

export interface RehearseDeps extends GuardRehearsal {
  nodeId: string;
  /** Hashes the whole tree of releases/<hash> on this disk (P7). Throws ClusterError. */
  verifyRelease(base: string, hash: string): Promise<unknown>;
  diskFreeBytes(base: string): Promise<number>;
  /** Probes the service manager and returns its status for display. Throws if it does not respond. */
  probeServiceManager(): Promise<string>;
}

/** With less free space, the rollback evidence or etcd's next log segment may not fit. */
const wantedFreeBytes = 64 * 1024 * 1024;

/**
 * Checks everything that a rollback needs, and continues after a failed check. Throws ClusterError 'usage' for an
 * invalid release hash. Any other error becomes a failed check.
 */
export async function rehearse(deps: RehearseDeps, request: { release: string }): Promise<RehearsalResult> {
  const { base, own = base, nodeId } = deps;
  const { data, releases } = nodePaths(base);
  const { release } = request;
  requireBuildHash(release);
  const knownGood = readTrial(base)?.knownGood ?? readInstalled(base);
  const checks: RehearsalCheck[] = [];
  const check = async (
    name: RehearsalCheck['name'],
    wanted: string,
    next: string,
    probe: () => CheckOutcome | Promise<CheckOutcome>,
  ): Promise<void> => {
    let outcome: CheckOutcome;
    try {
      outcome = await probe();
    } catch (thrown) {
      const { message, detail } = asClusterError(thrown);
      outcome = { ok: false, seen: detail.seen === undefined ? message : `${message}: ${detail.seen}` };
    }
    checks.push({ name, wanted, ...outcome, next: outcome.ok ? '' : next });
  };

  await check(
    'known-good',
    'the running release is complete and matches its hash',
    'remove the running release and stage it from another node, or import an intact copy',
    () => checkKnownGood(deps, knownGood),
  );
  await check('release', `releases/${release}, complete, or not staged yet`, 'stage it again', () =>
    stagedIsComplete(base, release),
  );
  await check(
    'guard',
    'the guard of the known-good release rolls back a trial with no starts left, and points dist to that release',
    'manually install a build with a working guard (dist -> releases/<hash>), then restart the supervisor',
    () => rehearseRollback(deps, release, knownGood),
  );
  await check('space', `${wantedFreeBytes} bytes free`, 'free up disk space', async () => {
    const free = await deps.diskFreeBytes(base);
    return { ok: free >= wantedFreeBytes, seen: `${free} bytes free` };
  });
  await check(
    'write',
    "files can be created, synced, renamed and removed in this node's directories",
    "make these directories writable for the daemon's user",
    () => canWrite(own === base ? [base, data, releases] : [own, nodePaths(own).data, nodePaths(own).releases]),
  );
  await check('service-manager', 'a response', 'start it: claudecluster supervise --config FILE', async () => ({
    ok: true,
    seen: await deps.probeServiceManager(),
  }));

  const failed = checks.filter((one) => !one.ok);
  const result: RehearsalResult = { ok: failed.length === 0, verb: 'rehearse', nodeId, release, checks };
  const [first] = failed;
  if (first === undefined) return result;
  const names = failed.map((one) => one.name).join(', ');
  const { wanted, next } = first;
  const seen = failed.map((one) => `${one.name}: ${one.seen}`).join('; ');
  const message = `a rollback would not work on ${nodeId}: ${names}`;
  return { ...result, error: new ClusterError('refused', message, { nodeId, seen, wanted, next }) };
}

async function checkKnownGood(deps: RehearseDeps, knownGood: string | null): Promise<CheckOutcome> {
  if (knownGood === null) return { ok: false, seen: 'dist is not a link to a release' };
  if (!completeReleases(deps.base).includes(knownGood)) {
    return { ok: false, seen: `releases/${knownGood} lacks index.js, guard.js or version.json` };
  }
  await deps.verifyRelease(deps.base, knownGood);
  return { ok: true, seen: `releases/${knownGood}: all files match the hash` };
}

function stagedIsComplete(base: string, release: string): CheckOutcome {
  if (!existsSync(join(nodePaths(base).releases, release))) return { ok: true, seen: 'not staged yet' };
  const ok = completeReleases(base).includes(release);
  return { ok, seen: ok ? 'complete' : 'it lacks index.js, guard.js or version.json' };
}

function canWrite(dirs: string[]): CheckOutcome {
  const refused = dirs.flatMap((dir) => {
    const path = join(dir, `.rehearsal-${process.pid}`);
    try {
      writeFileSync(path, 'rehearsal\n', { mode: 0o600, flush: true });
      renameSync(path, `${path}.renamed`);
      unlinkSync(`${path}.renamed`);
      return [];
    } catch (error) {
      for (const name of [path, `${path}.renamed`]) quietly(() => unlinkSync(name));
      return [`${dir}: ${errno(error) || String(error)}`];
    }
  });
  return { ok: refused.length === 0, seen: refused.length === 0 ? 'all directories are writable' : refused.join('; ') };
}

export type CheckOutcome = { ok: boolean; seen: string };

export interface GuardRehearsal {
  base: string;
  /** Where the copy is created. Default: base. */
  own?: string;
  /** The guard to test. Default: the guard of the known-good release. */
  guardFile?: string;
  clock: Clock;
  /** How long the guard may take, ms. Default 20,000. */
  guardTimeoutMs?: number;
}

/** Runs the real guard on a copy of this node's state, and checks that it rolls back. */
export async function rehearseRollback(
  deps: GuardRehearsal,
  release: string,
  knownGood: string | null,
): Promise<CheckOutcome> {
  if (knownGood === null) return { ok: false, seen: 'there is no known-good release' };
  const { run } = nodePaths(deps.own ?? deps.base);
  removeLeftOvers(run);
  const copy = join(run, `rehearsal-${process.pid}-${deps.clock.randomId(4)}`);
  try {
    createTrialCopy(deps, copy, release, knownGood);
    const guard = deps.guardFile ?? join(nodePaths(deps.base).releases, knownGood, 'guard.js');
    const limitMs = guardLimitMs(deps.base, deps.guardTimeoutMs ?? 20_000);
    const answer = await askGuard(guard, copy, 'start', limitMs);
    if (typeof answer === 'string') return { ok: false, seen: `the guard did not respond (${answer})` };
    const { action, release: restored } = answer.result;
    const dist = readLinkHash(nodePaths(copy).dist);
    const trialOpen = readTextOrNull(nodePaths(copy).trial) !== null;
    const ok = action === 'rolled-back' && restored === knownGood && dist === knownGood && !trialOpen;
    const summary = `the guard reported ${action}, releases/${restored}`;
    return { ok, seen: `${summary}; dist -> ${dist ?? 'no release'}${trialOpen ? '; the trial is still open' : ''}` };
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}

/** Creates the state just before a rollback: switched, with no starts left. Releases are linked, not copied. */
function createTrialCopy(deps: GuardRehearsal, copy: string, wanted: string, knownGood: string): void {
  const from = nodePaths(deps.base);
  const to = nodePaths(copy);
  // A rehearsal for the running release needs a different hash for the trial.
  const release = wanted === knownGood ? [...wanted].reverse().join('') : wanted;
  const standIn = release === knownGood ? 'f'.repeat(64) : release;
  for (const dir of [to.releases, to.data, to.run, to.log]) mkdirSync(dir, { recursive: true, mode: 0o700 });
  for (const hash of completeReleases(deps.base)) {
    if (hash !== standIn) symlinkSync(join(from.releases, hash), join(to.releases, hash));
  }
  // The guard must not depend on the trial release, so its files are empty.
  mkdirSync(join(to.releases, standIn));
  for (const name of ['index.js', 'guard.js', 'version.json']) writeFileSync(join(to.releases, standIn, name), '');
  if (existsSync(from.lastRollback)) copyFileSync(from.lastRollback, to.lastRollback);
  const trial: Trial = {
    v: 1,
    id: 'rehearsal',
    service: 'rehearsal',
    updateId: 'rehearsal',
    release: standIn,
    knownGood,
    epoch: 0,
    bootId: readBootId(),
    startedAtMs: deps.clock.nowMs(),
    healthTimeoutMs: 600_000,
    trialMs: 600_000,
    bootsMax: 1,
    armedAt: deps.clock.wallIso(),
  };
  const { id, bootId, startedAtMs } = trial;
  const progress = { v: 1, trial: id, bootsUsed: 1, bootId, startedAtMs, healthyFromMs: startedAtMs, ending: null };
  writeFileSync(to.trial, JSON.stringify(trial));
  writeFileSync(progressPath(copy), JSON.stringify(progress));
  symlinkSync(join('releases', knownGood), to.distBak);
  symlinkSync(join('releases', standIn), to.dist);
}

/** Removes the directories of rehearsals that were killed. */
function removeLeftOvers(run: string): void {
  quietly(() => {
    mkdirSync(run, { recursive: true, mode: 0o700 });
    for (const name of readdirSync(run)) {
      const pid = /^rehearsal-(\d+)-/.exec(name)?.[1];
      if (pid !== undefined && Number(pid) !== process.pid && identify(Number(pid)) === null) {
        rmSync(join(run, name), { recursive: true, force: true });
      }
    }
  });
}
