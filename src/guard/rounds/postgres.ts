/** Keeps PostgreSQL's log and its bases coming. The promises reject with ClusterError and errno errors. */
import { mkdirSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { quietly } from '../../base/files.ts';
import { type Fields, isCount, isText } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { deleteTrees } from '../../release/trash.ts';
import { postgresRoot } from '../../services/postgres.ts';
import { isRoundBase, isRoundLog } from '../../services/rounds/format.ts';
import type { Collections, CollectOrder } from '../../services/rounds/steps.ts';
import { type Conductor, checked, spareBytesOf, step, workDir } from '../snapshots/step.ts';
import { type Chain, lastRoundOf, recordFailure, succeed } from './chain.ts';
import { type Spooled, type Stream, spoolOf, writeProgress } from './files.ts';
import { startDatabase } from './pause.ts';
import { stampDirectory } from './scan.ts';
import { logLimitBytes } from './schedule.ts';
import { type Collected, contentsOf, uploadRound } from './upload.ts';

/** With less room, a new stream would be lost at once, after a checkpoint that only adds to the log. */
const spoolBytesMin = 32 * 1024 ** 2;

type LogResult = Collections['log']['result'];

function isLogResult(value: unknown): value is LogResult {
  const result = value as Fields;
  if (result.kind === 'lost') return isText(result.why, 500);
  if (result.kind !== 'marked') return result.kind === 'idle';
  const asLog = { ...result, bases: [], until: result.markAt };
  return isRoundLog(asLog) && isCount(result.limitBytes) && isText(result.transactions, 1 << 20);
}

const isSegment = (value: unknown): value is string => typeof value === 'string' && /^[0-9A-F]{24}$/.test(value);

async function roomOf(run: Conductor): Promise<{ limitBytes: number; spareBytes: number }> {
  const { blocks, bavail, bsize } = statfsSync(run.store);
  const limitBytes = logLimitBytes({ diskBytes: blocks * bsize, freeBytes: bavail * bsize });
  return { limitBytes, spareBytes: await spareBytesOf(run) };
}

/** A request for a running database would run its guard, so it follows only a failure. */
export async function collectInSpool(run: Conductor, order: CollectOrder): Promise<Fields> {
  const dirs = { state: run.state, out: spoolOf(run.store) };
  mkdirSync(dirs.out, { recursive: true, mode: 0o700 });
  try {
    return await step(run, 'collect', order, dirs);
  } catch {
    await startDatabase(run, 'postgres');
    return await step(run, 'collect', order, dirs);
  }
}

/** Brings the spool up to the present. It starts no step while PostgreSQL has written nothing. */
async function fillSpool(chain: Chain, stream: Stream): Promise<void> {
  const run = chain.runs.quick;
  const before = stream.spooled;
  const until = run.clock.wallIso();
  const stamp = await stampDirectory(run.state, join(postgresRoot(''), 'pg_wal'));
  const bases = stream.bases.map(({ name }) => name);
  // A new base counts only with a later mark.
  const isCurrent = before !== undefined && stream.isSettled && bases.every((name) => before.bases.includes(name));
  if (isCurrent && stamp !== null && stamp === before.stamp) {
    before.until = until;
    return;
  }

  const order = {
    kind: 'log',
    begins: before === undefined,
    from: stream.bases[0]?.segment,
    transactions: isCurrent ? before.transactions : undefined,
    ...(await roomOf(run)),
  } as const;
  if (order.begins) await deleteTrees([spoolOf(run.store)]);
  if (order.begins && order.spareBytes < spoolBytesMin)
    throw new ClusterError('disk', "the disk has no room for PostgreSQL's log", {
      next: 'free up disk space on the host',
    });
  stream.isSettled = false;
  // On a full disk, the step must still give up the slot.
  quietly(() => writeProgress(run.base, chain.progress));
  const result = checked('collect', await collectInSpool(run, order), isLogResult);
  stream.isSettled = result.kind !== 'lost' || result.isIntact;
  if (result.kind === 'marked') {
    const { mark, markAt, transactions, bytes, limitBytes, unlogged } = result;
    stream.spooled = {
      mark,
      markAt,
      transactions,
      bytes,
      limitBytes,
      bases,
      stamp,
      until: markAt,
      ...(unlogged && { unlogged }),
    };
  } else if (before !== undefined) {
    // The step has deleted the log of the other bases.
    before.bases = before.bases.filter((name) => bases.includes(name));
    if (result.kind === 'idle') Object.assign(before, { stamp, until });
  }
  if (result.kind === 'lost') stream.lost = result.why;
}

/** Returns the spool as a part, or null if no base in the repository can use it. */
export function spooledLog({ progress, runs }: Chain): (Collected & { spooled: Spooled }) | null {
  const { stream } = progress;
  const spooled = stream?.spooled;
  if (stream === undefined || spooled === undefined || !stream.isSettled || spooled.bases.length === 0) return null;
  const { bases, mark, markAt, until, bytes, unlogged } = spooled;
  const log = { bases, mark, markAt, until, bytes, ...(unlogged && { unlogged }) };
  return {
    spooled,
    contents: contentsOf(['log'], { log, dirs: { log: spoolOf(runs.quick.store) } }),
    onSaved({ at }) {
      stream.sent = { mark, until };
      progress.parts.log = { stamp: null, at, savedUntil: until };
      // This log connects the two bases, so the next one can begin at the newer.
      if (bases.length > 1) stream.bases = stream.bases.slice(bases.length - 1);
    },
  };
}

/** Returns the log for the next round, and whether the repository lacks a part of it. */
export async function collectLog(chain: Chain): Promise<{ log: Collected; isNew: boolean } | null> {
  const { progress } = chain;
  progress.stream ??= { bases: [], isSettled: true };
  const { stream } = progress;
  if (stream.lost === undefined) await fillSpool(chain, stream);
  const log = spooledLog(chain);
  if (stream.lost !== undefined) {
    const next = 'the host takes a new base as soon as it can. The time until then cannot be restored';
    recordFailure(chain, 'log', new ClusterError('unavailable', stream.lost, { next }));
    return log && { log, isNew: stream.sent?.until !== log.spooled.until };
  }
  if (log === null) return null;
  succeed(chain, 'log');
  const hasMark = stream.sent?.mark === log.spooled.mark;
  if (hasMark && progress.parts.log) progress.parts.log.savedUntil = log.spooled.until;
  // A later round of a slow lane is covered only once the repository knows that PostgreSQL was idle until then.
  return { log, isNew: !hasMark || lastRoundOf(chain)?.log === undefined };
}

/** Follows a round that has succeeded. So with the repository away, PostgreSQL keeps no log for a new stream. */
export function endLostStream(chain: Chain): void {
  const { stream } = chain.progress;
  if (stream?.lost === undefined) return;
  delete chain.progress.stream;
  chain.waiting.delete('base');
  // A stream that has not even had a base would fail again.
  if (stream.bases.length > 0) chain.urge();
}

export async function saveBase(chain: Chain, stream: Stream): Promise<void> {
  const run = chain.runs.whole;
  const out = workDir(run, 'dumps');
  const copied = await step(run, 'collect', { kind: 'base', ...(await roomOf(run)) }, { state: run.state, out });
  const { major, systemId, bytes } = copied;
  const base = checked('collect', { name: run.clock.randomId(8), major, systemId, bytes }, isRoundBase);
  const segment = checked('collect', copied.segment, isSegment);
  // No log would continue it.
  if (stream.lost !== undefined) return;
  const { at } = await uploadRound(chain, run, contentsOf(['base'], { base, dirs: { dumps: out } }));
  stream.bases.push({ ...base, at, segment });
  chain.urge();
}
