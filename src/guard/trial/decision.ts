/**
 * The input and output of a guard decision as plain data, with the queries on the input that all decisions share. Pure.
 */
import type { Holder } from './holders-file.ts';
import type { HealthyMarker, LastExit, RollbackCause, Trial, TrialProgress } from './trial-file.ts';

export type DistState =
  | { kind: 'link'; hash: string | null /** Points to a runnable directory outside releases/. */; foreign: boolean }
  | { kind: 'directory' }
  | { kind: 'missing' };

export interface TrialInput {
  /** 'start': before the daemon starts. 'tick': while it runs. 'verb': a node command that holds the command lock. */
  reason: 'start' | 'tick' | 'verb';
  trialText: string | null;
  endingText: string | null;
  progressText: string | null;
  probationText: string | null;
  probationEndingText: string | null;
  probationCountText: string | null;
  /** Content of `data/starts.json`, which counts starts outside a trial since the release was last healthy. */
  startsText: string | null;
  dist: DistState;
  /** Null if the link is missing. `hash` is null if it does not point to a release. */
  distBak: { hash: string | null } | null;
  /** Releases with index.js, guard.js and version.json, newest first. It leaves out those in `unsupported`. */
  complete: string[];
  /** Releases of claudecluster that are too old to start. Default: none. */
  unsupported?: string[];
  /** Releases committed on this node, latest first. */
  committed: string[];
  /** Releases verified in this run: '' if intact, otherwise a description of the damage. */
  verified: Record<string, string>;
  /** The last known release of other nodes. Default: none. */
  holders?: Holder[];
  /** State of an interrupted conversion of dist: the intended hash, and whether the old directory still exists. */
  convertingTo: string | null;
  convertingDir: boolean;
  /** Releases that failed on this node. They are chosen last. */
  avoid: string[];
  /** Releases below the floor of a service. `dist` is never switched to one of them. Default: none. */
  barred?: string[];
  bootId: string;
  nowMs: number;
  marker: HealthyMarker | null;
  /** How the last process ended. Default: not known. */
  lastExit?: LastExit | null;
  /** Another process holds the command lock, so apparent leftovers may be its work in progress. */
  commandRunning: boolean;
}

/** The trial or probation that a rollback ends. */
export type EndedTrial = Pick<Trial, 'id' | 'updateId' | 'release' | 'knownGood' | 'epoch'>;

/** One change of the disk. Names are relative to the base. `bestEffort`: its failure does not stop the rest. */
export type Effect =
  | { do: 'claim'; from: string; to: string }
  | { do: 'rename'; from: string; to: string; bestEffort?: true }
  | { do: 'link'; name: string; hash: string }
  | { do: 'remove'; name: string; bestEffort?: true }
  | { do: 'write'; name: string; value: unknown; bestEffort?: true }
  /** Marks a release as damaged, so that the daemon reports it and it is staged again. */
  | { do: 'mark'; release: string; why: string; bestEffort: true }
  /** Removes a release from the list of committed releases. */
  | { do: 'forget'; hash: string; bestEffort: true }
  | {
      do: 'evidence';
      trial: EndedTrial | null;
      cause: RollbackCause;
      why: string;
      to: string | null;
      bestEffort: true;
    };

type DecisionKind =
  | 'verify'
  | 'start'
  | 'count'
  | 'watch'
  | 'rebase'
  | 'clear'
  | 'roll-back'
  | 'finish'
  | 'repair'
  | 'keep'
  | 'probation'
  | 'stuck';

export interface Decision {
  kind: DecisionKind;
  /** The reason, for the log. */
  why: string;
  effects: Effect[];
  /** Whether to decide again after the effects are applied. */
  again: boolean;
  /** Whether the effects require the command lock. */
  needsLock: boolean;
  /** The hash of the release to run, 'dist' if `dist` is not a link to a release, or null if nothing can run. */
  run: string | 'dist' | null;
  /** The release to run if the effects cannot be written. */
  fallback: string | 'dist' | null;
  rollback: { trial: EndedTrial | null; cause: RollbackCause; why: string } | null;
  /** A release that the guard must verify before a decision is possible. */
  verify?: string;
}

/** Defaults for a decision without effects. */
export const noEffects = { effects: [] as Effect[], again: false, needsLock: false, rollback: null };

/** The hash that dist points to, or null if it is not a link to a release. */
export function distHash(input: TrialInput): string | null {
  return input.dist.kind === 'link' ? input.dist.hash : null;
}

/**
 * Maximum number of uncounted starts in a trial. Endless external restarts must not keep a node on trial forever (P3).
 */
export const maxSparedStarts = 3;

/**
 * Whether systemd was told to stop or restart the last process of this release (by an operator, a host upgrade or a
 * shutdown). That is not the release's fault, so the next start does not count. Each exit excuses one start: `seen` is
 * the time of the last exit that did.
 */
export function wasStoppedExternally({ lastExit }: TrialInput, release: string, seen: string | undefined): boolean {
  return lastExit?.outside === true && lastExit.release === release && lastExit.at !== seen;
}

/** Whether external stops disrupted this trial. If so, the release is not blamed for the rollback (P10). */
export function wasDisruptedExternally(
  input: TrialInput,
  release: string,
  { spared = 0, exitSeen }: TrialProgress,
): boolean {
  return spared >= maxSparedStarts || wasStoppedExternally(input, release, exitSeen);
}
