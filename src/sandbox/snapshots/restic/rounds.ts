/** Saves a round, and forgets old ones. A round comes every minute, so it takes one call of restic and little memory. */
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Round } from '../../../ports/rounds.ts';
import type { UploadedRound } from '../../../services/rounds/steps.ts';
import { expiredRounds } from '../../../services/rounds/thinning.ts';
import { hostOf } from '../../../services/snapshots/retention.ts';
import type { StepInput, Steps } from '../../../services/snapshots/steps.ts';
import { type Catalog, readCatalog, roundArguments } from './catalog.ts';
import { failedAs, ResticError } from './failures.ts';
import { runLocking } from './locks.ts';
import type { Session } from './run.ts';
import { layOutSources } from './sources.ts';
import { saveFiles } from './upload.ts';

/** Bounds the command line. The next pruning takes the rest. */
const forgottenMax = 10_000;
/** Rounds wait for the exclusive lock, so a pruning moves only this much data. The next one continues. */
const repackedMax = '64M';

export async function uploadRound(given: Session, input: StepInput<'upload-round'>): Promise<UploadedRound> {
  const { label, parent, service } = input.order;
  const session = { ...given, isFrugal: true };
  using work = mkdtempDisposableSync(join(session.env.TMPDIR ?? tmpdir(), 'upload-'));
  const sources = layOutSources(input, work.path);
  const save = (...options: string[]) => saveFiles(session, sources, [...roundArguments(label, service), ...options]);
  try {
    // Without `--force`, restic would read all snapshots to find a parent.
    return { id: (await save(parent === undefined ? '--force' : `--parent=${parent}`)).id, lostParent: false };
  } catch (thrown) {
    if (parent === undefined || !failedAs(thrown, 'snapshot')) throw thrown;
    return { id: (await save('--force')).id, lostParent: true };
  }
}

/** An unreadable snapshot may be a receipt, or the round that another one depends on. Throws like `runRestic`. */
export async function readWholeCatalog(session: Session): Promise<Catalog> {
  const catalog = await readCatalog(session);
  if (catalog.unreadable.length > 0) throw new ResticError(session.keys.repository, catalog.unreadable, 'other');
  return catalog;
}

export function roundsToForget(rounds: Round[], { only, thinning }: Steps['thin']['order']): Round[] {
  const expired = expiredRounds(rounds, { ...thinning, nowMs: Date.now() });
  return expired.filter((round) => only === null || hostOf(round) === hostOf(only));
}

/** Throws like `runRestic`. */
export async function forget(session: Session, ids: string[], { rounds }: Catalog): Promise<void> {
  if (ids.length === 0) return;
  session.onProgress({ step: 'removing old snapshots' });
  const bound = rounds.length > 0 ? [`--max-repack-size=${repackedMax}`] : [];
  const args = ['forget', '--prune', '--quiet', ...bound, ...ids.slice(-forgottenMax)];
  await runLocking(session, { args }, session.limits.pruneLockMs);
}

/** If a save has the lock, it leaves the rounds for the next time. */
export async function thin(given: Session, { order }: StepInput<'thin'>): Promise<Steps['thin']['result']> {
  const session = { ...given, isFrugal: true, limits: { ...given.limits, pruneLockMs: 0 } };
  const catalog = await readWholeCatalog(session);
  const ids = new Set(order.onlyLists ? [] : roundsToForget(catalog.rounds, order).map(({ id }) => id));
  try {
    await forget(session, [...ids], catalog);
  } catch (thrown) {
    if (!failedAs(thrown, 'locked')) throw thrown;
    return { rounds: catalog.rounds, wasLocked: true };
  }
  return { rounds: catalog.rounds.filter(({ id }) => !ids.has(id)), wasLocked: false };
}
