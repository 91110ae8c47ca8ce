/** The tasks of a move that copy the data and put it aside (design/moves.md). */

import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, removeDurable, renameDurable, writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { isCount, isRecord, readFields } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { type MoveOrder, type MoveResults, partialCopyId } from '../../ports/moves.ts';
import { deleteTrees } from '../../release/trash.ts';
import { parseAccess, stopDatabases } from '../../services/database-access.ts';
import { byKind, engines } from '../../services/databases.ts';
import { localCopiesIn } from '../../services/snapshots/local-copies.ts';
import { requireData } from '../service/data/missing-data.ts';
import { forgetUnstarted, releaseOfData } from '../service/data/unstarted.ts';
import { requireSealedBy } from '../service/start/seal.ts';
import { createState, inodeOf, nameAside, putAside, swap } from './aside.ts';
import { keepKnownData, takeKnownData } from './known-aside.ts';
import { type Conductor, checked, step, workDir } from './step.ts';
import { findMounts, survey } from './survey.ts';

type Order<Does extends MoveOrder['does']> = MoveOrder & { does: Does };

/** Throws ClusterError 'refused' if a program of the service could still write to its data. */
async function endLastWriters(run: Conductor): Promise<void> {
  await stopDatabases(run.databases);
  const [unit] = (await run.findRunning?.()) ?? [];
  if (unit === undefined) return;
  throw new ClusterError('refused', `${unit} still runs`, { next: 'stop it on that host, and move again' });
}

async function send(run: Conductor, { move, pass, to }: Order<'send'>): Promise<MoveResults['send']> {
  const { base, service, state, store, bootId } = run;
  if (pass === 'last') requireSealedBy(run, move);
  // In both cases the target would get an empty directory.
  if (existsSync(join(store, move))) throw new ClusterError('refused', `the data of ${service} lies aside here`);
  requireData(run, releaseOfData(base).release);
  const [mount] = findMounts(run);
  if (mount !== undefined) throw new ClusterError('refused', mount.seen, { next: mount.next });
  createState(run);
  // Requests wait during the last pass, so the sandbox starts while the databases stop.
  const ready = pass === 'last' ? endLastWriters(run) : Promise.resolve();
  const ended = Promise.allSettled([ready]);
  // An installer may have saved them in the data, as in Nextcloud's config.php.
  const logins = pass === 'last' ? byKind(({ kind }) => run.databases[kind].storedAccess?.()) : {};
  await step(run, 'send', { pass, to, bootId, inode: inodeOf(state), logins }, { state }, ready).finally(() => ended);
  return {};
}

function adoptLogins({ databases }: Conductor, logins: unknown): void {
  for (const { kind } of engines) {
    const access = parseAccess(isRecord(logins) ? logins[kind] : undefined);
    if (access !== undefined) databases[kind].adopt?.(access);
  }
}

async function receive(run: Conductor, { move, pass, from }: Order<'receive'>): Promise<MoveResults['receive']> {
  const { store, disk } = run;
  const resultFile = 'received.json';
  if (existsSync(join(store, move))) {
    // An earlier attempt may have ended before this.
    disk.fsyncDir(store);
    const { copiedBytes, totalBytes } = readFields(join(store, move, resultFile));
    return { copiedBytes: isCount(copiedBytes) ? copiedBytes : 0, totalBytes: isCount(totalBytes) ? totalBytes : 0 };
  }
  // The step gets only the two directories, so it can replace neither them nor root's files beside them.
  const partial = join(store, partialCopyId);
  const dirs = { copy: join(partial, 'state'), records: join(partial, 'records') };
  for (const dir of Object.values(dirs)) mkdirSync(dir, { recursive: true, mode: 0o700 });
  removeDurable(join(partial, 'restored'), disk);
  const received = await step(run, 'receive', { pass, from: from.nodeId }, dirs);
  const result = {
    copiedBytes: checked('receive', received.copiedBytes, isCount),
    totalBytes: checked('receive', received.totalBytes, isCount),
  };
  if (pass === 'hot') return result;

  adoptLogins(run, received.logins);
  await run.handOver?.(dirs.copy);
  run.signal.throwIfAborted();
  writeJsonAtomic(join(partial, resultFile), result, disk);
  nameAside(run, partial, move);
  await deleteTrees([join(store, move, 'records')]);
  return result;
}

/** It is the restore of an empty directory. The file `exchanged` keeps a repetition from undoing a later swap back. */
async function setAside(run: Conductor, { move }: Order<'set-aside'>): Promise<MoveResults['set-aside']> {
  const { store, disk } = run;
  const [aside, exchanged] = [join(store, move, 'state'), join(store, move, 'exchanged')];
  if (existsSync(exchanged)) return { path: namesIn(aside).length === 0 ? null : aside };
  requireSealedBy(run, move);
  run.onProgress({ step: 'putting the data aside' });
  if (!existsSync(join(store, move))) await putAside(run, move, workDir(run, 'empty'), run.work);
  const beforeExchange = async (): Promise<void> => {
    await endLastWriters(run);
    run.signal.throwIfAborted();
    // An 'unseal' does not wait for this task.
    requireSealedBy(run, move);
    keepKnownData(run, move);
  };
  const path = await swap(run, { does: 'swap', aside: move, to: 'restored' }, { isDown: true, beforeExchange });
  takeKnownData(run, move);
  // No other host can restore them, so they are discarded with the data that they belong to.
  if (existsSync(localCopiesIn(store))) renameDurable(localCopiesIn(store), localCopiesIn(join(store, move)), disk);
  // Otherwise `run` would still find a release here once the seal is gone.
  forgetUnstarted(run);
  writeTextAtomic(exchanged, '', disk);
  return { path };
}

export const moveTasks = { survey, send, receive, 'set-aside': setAside };
