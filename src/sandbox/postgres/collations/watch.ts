/**
 * Repairs the indexes of a changed collation, and keeps an empty file while it cannot. The daemon, which cannot log in,
 * sees whether the file exists. A server loads its libraries once, so it is asked only at its start, after its own
 * warning, and until the repair.
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { quietly } from '../../../base/files.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { collationMarkIn, postgresRoot } from '../../../services/postgres.ts';
import type { DatabaseServer, ServerOptions } from '../../databases/program.ts';
import { createClient } from '../load/client.ts';
import { startServer } from '../server.ts';
import { forgetAll } from './affected.ts';
import { type Repair, repairCollations } from './reindex.ts';
import { changedDatabases } from './versions.ts';

export interface Pace {
  /** Between two checks. */
  pauseMs: number;
  /** For a transaction that keeps a rebuild from ending. */
  patienceMs: number;
}

const usualPace: Pace = { pauseMs: 15_000, patienceMs: 600_000 };
/** After this many failed attempts in a row, any obstacle counts as lasting. */
const attemptsMax = 4;
/** A failed attempt may have read a large table, so the pauses between attempts double up to this number. */
const pausesMax = 256;
const warning = /WARNING: .* has (a collation )?version mismatch/;

interface Watch extends Pace {
  state: string;
  mark: string;
  signal: AbortSignal;
  log(line: string): void;
}

/** The daemon's mark ends with the server's unit. This copy restores it, so a restart does not end the condition. */
const storedMark = (state: string): string => collationMarkIn(postgresRoot(state));

function raise({ state, mark }: Watch): void {
  // The disk may be full.
  for (const path of [mark, storedMark(state)]) quietly(() => writeFileSync(path, ''));
}

function clear({ state, mark }: Watch): void {
  for (const path of [mark, storedMark(state)]) rmSync(path, { force: true });
  forgetAll(state);
}

const hasChanged = async ({ state, signal }: Watch): Promise<boolean> =>
  !(await changedDatabases(createClient(state, signal)).next()).done;

const interruption = (thrown: unknown): ClusterError =>
  new ClusterError(
    'unavailable',
    `the indexes, because the attempt was interrupted: ${asClusterError(thrown).message}`,
  );

async function attemptRepair({ state, signal, patienceMs, log }: Watch): Promise<Repair['obstacles']> {
  log('a collation has a new version; rebuilding its indexes');
  const { databases, obstacles } = await repairCollations(state, { signal, patienceMs, isOrdered: false }).catch(
    (thrown: unknown): Repair => ({ databases: [], obstacles: [{ error: interruption(thrown), kind: 'passing' }] }),
  );
  signal.throwIfAborted();
  for (const { name } of databases) log(`the indexes of the database ${name} match its collations again`);
  for (const { error } of obstacles)
    log(`cannot repair ${error.message}. Next: ${error.detail.next ?? 'another attempt'}`);
  return obstacles;
}

/** Returns when no collation is changed. The user may bring that about too, so it checks between its attempts. */
async function repairUntilCurrent(watch: Watch): Promise<void> {
  let failures = 0;
  let pausesLeft = 0;
  while (await hasChanged(watch)) {
    if (pausesLeft === 0) {
      const obstacles = await attemptRepair(watch);
      if (obstacles.length === 0) break;
      failures += 1;
      const cannot = failures >= attemptsMax || obstacles.some(({ kind }) => kind !== 'passing');
      if (cannot) raise(watch);
      pausesLeft = cannot ? Math.min(2 ** failures, pausesMax) : 1;
    }
    pausesLeft -= 1;
    await sleep(watch.pauseMs, undefined, { signal: watch.signal });
  }
  clear(watch);
}

/** Like `startServer`. With `collationMark`, it also repairs changed collations, and keeps that file while it cannot. */
export async function startWatchedServer(
  state: string,
  options: ServerOptions,
  pace = usualPace,
): Promise<DatabaseServer> {
  const { collationMark: mark } = options;
  if (mark === undefined) return startServer(state, options);
  const ended = new AbortController();
  const { signal } = ended;
  const watch: Watch = { ...pace, state, mark, signal, log: (line) => options.onLines?.([line]) };
  if (existsSync(storedMark(state))) raise(watch);
  let isDue = true;
  let lastFailure = '';
  const server = await startServer(state, {
    ...options,
    onLines(lines) {
      isDue ||= lines.some((line) => warning.test(line));
      options.onLines?.(lines);
    },
  });
  void server.exited.then(() => ended.abort());

  const retryLater = (thrown: unknown): void => {
    isDue = true;
    const failure = `cannot check the versions of collations, retrying: ${String(thrown)}`;
    if (failure !== lastFailure && !signal.aborted) watch.log(failure);
    lastFailure = failure;
  };
  const run = async (): Promise<void> => {
    while (!signal.aborted) {
      if (isDue) {
        isDue = false;
        await repairUntilCurrent(watch).catch(retryLater);
      }
      await sleep(pace.pauseMs, undefined, { signal }).catch(() => {});
    }
  };
  void run();
  return {
    ...server,
    stop() {
      ended.abort();
      return server.stop();
    },
  };
}
