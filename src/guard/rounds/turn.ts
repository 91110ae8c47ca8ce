/** One turn of the quick lane. It saves what has changed and is cheap, and leaves the rest waiting for the slow lanes. */
import { changeStampOf } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import type { DataPart } from '../../ports/rounds.ts';
import { deleteTrees } from '../../release/trash.ts';
import { hasFiles, redis } from '../../services/databases.ts';
import { hasDatabase } from '../../services/postgres.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { requireCurrentData } from '../snapshots/saved-instance.ts';
import { attempt, type Chain, recordFailure, succeed } from './chain.ts';
import { type CopiedPart, type Sighting, sightFiles, sightRedis, sightSqlite } from './parts.ts';
import { collectLog, endLostStream, saveBase } from './postgres.ts';
import { needsBase, redisEveryMs } from './schedule.ts';
import { type Collected, contentsOf, joinContents, needsOf, uploadRound } from './upload.ts';

interface Gathered {
  collected: Collected[];
  /** The repository lacks a change in one of them. */
  isNew: boolean;
}

function notePresence({ intervals, progress, failures, waiting }: Chain, part: DataPart, everyMs: number | null): void {
  if (everyMs !== null) {
    intervals[part] ??= everyMs;
    return;
  }
  delete intervals[part];
  delete progress.parts[part];
  failures.delete(part);
  waiting.delete(part);
}

async function saveSlowly(chain: Chain, sighting: Sighting): Promise<void> {
  const { contents, onSaved } = await sighting.collect(chain.runs.data);
  onSaved(await uploadRound(chain, chain.runs.data, contents));
}

/** Adds the part to the quick round, or has it wait for its lane. A part that has failed goes there too. */
async function consider(chain: Chain, gathered: Gathered, part: CopiedPart, sighting: Sighting): Promise<void> {
  const { progress, plan } = chain;
  const saved = progress.parts[part];
  const isChanged = sighting.stamp === null || sighting.stamp !== saved?.stamp;
  const isQuick = sighting.isQuick && !chain.failures.has(part) && !chain.running.has(part);
  chain.intervals[part] = sighting.everyMs;
  chain.waiting.delete(part);
  // Unchanged files join too, so that restic finds them and the spool in one parent.
  if (isQuick && (isChanged || part === 'files')) {
    const collected = await attempt(chain, part, () => sighting.collect(chain.runs.quick));
    if (collected !== undefined) gathered.collected.push(collected);
    gathered.isNew ||= isChanged && collected !== undefined;
  }
  if (chain.running.has(part)) return;
  if (!isChanged && saved !== undefined) {
    saved.savedUntil = sighting.seenAt;
    return succeed(chain, part);
  }
  // Many files are searched only when they are due, so their interval counts from the last search.
  const lastAt = part === 'files' ? saved?.savedUntil : saved?.at;
  const ageMs = lastAt === undefined ? Infinity : Date.parse(sighting.seenAt) - Date.parse(lastAt);
  const isDue = ageMs >= sighting.everyMs - plan.everyMs;
  if (isDue && (!isQuick || chain.failures.has(part))) chain.waiting.set(part, () => saveSlowly(chain, sighting));
}

/** The log comes first, so the files have the upload of every row. */
async function gather(chain: Chain, release: string): Promise<Gathered> {
  const { progress, plan } = chain;
  const { state } = chain.runs.quick;
  const gathered: Gathered = { collected: [], isNew: false };
  const add = async (part: CopiedPart, sight: () => Promise<Sighting | null>): Promise<void> => {
    const sighting = part in chain.intervals && (await attempt(chain, part, sight));
    if (sighting) await consider(chain, gathered, part, sighting);
  };

  notePresence(chain, 'log', hasDatabase(state) ? plan.everyMs : null);
  if ('log' in chain.intervals) {
    chain.intervals.log = plan.everyMs;
    const found = await attempt(chain, 'log', () => collectLog(chain));
    if (found) Object.assign(gathered, { collected: [found.log], isNew: found.isNew });
  } else delete progress.stream;

  notePresence(chain, 'files', plan.everyMs);
  if (!chain.running.has('files')) await add('files', () => sightFiles(chain, release));
  notePresence(chain, 'sqlite', progress.sqlite.paths.length > 0 ? plan.everyMs : null);
  await add('sqlite', async () => sightSqlite(chain));
  notePresence(chain, 'redis', hasFiles(redis, state) ? redisEveryMs : null);
  await add('redis', () => sightRedis(chain));
  return gathered;
}

/** Changes whenever `meta/` or the label would differ in more than the time. */
export function stampMeta({ plan, runs }: Chain): string {
  const { base, envFile } = runs.quick;
  return JSON.stringify([plan.revision, releaseOfData(base), changeStampOf(envFile)]);
}

async function saveQuickly(chain: Chain, { collected, isNew }: Gathered): Promise<void> {
  const contents = joinContents(collected.map((one) => one.contents));
  const meta = `${stampMeta(chain)} ${needsOf(chain, contents.parts)}`;
  if (!isNew && meta === chain.progress.meta) return;
  try {
    const label = await uploadRound(chain, chain.runs.quick, contents);
    for (const { onSaved } of collected) onSaved(label);
    chain.progress.meta = meta;
  } catch (thrown) {
    // An unreadable file must not keep the databases out of the next round.
    if (asClusterError(thrown).code === 'disk' && contents.parts.includes('files'))
      recordFailure(chain, 'files', thrown);
    throw thrown;
  }
}

async function saveRelease(chain: Chain): Promise<void> {
  chain.progress.release = (await uploadRound(chain, chain.runs.whole, contentsOf(['release']))).release;
}

function planWholeSaves(chain: Chain, release: string): void {
  const { progress, waiting, running } = chain;
  const { stream } = progress;
  for (const part of ['release', 'base'] as const) waiting.delete(part);
  if (progress.release !== release && !running.has('release')) waiting.set('release', () => saveRelease(chain));
  if (stream && needsBase(stream, chain.plan.days) && !running.has('base'))
    waiting.set('base', () => saveBase(chain, stream));
  // A failed save may have become needless.
  for (const part of ['release', 'base'] as const) if (!waiting.has(part) && !running.has(part)) succeed(chain, part);
}

/** Never rejects. */
export async function takeTurn(chain: Chain): Promise<void> {
  const { progress, failures } = chain;
  const run = chain.runs.quick;
  const startedAt = run.clock.wallIso();
  await attempt(chain, 'round', async () => {
    const { release } = releaseOfData(run.base);
    requireCurrentData(run, release);
    await saveQuickly(chain, await gather(chain, release));
    run.signal.throwIfAborted();
    succeed(chain, 'round');
    endLostStream(chain);
    planWholeSaves(chain, release);
    const isSaving = !failures.has('files') && !failures.has('sqlite');
    const until = 'log' in chain.intervals ? progress.parts.log?.savedUntil : isSaving && startedAt;
    if (until) progress.unchangedUntil = until;
  });
  await deleteTrees([run.work]);
}
