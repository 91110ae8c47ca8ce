/**
 * The guard of an installed host. It makes the usual decisions (src/guard/trial/), but comes with the package and runs as
 * root. `start` runs before each start of the daemon, and `ended` after each exit. `watch` runs during a trial, in its
 * own unit and cgroup.
 */
import { existsSync, watch } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { monotonicMs, readBootId } from '../../base/boot.ts';
import { type Disk, quietly, readLinkHash } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { startLine } from '../../guard/trial/evidence.ts';
import { type GuardResult, needsRestart, runGuard } from '../../guard/trial/guard.ts';
import { hasTrialOrProbation, openProbation, openTrial } from '../../guard/trial/trial-view.ts';
import { runsOtherRelease, watchDeadlines } from '../../guard/trial/watch.ts';
import type { Clock } from '../../ports/clock.ts';
import { daemonUnit } from '../../systemd/host-paths.ts';
import type { LogContext, RootLog } from '../../systemd/program-ports.ts';
import type { Owner } from '../as-owner.ts';
import {
  copyHealthMarker,
  copyHolders,
  copyJournal,
  readStart,
  recordDaemonExit,
  recordDaemonStart,
} from './daemon-state.ts';
import { selectRuntime } from './select-runtime.ts';

export interface HostGuardDeps {
  base: string;
  own: string;
  run: string;
  owner: Owner;
  disk: Disk;
  clock: Clock;
  log: RootLog;
  /** Restarts the daemon's unit. */
  restart(): Promise<void>;
}

/** Formats `start.env`, the systemd environment file that tells the launcher what to start. */
function formatStartEnv(base: string, { run, damaged }: GuardResult): string {
  const plain = (text: string): string => text.replace(/[^ -~]|["\\$`]/g, ' ');
  const node = selectRuntime(base, run);
  const rows = { CLAUDECLUSTER_RUN: run ?? '', CLAUDECLUSTER_RUNTIME: node, CLAUDECLUSTER_DAMAGED: damaged?.why ?? '' };
  const entries = Object.entries(rows).filter(([, value]) => value !== '');
  return entries.map(([name, value]) => `${name}="${plain(value)}"\n`).join('');
}

/** The poll interval during a trial, in ms. */
const pollMs = 500;
/** The delay after a check that changed nothing, in ms. It has logged the reason, and needs an operator. */
const retryMs = 2_000;
/** The number of restart attempts, and the wait for each, which exceeds the unit's TimeoutStopSec. */
const restarts = { times: 5, eachMs: 20_000 };

function guard(deps: HostGuardDeps, reason: 'start' | 'tick'): GuardResult {
  const { base, owner, disk, clock } = deps;
  copyHealthMarker(deps, owner, disk);
  copyHolders(deps, owner, disk);
  if (hasTrialOrProbation(base)) copyJournal(base, disk);
  return runGuard({ base, reason, bootId: readBootId(), nowMs: monotonicMs(), wallIso: clock.wallIso(), disk });
}

/** Returns the log fields of the open update; empty if there is none or its file is damaged. Never throws. */
export function openUpdate(base: string): LogContext {
  const open = openTrial(base) ?? openProbation(base);
  return open === null ? {} : { updateId: open.updateId, epoch: open.epoch };
}

/**
 * Runs before each start: counts it, rolls back if necessary, and records which release to start. The record goes to
 * `run`, so that a full disk cannot leave a stale one. Throws if that write fails too; the launcher then uses `dist`.
 */
export function beforeStart(deps: HostGuardDeps): GuardResult {
  const { run, disk, clock, log } = deps;
  // Read this first, because the guard may end the trial.
  const about = openUpdate(deps.base);
  const result = guard(deps, 'start');
  const { release } = result;
  disk.mkdir(run);
  const next = join(run, `.start.env.${process.pid}`);
  disk.create(next, formatStartEnv(deps.base, result), 0o644);
  disk.rename(next, join(run, 'start.env'));
  recordDaemonStart(run, { bootId: readBootId(), atMs: clock.nowMs(), release }, disk);
  for (const note of result.notes) log(note, about);
  log(startLine(release ?? 'none', clock.wallIso()), about);
  return result;
}

/** Runs after each exit. `outside` is true if the stop was requested through systemd. */
export function afterExit(deps: HostGuardDeps, env: NodeJS.ProcessEnv, outside = false): void {
  const { owner, disk, clock } = deps;
  copyHealthMarker(deps, owner, disk);
  recordDaemonExit(deps, env, { at: clock.wallIso(), outside }, disk);
}

/** With the unit's RestartSec, the pause between two starts of a daemon that keeps crashing, in ms. */
const crashPauseMs = 450;

/** A crash loop must not take up the host. A trial has only a few starts, and each pause would delay its rollback. */
export async function pauseBeforeRestart({ base, clock }: Pick<HostGuardDeps, 'base' | 'clock'>): Promise<void> {
  if (!existsSync(nodePaths(base).trial)) await clock.sleep(crashPauseMs);
}

/** Calls `onExit` whenever an exit of the daemon is recorded. Does nothing if the host cannot watch files. */
export function onDaemonExit(base: string, onExit: () => void): void {
  const { lastExit } = nodePaths(base);
  quietly(() => {
    const watcher = watch(dirname(lastExit), { persistent: false }, (_, name) => {
      if (name === basename(lastExit)) onExit();
    });
    watcher.on('error', () => watcher.close());
  });
}

/** Watches the deadlines until the trial has ended and the installed release runs (P3). Failed steps are retried. */
export async function watchTrial(deps: HostGuardDeps): Promise<void> {
  const { base, run, owner, disk, clock, log } = deps;
  await watchDeadlines({
    base,
    bootId: readBootId(),
    clock,
    pollMs,
    refresh() {
      copyHealthMarker(deps, owner, disk);
      return true;
    },
    runGuard() {
      // Read this first, because the guard may end the trial.
      const about = openUpdate(base);
      const result = guard(deps, 'tick');
      if (result.action !== 'nothing') log(`${result.action}: ${result.notes.join('; ')}`, about);
      return { result, about };
    },
    holdOffMs: ({ result }) => (result.action === 'nothing' || needsRestart(result) ? 0 : retryMs),
    async restartIfNeeded(dueInMs, check) {
      if (check !== null && needsRestart(check.result))
        await restartUntilRunning(deps, check.result.release, check.about);
      if (dueInMs === null && runsOtherRelease(base, readStart(run)?.release ?? null))
        await restartUntilRunning(deps, readLinkHash(nodePaths(base).dist));
    },
    afterPoll: (dueInMs) => dueInMs === null,
  });
}

/** Restarts the daemon until `release` is the one that started last. */
async function restartUntilRunning(
  { run, clock, log, restart }: HostGuardDeps,
  release: string | null,
  about: LogContext = {},
): Promise<void> {
  const runs = (): boolean => readStart(run)?.release === release;
  for (let time = 0; time < restarts.times && !runs(); time += 1) {
    await restart().catch((thrown: unknown) => log(`the daemon cannot be restarted: ${String(thrown)}`, about));
    for (let waited = 0; waited < restarts.eachMs && !runs(); waited += pollMs) await clock.sleep(pollMs);
  }
  if (!runs()) log(`the daemon was not restarted; run: systemctl restart ${daemonUnit}`, about);
}
