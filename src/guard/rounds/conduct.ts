/**
 * Makes the rounds of one service for as long as its host has a plan (design/snapshots.md). This file decides when a
 * chain begins, pauses and ends, and drives its lanes.
 * - tasks.ts, files.ts: the plan, and what else the host keeps on its disk
 * - chain.ts: the state that the lanes share, and the report
 * - turn.ts: one turn of the quick lane, at the intervals of schedule.ts
 * - postgres.ts, parts.ts, scan.ts: the log and its bases; files, SQLite and Redis; whether they have changed
 * - upload.ts, thin.ts: one round in the repository, and the deletion of old ones
 * - pause.ts: the exclusion of swaps
 */
import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync } from 'node:fs';
import { changeStampOf, orElse, quietly, writeJsonAtomic } from '../../base/files.ts';
import { unlockInBackground } from '../../base/lock.ts';
import { linkSignals, withSignals } from '../../base/signals.ts';
import { asClusterError } from '../../errors.ts';
import type { RoundPart } from '../../ports/rounds.ts';
import type { RepositoryKeys, RoundsPlan } from '../../ports/snapshots.ts';
import { deleteTrees } from '../../release/trash.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { readRoundsState, roundsStateFile } from '../../services/rounds/state-file.ts';
import { openRepositoryKeys } from '../../services/snapshots/open-keys.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { readSeal } from '../service/start/seal.ts';
import { createState } from '../snapshots/aside.ts';
import type { ConductorDeps } from '../snapshots/ports.ts';
import { requireCurrentData } from '../snapshots/saved-instance.ts';
import { attempt, type Chain, createRuns, type Lane, lastRoundOf, publish, type RoundsDeps, succeed } from './chain.ts';
import { type Progress, planFile, readKnownRounds, readPlan, readProgress, writeProgress } from './files.ts';
import { isPaused, lockRounds } from './pause.ts';
import { spooledLog } from './postgres.ts';
import { thinIfDue } from './thin.ts';
import { stampMeta, takeTurn } from './turn.ts';
import { contentsOf, needsOf, uploadRound } from './upload.ts';

const watchMs = 1_000;
/** A clock that goes back by more would put new rounds before old ones. */
const clockSlackMs = 5_000;
const slowLanes: [Lane, RoundPart[]][] = [
  ['data', ['sqlite', 'files', 'redis']],
  ['whole', ['release', 'base']],
];

interface Order {
  plan: RoundsPlan;
  keys: RepositoryKeys;
  /** Identifies the repository and this host's name in it. */
  repository: string;
}

/** Returns null without a plan. Throws ClusterError. */
function readOrder(host: ConductorDeps): Order | null {
  const plan = readPlan(host.base);
  if (plan === null) return null;
  const { keys } = openRepositoryKeys(host, plan.keys);
  const named = JSON.stringify([keys.repository, plan.cluster, plan.nodeId]);
  return { plan, keys, repository: createHash('sha256').update(named).digest('hex') };
}

/** It changes with each swap. A new directory may get the inode of a deleted one. Never throws. */
function identifyDirectory({ state }: ConductorDeps): string {
  const stats = orElse(() => lstatSync(state, { bigint: true }), null);
  return `${stats?.ino} ${stats?.birthtimeNs}`;
}

const isSealed = ({ base }: ConductorDeps): boolean => readSeal(base) !== undefined;
const mustWait = (host: ConductorDeps): boolean =>
  isPaused(host) || isSealed(host) || releaseOfData(host.base).release === emptyRelease;

const newProgress = (host: ConductorDeps, { repository }: Order): Progress => ({
  v: 1,
  chain: host.clock.randomId(8),
  repository,
  directory: identifyDirectory(host),
  keptFrom: '',
  parts: {},
  files: { count: 0, changedBytes: 0 },
  sqlite: { paths: [] },
});

function openChain(deps: RoundsDeps, { plan, keys, repository }: Order, signal: AbortSignal): Chain {
  const runs = createRuns(deps, signal);
  const { base } = runs.quick;
  runs.quick.hide([keys.password, keys.s3?.secretAccessKey ?? '']);
  const stored = readProgress(base);
  const continues = stored?.repository === repository;
  return {
    ...{ deps, runs, plan, keys },
    progress: continues ? stored : newProgress(runs.quick, { plan, keys, repository }),
    known: continues ? readKnownRounds(base) : [],
    intervals: {},
    failures: new Map(),
    waiting: new Map(),
    running: new Set(),
    urge() {},
  };
}

/** Only this host knows that the idle time before the end of a chain is covered. It tries once to say so. Never rejects. */
async function closeChain(chain: Chain): Promise<void> {
  const { progress } = chain;
  const last = lastRoundOf(chain);
  if (last === undefined || last.closes || !progress.isWhole) return;
  const contents = spooledLog(chain)?.contents ?? contentsOf([]);
  const times = [last.at, progress.unchangedUntil ?? last.at, contents.log?.until ?? last.at];
  const endMs = Math.max(...times.map((time) => Date.parse(time)));
  // The next round of an unsealed host opens the chain again.
  delete progress.meta;
  await attempt(chain, 'round', () =>
    uploadRound(chain, chain.runs.quick, contents, new Date(endMs + 1).toISOString()),
  );
}

/** Closes the chain of the stored plan, while no lane runs. Throws ClusterError. */
export async function closeRounds(deps: RoundsDeps, signal: AbortSignal): Promise<void> {
  const host = deps.conductorOf('quick');
  const order = readOrder(host);
  if (order === null) return;
  const chain = openChain(deps, order, signal);
  await closeChain(chain);
  quietly(() => writeProgress(host.base, chain.progress));
}

function hasClockGoneBack(chain: Chain): boolean {
  const lastMs = Date.parse(lastRoundOf(chain)?.at ?? '');
  return lastMs - Date.parse(chain.runs.quick.clock.wallIso()) > clockSlackMs;
}

/** Resolves when the chain must pause or end. Meanwhile it takes over a new plan, and urges a round for a new release. */
async function watch(chain: Chain): Promise<void> {
  const run = chain.runs.quick;
  let planStamp: string | null = null;
  let meta = stampMeta(chain);
  for (; !run.signal.aborted; await run.clock.sleep(watchMs, run.signal, 'poll')) {
    if (mustWait(run) || identifyDirectory(run) !== chain.progress.directory) return;
    const present = changeStampOf(planFile(run.base));
    if (present === null || present !== planStamp) {
      const order = readOrder(run);
      if (order?.repository !== chain.progress.repository) return;
      run.hide([order.keys.s3?.secretAccessKey ?? '']);
      Object.assign(chain, { plan: order.plan, keys: order.keys });
      planStamp = present;
    }
    const before = meta;
    meta = stampMeta(chain);
    if (meta !== before) chain.urge();
  }
}

/** Never rejects. */
async function saveInLane(chain: Chain, lane: Lane, part: RoundPart): Promise<void> {
  const save = chain.waiting.get(part);
  const needs = String(needsOf(chain));
  chain.waiting.delete(part);
  chain.running.add(part);
  await attempt(chain, part, async () => {
    await save?.();
    succeed(chain, part);
  });
  await deleteTrees([chain.runs[lane].work]);
  chain.running.delete(part);
  // The next search of many files is far away.
  if (save !== undefined && part === 'files' && chain.failures.has(part)) chain.waiting.set(part, save);
  if (String(needsOf(chain)) !== needs) chain.urge();
  publish(chain);
}

/** Runs the lanes until the signal aborts, or until the chain cannot continue. It adds their promises to `busy`. */
async function drive(chain: Chain, busy: Map<Lane, Promise<void>>): Promise<'broken' | undefined> {
  const { clock, signal } = chain.runs.quick;
  let dueMs = 0;
  let alarm = new AbortController();
  chain.urge = () => {
    dueMs = 0;
    alarm.abort();
  };
  const isReady = (part: RoundPart): boolean =>
    chain.waiting.has(part) && clock.nowMs() >= (chain.failures.get(part)?.retryAtMs ?? 0);
  while (!signal.aborted) {
    alarm = new AbortController();
    if (hasClockGoneBack(chain)) return 'broken';
    if (clock.nowMs() >= dueMs) {
      dueMs = clock.nowMs() + chain.plan.everyMs;
      await takeTurn(chain);
      publish(chain);
    }
    // A base or a copy would be wasted while the repository is away.
    const isReachable = !chain.failures.has('round');
    // The thinning needs the exclusive lock, so it goes before the slow lanes, which may never be idle otherwise.
    if (isReachable && busy.size === 0) {
      const before = chain.progress.thinAt;
      if ((await thinIfDue(chain)) === 'gone') return 'broken';
      if (chain.progress.thinAt !== before) publish(chain);
    }
    for (const [lane, parts] of isReachable ? slowLanes : []) {
      const part = parts.find(isReady);
      if (part === undefined || busy.has(lane)) continue;
      const saving = saveInLane(chain, lane, part).then(() => {
        busy.delete(lane);
        alarm.abort();
      });
      busy.set(lane, saving);
    }
    await withSignals([signal, alarm.signal], (either) => clock.sleep(Math.max(0, dueMs - clock.nowMs()), either));
  }
  return undefined;
}

/** Continues the stored chain, or begins one, until something interrupts it. Throws ClusterError and errno errors. */
async function followChain(deps: RoundsDeps, order: Order, stop: AbortSignal): Promise<void> {
  const over = new AbortController();
  using linked = linkSignals([stop, over.signal]);
  const chain = openChain(deps, order, linked.signal);
  const run = chain.runs.quick;
  // Without its volume, the directory is neither new data nor ours to create.
  requireCurrentData(run, releaseOfData(run.base).release);
  createState(run);
  mkdirSync(run.store, { recursive: true, mode: 0o700 });
  await deleteTrees(Object.values(chain.runs).flatMap(({ work, metaDir }) => [work, metaDir]));
  if (chain.progress.directory !== identifyDirectory(run)) {
    await closeChain(chain);
    chain.progress = newProgress(run, order);
    publish(chain);
  }
  const busy = new Map<Lane, Promise<void>>();
  const driving = drive(chain, busy).finally(() => over.abort());
  const [driven, watched] = await Promise.allSettled([driving, watch(chain).finally(() => over.abort())]);
  await Promise.all(busy.values());
  if (driven.status === 'rejected') throw driven.reason;
  if (watched.status === 'rejected') throw watched.reason;
  if (driven.value !== 'broken') return;
  deps.log('rounds: the repository has lost the chain, or the clock has gone back. A new chain begins');
  chain.progress = newProgress(run, order);
  publish(chain);
}

function reportFailure(deps: RoundsDeps, { base, disk, clock }: ConductorDeps, thrown: unknown): void {
  const { message: why, detail } = asClusterError(thrown);
  const state = readRoundsState(base);
  if (state === null || state.problem?.why === why) return;
  deps.log(`rounds: ${why}`);
  const problem = { since: clock.wallIso(), why, next: detail.next ?? 'the host tries again by itself' };
  quietly(() => writeJsonAtomic(roundsStateFile(base), { ...state, problem }, disk));
}

/** Resolves when the plan is gone, or after `stop`. Never rejects. */
export async function conductRounds(deps: RoundsDeps, stop: AbortSignal): Promise<void> {
  const host = deps.conductorOf('quick');
  let wasSealed = false;
  while (!stop.aborted && changeStampOf(planFile(host.base)) !== null) {
    try {
      const hasBeenSealed = isSealed(host) && !wasSealed;
      wasSealed = isSealed(host);
      if (hasBeenSealed) await closeRounds(deps, stop);
      const order = mustWait(host) ? null : readOrder(host);
      if (order !== null) {
        const lock = lockRounds(host);
        try {
          if (lock.held && !mustWait(host)) await followChain(deps, order, stop);
        } finally {
          if (lock.held) unlockInBackground(lock);
        }
      }
    } catch (thrown) {
      reportFailure(deps, host, thrown);
      await host.clock.sleep(10 * watchMs, stop);
    }
    await host.clock.sleep(watchMs, stop, 'poll');
  }
}
