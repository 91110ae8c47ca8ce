/** One chain while a host works on it: the state that its lanes share, and what it reports. */
import { join } from 'node:path';
import { quietly, writeJsonAtomic } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import {
  type DataPart,
  dataParts,
  type Round,
  type RoundPart,
  type RoundsProblem,
  type RoundsState,
} from '../../ports/rounds.ts';
import type { RepositoryKeys, RoundsPlan, SnapshotContents } from '../../ports/snapshots.ts';
import { coveredSpans } from '../../services/rounds/moments.ts';
import { roundsDirOf, roundsStateFile } from '../../services/rounds/state-file.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { dayMs, hostOf } from '../../services/snapshots/retention.ts';
import type { ConductorDeps } from '../snapshots/ports.ts';
import type { Conductor } from '../snapshots/step.ts';
import { type Progress, writeProgress } from './files.ts';
import { backoffMs } from './schedule.ts';

/** 'quick' makes the rounds of the plan's interval. 'data' saves the slower parts, and 'whole' releases and bases. */
export const lanes = ['quick', 'data', 'whole'] as const;
export type Lane = (typeof lanes)[number];

export interface RoundsDeps {
  /** The lanes run their steps at the same time. */
  conductorOf(lane: Lane): ConductorDeps;
  log(line: string): void;
}

/** What can fail: a part, the quick lane's upload with its checks, or the thinning. */
export type Work = RoundPart | 'round' | 'thinning';

interface Failure extends RoundsProblem {
  count: number;
  retryAtMs: number;
}

export interface Chain {
  deps: RoundsDeps;
  runs: Record<Lane, Conductor>;
  plan: RoundsPlan;
  keys: RepositoryKeys;
  progress: Progress;
  known: Round[];
  /** The data that the service has, with the interval of each part. */
  intervals: Partial<Record<DataPart, number>>;
  failures: Map<Work, Failure>;
  /** The saves that wait for a slow lane, and those that run there. */
  waiting: Map<RoundPart, () => Promise<void>>;
  running: Set<RoundPart>;
  scannedAtMs?: number;
  uploadedAtMs?: number;
  /** Its list of files is too long to read for each round. */
  described?: { hash: string; release: SnapshotContents['release'] };
  /** Starts the next round of the quick lane at once. */
  urge(): void;
}

export function createRuns(deps: RoundsDeps, signal: AbortSignal): Record<Lane, Conductor> {
  const hidden = new Set<string>();
  const runOf = (lane: Lane): Conductor => {
    const conductor = deps.conductorOf(lane);
    return {
      ...conductor,
      id: lane,
      work: join(roundsDirOf(conductor.store), lane),
      metaDir: `${conductor.metaDir}-${lane}`,
      signal,
      onProgress() {},
      hide(values) {
        for (const value of values) hidden.add(value);
      },
      mask: (text) => createMask([...hidden])(text).replace(/\p{Cc}+/gu, ' '),
    };
  };
  return { quick: runOf('quick'), data: runOf('data'), whole: runOf('whole') };
}

export const lastRoundOf = ({ known, progress }: Chain): Round | undefined =>
  known.findLast(({ chain }) => chain === progress.chain);

export function recordFailure({ deps, runs, plan, failures }: Chain, work: Work, thrown: unknown): void {
  const { clock, mask } = runs.quick;
  const { message, detail } = asClusterError(thrown);
  const why = mask(detail.seen && !message.includes(detail.seen) ? `${message}: ${detail.seen}` : message);
  const { since = clock.wallIso(), count = 0, why: former } = failures.get(work) ?? {};
  if (why !== former) deps.log(`rounds: ${why}`);
  failures.set(work, {
    since,
    why: why.slice(0, 1000),
    next: mask(detail.next ?? 'the host tries again by itself').slice(0, 1000),
    count: count + 1,
    retryAtMs: clock.nowMs() + backoffMs(count + 1, plan.everyMs),
  });
}

/** Returns undefined if the work has failed. Only `succeed` ends a failure. Never rejects. */
export async function attempt<T>(chain: Chain, work: Work, run: () => Promise<T>): Promise<T | undefined> {
  try {
    return await run();
  } catch (thrown) {
    if (!chain.runs.quick.signal.aborted) recordFailure(chain, work, thrown);
    return undefined;
  }
}

export function succeed({ deps, failures }: Chain, work: Work): void {
  if (failures.delete(work)) deps.log(`rounds: ${work} succeeds again`);
}

/** Another host of this cluster has its own data, unless the service has moved from there. */
function ownHistory({ known, plan }: Chain): Round[] {
  const closed = new Set(known.filter(({ closes }) => closes).map(({ chain }) => chain));
  return known.filter((one) => hostOf(one) === hostOf(plan) || one.cluster !== plan.cluster || closed.has(one.chain));
}

function stateOf(chain: Chain): RoundsState {
  const { plan, progress, intervals, failures } = chain;
  const unchanged = progress.unchangedUntil ? { chain: progress.chain, until: progress.unchangedUntil } : undefined;
  const from = new Date(Date.parse(chain.runs.quick.clock.wallIso()) - plan.days * dayMs).toISOString();
  const spans = coveredSpans(ownHistory(chain), unchanged)
    .filter(({ to }) => to >= from)
    .map((span) => (span.from < from ? { ...span, from } : span));
  const parts = dataParts.flatMap((part) => {
    const [everyMs, savedUntil] = [intervals[part], progress.parts[part]?.savedUntil];
    return everyMs === undefined ? [] : [[part, { everyMs, ...(savedUntil && { savedUntil }) }]];
  });
  // A single failed thinning does no harm, and an idle service would report it forever.
  const lasting = [...failures].filter(([work, { count }]) => work !== 'thinning' || count > 1);
  // A failure of the round is also the cause of the others.
  const failure = failures.get('round') ?? failures.get('base') ?? lasting[0]?.[1];
  return {
    revision: plan.revision,
    spans,
    parts: Object.fromEntries(parts),
    ...(unchanged && { unchanged }),
    ...(failure && { problem: { since: failure.since, why: failure.why, next: failure.next } }),
  };
}

/** A full disk must not end the rounds. Never throws. */
export function publish(chain: Chain): void {
  const { base, disk } = chain.runs.quick;
  quietly(() => writeProgress(base, chain.progress));
  quietly(() => writeJsonAtomic(roundsStateFile(base), stateOf(chain), disk));
}
