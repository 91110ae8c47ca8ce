/** Learns from a service's deployments how long their parts take. Pure. */

import { z } from 'zod';
import { sum } from '../../base/sum.ts';
import type { ReleaseSettings, RotationTiming } from '../../ports/deployment.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { DeploymentRecord, HostTask } from './record.ts';

const ms = z.number().nonnegative();

export const paceSchema = z.looseObject({
  /** A host's staging without the transfer. */
  checkMs: ms,
  /** How fast a host fetches and stores missing contents, before compression. */
  bytesPerS: z.number().positive(),
  /** From the activation until the instance is healthy. */
  startMs: ms,
  /** Everything else that a wave of hosts takes beside its drain and soak. */
  restMs: ms,
  /** `releaseCommand` and `afterCommand` together. */
  jobsMs: ms,
});

/** What the parts of a service's deployments took. */
export type Pace = z.infer<typeof paceSchema>;

/** A small machine checks 50 MB a second. */
export function guessPace({ sizeBytes }: ReleaseSettings): Pace {
  return { checkMs: 300 + sizeBytes / 50_000, bytesPerS: 20_000_000, startMs: 1_500, restMs: 500, jobsMs: 2_000 };
}

/** Each node that has the release serves two others at a time, so their number triples with every round. */
export function roundsOf(fetching: number, sources: number): number {
  let rounds = 1;
  for (let holders = 3 * Math.max(1, sources); holders < fetching + sources; holders *= 3) rounds += 1;
  return rounds;
}

const median = (values: number[]): number => values.toSorted((one, two) => one - two)[values.length >> 1] ?? 0;

/** The time that a wave of hosts waits on purpose. */
export const waitsMs = (soakMs: number, { drainMs = 0, settleMs = 0 }: Partial<RotationTiming> = {}): number =>
  drainMs + Math.max(soakMs, settleMs);

/** In a deployment that overlaps, the first host has a wave of its own. */
export const wavesOf = (hosts: number, atOnce: number, overlap = false): number =>
  overlap && hosts > 0 ? 1 + Math.ceil((hosts - 1) / atOnce) : Math.ceil(hosts / atOnce);

/** A wave loses at most this much between its measured parts. More is a pause, or a wait for another deployment, ms. */
const maxGapsMs = 3_000;

/** Returns the pace after a deployment has ended. Only a user's successful `deploy` changes it. */
export function paceAfter(before: Pace | undefined, record: DeploymentRecord): Pace | undefined {
  const { action, settings, sources = [], sendBytes = 0, soakMs, jobs, overlap, beside } = record.deployment;
  const rotation = overlap ? undefined : record.deployment.rotation;
  const tasks = record.tasks.filter(({ phase, to }) => phase === 'committed' && to !== emptyRelease);
  const counts = action === 'deploy' && record.kind === 'update' && record.outcome === 'committed';
  // A new leader has measured only a part of each wait.
  if (!counts || settings === undefined || tasks.length === 0 || record.leaderMoves > 0) return before;
  const typical = (of: HostTask[], ...parts: string[]): number =>
    median(of.map(({ durations }) => sum(parts.map((part) => durations[part] ?? 0))));
  const pace = {
    ...(before ?? guessPace(settings)),
    startMs: beside?.healthyAfterMs ?? typical(tasks, 'activate', 'health'),
  };

  const fetched = tasks.filter(({ nodeId }) => !sources.includes(nodeId));
  const stageMs = typical(fetched.length > 0 ? fetched : tasks, 'stage');
  const bytes = sendBytes / Math.max(1, fetched.length);
  // One time cannot tell both figures, so it corrects the one that has probably caused most of it.
  if (bytes >= Math.max(1_000_000, settings.sizeBytes / 10)) {
    pace.checkMs = Math.min(pace.checkMs, stageMs / 2);
    pace.bytesPerS = Math.ceil((1000 * bytes) / Math.max(1, stageMs - pace.checkMs));
  } else pace.checkMs = Math.max(0, stageMs - (1000 * bytes) / pace.bytesPerS);

  const waves = wavesOf(tasks.length, record.options.maxUnavailableWorkers, overlap);
  const explainedMs =
    roundsOf(fetched.length, sources.length) * stageMs +
    (overlap ? 1 : waves) * pace.startMs +
    waves * waitsMs(soakMs, rotation);
  const leftMs = Math.max(0, Date.parse(record.endedAt) - Date.parse(record.startedAt) - explainedMs);
  const switchMs = overlap ? typical(tasks, 'activate', 'health') : 0;
  const measuredMs = Math.max(0, typical(tasks, 'drain', 'stability', 'commit') - soakMs) + switchMs;
  const isPlain = jobs === undefined && !record.options.canary;
  pace.restMs = Math.min(leftMs / waves, measuredMs + (isPlain ? maxGapsMs : 0));
  if (jobs !== undefined && !record.options.canary) pace.jobsMs = leftMs - waves * pace.restMs;
  return (
    paceSchema.safeParse(
      Object.fromEntries(Object.entries(pace).map(([key, value]) => [key, Math.round(Number(value))])),
    ).data ?? before
  );
}
