/**
 * A process that did not end by itself: somebody had systemd stop or restart it (a person, an upgrade of the host, a shutdown). That says
 * nothing against its release, so the start after it does not count. Pure.
 */
import type { TrialInput } from './decision.ts';
import type { TrialProgress } from './trial-file.ts';

/**
 * Maximum number of uncounted starts in a trial. Endless external restarts must not keep a node on trial forever (P3).
 */
export const sparedMost = 3;

/**
 * Whether systemd was told to stop or restart the last process of this release (by an operator, a host upgrade or a
 * shutdown). That is not the release's fault, so the next start does not count. Each exit excuses one start: `seen` is
 * the time of the last exit that did.
 */
export function endedOutside({ lastExit }: TrialInput, release: string, seen: string | undefined): boolean {
  return lastExit?.outside === true && lastExit.release === release && lastExit.at !== seen;
}

/** Whether external stops disrupted this trial. If so, the release is not blamed for the rollback (P10). */
export function disturbed(input: TrialInput, release: string, { spared = 0, exitSeen }: TrialProgress): boolean {
  return spared >= sparedMost || endedOutside(input, release, exitSeen);
}
