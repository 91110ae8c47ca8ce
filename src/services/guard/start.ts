/** What a service manager calls around each run of a service. Neither function throws for a disk error. */
import { quietly, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError } from '../../errors.ts';
import type { GuardDeps } from '../../host/trial/guard.ts';
import { progressPath, type Trial, type TrialProgress } from '../../host/trial/trial-file.ts';
import { openTrial, readInstalled } from '../../host/trial/trial-view.ts';
import { crashCounting, type ServiceSpec } from '../../ports/services.ts';
import { emptyRelease } from '../base-directory.ts';
import { openRevision } from '../secrets/revisions.ts';
import { environmentCause } from './external-cause.ts';
import {
  isStopped,
  type ProcessRecord,
  readProcess,
  readProgress,
  readRevisions,
  specOf,
  writeRunFile,
} from './files.ts';
import { stopDelayMs } from './instance.ts';
import type { ServiceGuardDeps } from './ports.ts';
import { factsOf, markHealthy, runServiceGuard } from './run.ts';

export interface StartPlan {
  incarnation: string;
  release: string;
  /** null: run nothing until the next `ServiceUnit.restart`. `why` has the reason. `secrets` is plain text. */
  run: { dir: string; spec: ServiceSpec; port: number | null; secrets: Record<string, string> } | null;
  why: string;
  /** What the guard did, for the log. */
  notes: string[];
}

/** Counts the start or rolls back, selects the release, and records a new incarnation. The old process has ended. */
export function beforeStart(deps: ServiceGuardDeps): StartPlan {
  const { base, bootId, clock } = deps;
  quietly(() => deps.disk.mkdir(nodePaths(base).run));
  const trial = openTrial(base);
  const usedBefore = trial === null ? 0 : (readProgress(base, trial)?.bootsUsed ?? 0);
  const result = runServiceGuard(deps, 'start', trial === null ? undefined : prepareTrial(deps, trial));
  const release = result.release ?? readInstalled(base) ?? emptyRelease;
  const spec = specOf(base, release);
  const port = spec === null ? null : (deps.unit.portOf?.(spec) ?? spec.port);
  const revision = readRevisions(base, result).installed;
  const stopped = isStopped(base, release, revision);
  const dir = stopped || spec === null ? null : result.run;
  // Without its secrets, an application could fall back to insecure defaults.
  const { secrets, problem } = decrypt(deps, dir === null ? '' : revision);
  const run = dir === null || spec === null || problem !== '' ? null : { dir, spec, port, secrets };
  const open = result.trial?.release === release ? openTrial(base) : null;
  const trialId = open !== null && (open.secrets ?? revision) === revision ? open.id : '';
  const previous = readProcess(deps);
  const { crashes, byHand, portWasTaken } =
    trialId !== '' && previous?.trialId === trialId ? previous : { crashes: 0, byHand: false, portWasTaken: false };
  const continues = trialId === '' && previous?.release === release && (previous.secrets ?? '') === revision;
  const record: ProcessRecord = {
    incarnation: clock.randomId(16),
    release,
    state: run === null ? 'stopped' : 'running',
    why: run === null ? problem || whyIdle(release, stopped) : '',
    startedAtMs: clock.nowMs(),
    port,
    ...(revision === '' ? {} : { secrets: revision }),
    ...(continues && previous.recentCrashes && { recentCrashes: previous.recentCrashes }),
    bootId,
    trialId,
    counted: (result.trial?.bootsUsed ?? 0) > usedBefore,
    crashes,
    byHand,
    portWasTaken: portWasTaken || (trialId !== '' && factsOf(deps, release).portTaken === true),
  };
  writeRunFile(deps, 'process.json', record);
  if (release === emptyRelease) markHealthy(deps, record);
  return { incarnation: record.incarnation, release, run, why: record.why, notes: result.notes };
}

function decrypt(deps: ServiceGuardDeps, revision: string): { secrets: Record<string, string>; problem: string } {
  try {
    return { secrets: openRevision(deps, revision), problem: '' };
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return { secrets: {}, problem: [message, detail.next].filter(Boolean).join('; next: ').slice(0, 500) };
  }
}

function whyIdle(release: string, stopped: boolean): string {
  if (release === emptyRelease) return 'no release is deployed on this node';
  return stopped ? 'stopped by `claudecluster stop`' : 'the installed release cannot be read; deploy it again';
}

/** Moves the deadlines by the time that the old process took to stop. Returns a rollback if the trial cannot start. */
function prepareTrial(deps: ServiceGuardDeps, trial: Trial): GuardDeps['rollback'] {
  if (readInstalled(deps.base) !== trial.release) return undefined;
  const startedAtMs = trial.startedAtMs + stopDelayMs(deps, trial);
  if (startedAtMs > trial.startedAtMs) changeProgress(deps, trial, () => ({ startedAtMs, healthyFromMs: startedAtMs }));
  const cause = environmentCause(factsOf(deps, trial.release, trial.secrets));
  return cause === null ? undefined : { cause: 'operator', why: `not started: ${cause.seen}` };
}

function changeProgress(
  deps: ServiceGuardDeps,
  trial: Trial,
  change: (before: TrialProgress) => Partial<TrialProgress>,
): void {
  const before = readProgress(deps.base, trial);
  if (before !== null)
    quietly(() => writeJsonAtomic(progressPath(deps.base), { ...before, ...change(before) }, deps.disk));
}

export interface ServiceExit {
  /**
   * - itself: it exited, crashed, or was killed for exceeding a limit.
   * - requested: by `ServiceUnit.restart`.
   * - by-hand: any other stop or restart through the service manager, including a shutdown.
   * - never-ran: the service manager did not carry out the start.
   */
  how: 'itself' | 'requested' | 'by-hand' | 'never-ran';
  exitCode: number | null;
  signal: string | null;
  /** Replaces the exit status as the reason, such as "out of memory". */
  why?: string;
  /** The start that ended. Default: the latest. */
  incarnation?: string;
}

/** Records how the latest start ended. Call it before the next `beforeStart`. Only the first call has an effect. */
export function afterExit(deps: ServiceGuardDeps, exit: ServiceExit): void {
  const latest = readProcess(deps);
  if (latest?.state !== 'running' || (exit.incarnation ?? latest.incarnation) !== latest.incarnation) return;
  const { how, exitCode, signal } = exit;
  const stoppedManually = how === 'by-hand';
  const trial = openTrial(deps.base);
  const why = describeExit(exit).slice(0, 500);
  const atMs = [...(latest.recentCrashes?.atMs ?? []), deps.clock.nowMs()].slice(-crashCounting.max);
  writeRunFile(deps, 'process.json', {
    ...latest,
    ...(how === 'itself' && trial?.id !== latest.trialId && { recentCrashes: { atMs, why } }),
    state: stoppedManually ? 'stopped' : 'exited',
    why,
    crashes: latest.crashes + Number(how === 'itself'),
    byHand: latest.byHand || stoppedManually,
    portWasTaken:
      latest.portWasTaken ||
      (how === 'itself' && latest.trialId !== '' && factsOf(deps, latest.release).portTaken === true),
  } satisfies ProcessRecord);
  if (trial?.id !== latest.trialId) return;
  if (how !== 'never-ran') {
    const lastExit = { release: latest.release, exitCode, signal, at: deps.clock.wallIso(), outside: stoppedManually };
    quietly(() => writeJsonAtomic(nodePaths(deps.base).lastExit, lastExit, deps.disk));
  } else if (latest.counted)
    changeProgress(deps, trial, ({ bootsUsed }) => ({ bootsUsed: Math.max(0, bootsUsed - 1) }));
}

export function describeExit({ how, why, exitCode, signal }: ServiceExit): string {
  if (why !== undefined) return why;
  if (how !== 'itself')
    return { requested: 'restarting', 'by-hand': 'stopped by hand', 'never-ran': 'not started' }[how];
  if (signal !== null) return `killed by ${signal}`;
  return exitCode === null ? 'exited' : `exit code ${exitCode}`;
}
