/** Makes the copy of a snapshot or of a moment. After its replay, a moment's copy is like that of a snapshot. */
import { orElse } from '../../base/files.ts';
import type { MomentSources } from '../../ports/moments.ts';
import { pathOfPart } from '../../ports/rounds.ts';
import { storedBytes } from '../../release/hard-links.ts';
import type { Steps } from '../../services/snapshots/steps.ts';
import { listOf } from './import-release.ts';
import type { Found, Repository } from './repository.ts';
import { type Conductor, lackOfSpace, notesOf, spareBytesOf, step, workDir } from './step.ts';

/** The server keeps this much of the log while it replays. */
const replayedLogBytes = 64 * 1024 ** 2;

/** A database is loaded beside its dump, and dumped beside its base. */
function bytesOfCopy(run: Conductor, found: Found): number {
  const { files, contents } = found;
  const { release, dumps } = contents;
  // A damaged list must not keep the data from a restore.
  const listed = release && orElse(() => listOf(run, files, release.version.buildHash), null);
  const databaseBytes = dumps.postgres?.bytes ?? 0;
  if (found.kind === 'snapshot') {
    // restic counts each hard link in full, but restores it as a link.
    const repeatedBytes = listed === null ? 0 : listed.totalBytes - storedBytes(listed);
    return Math.max(0, found.snapshot.bytes - repeatedBytes) + databaseBytes;
  }
  const { postgres, bytes } = found.sources;
  // The database may have grown by what its log has.
  const logBytes = postgres?.kind === 'replay' ? 2 * postgres.logBytes + replayedLogBytes : 0;
  return bytes + (listed === null ? 0 : storedBytes(listed)) + 2 * databaseBytes + logBytes;
}

export async function spaceFor(run: Conductor, found: Found): Promise<{ neededBytes: number; spareBytes: number }> {
  return { neededBytes: bytesOfCopy(run, found), spareBytes: await spareBytesOf(run) };
}

function piecesOf({ release, postgres, files, sqlite, redis }: MomentSources): { id: string; paths: string[] }[] {
  const replay = postgres?.kind === 'replay' ? postgres : undefined;
  const idOfPath = {
    [pathOfPart.release]: release?.id,
    [pathOfPart.files]: files?.id,
    [pathOfPart.sqlite]: sqlite?.id,
    [pathOfPart.redis]: redis?.id,
    [pathOfPart.base]: replay?.base,
    [pathOfPart.log]: replay?.log,
    '/dumps/postgres': postgres?.kind === 'dump' ? postgres.id : undefined,
  };
  const byId = Map.groupBy(Object.entries(idOfPath), ([, id]) => id);
  return [...byId].flatMap(([id, own]) => (id === undefined ? [] : { id, paths: own.map(([path]) => path) }));
}

/** Returns the copy. Throws ClusterError. */
export async function download(run: Conductor, repository: Repository, found: Found, moreBytes = 0): Promise<string> {
  const { neededBytes, spareBytes } = await spaceFor(run, found);
  if (neededBytes + moreBytes > spareBytes) {
    const [needed, spare] = [Math.ceil((neededBytes + moreBytes) / 1e6), Math.floor(spareBytes / 1e6)];
    const seen = `a copy of the ${found.kind} needs ${needed} MB, and ${spare} MB are free above the reserve`;
    throw lackOfSpace(run, seen);
  }
  const copy = workDir(run, 'copy');
  const wanted = found.kind === 'snapshot' ? { snapshot: found.snapshot.id } : { pieces: piecesOf(found.sources) };
  await step(run, 'download', { ...repository, ...wanted }, { copy });
  return copy;
}

/** Does nothing for a copy without a log. Returns notes. Throws ClusterError. */
export async function replay(
  run: Conductor,
  found: Found,
  copy: string,
  leaves: Steps['replay']['order']['leaves'],
  skipFailed = false,
): Promise<string[]> {
  const postgres = found.kind === 'moment' ? found.sources.postgres : undefined;
  if (postgres?.kind !== 'replay') return [];
  return notesOf(run, await step(run, 'replay', { target: postgres.target, leaves, skipFailed }, { copy }));
}
