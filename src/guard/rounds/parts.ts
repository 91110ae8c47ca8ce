/**
 * Finds out which of a service's files, SQLite and Redis have changed, and collects them. The promises reject with
 * ClusterError and errno errors.
 */
import { ClusterError } from '../../errors.ts';
import type { DataPart, RoundLabel } from '../../ports/rounds.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { excludedBy } from '../../services/data.ts';
import { redis, rootOf } from '../../services/databases.ts';
import { isDumps, sqliteFilesMax } from '../../services/snapshots/format.ts';
import { ownFiles } from '../../services/snapshots/own-files.ts';
import { requireNoLinkedFiles } from '../snapshots/linked-files.ts';
import { readSavedRelease } from '../snapshots/saved-instance.ts';
import { type Conductor, checked, step, workDir } from '../snapshots/step.ts';
import type { Chain } from './chain.ts';
import { startDatabase } from './pause.ts';
import { scanFiles, scanSqlite, stampDirectory, withCompanions } from './scan.ts';
import { type Pace, paceOfFiles, paceOfSqlite, redisEveryMs } from './schedule.ts';
import { type Collected, contentsOf } from './upload.ts';

export type CopiedPart = Exclude<DataPart, 'log'>;

/** One part as it was at `seenAt`. */
export interface Sighting extends Pace {
  stamp: string | null;
  seenAt: string;
  collect(run: Conductor): Promise<Collected>;
}

/** The quick lane must not wait for a writer's lock. */
const lockWaitMs = { quick: 3_000, slow: 60_000 };

function recordSave({ progress }: Chain, part: CopiedPart, stamp: string | null, seenAt: string, label: RoundLabel) {
  const before = progress.parts[part];
  progress.parts[part] = { stamp, at: before?.stamp === stamp ? before.at : label.at, savedUntil: seenAt };
}

/** Returns null while many files are not due, because even their search takes too long for each round. */
export async function sightFiles(chain: Chain, release: string): Promise<Sighting | null> {
  const { progress, plan } = chain;
  const { state, base, clock } = chain.runs.quick;
  const { count, changedBytes } = progress.files;
  const { everyMs } = paceOfFiles(count, [0, 0], plan.everyMs);
  const sinceScanMs = clock.nowMs() - (chain.scannedAtMs ?? -Infinity);
  if (everyMs > plan.everyMs && sinceScanMs < everyMs - plan.everyMs / 2) return null;

  const spec = readSavedRelease(base, release).dumping ?? {};
  const excluded = [...ownFiles, ...excludedBy(state, spec).flatMap(withCompanions)];
  const saved = progress.parts.files;
  const seenAt = clock.wallIso();
  const scan = await scanFiles(state, excluded, saved ? Date.parse(saved.savedUntil) : 0);
  chain.scannedAtMs = clock.nowMs();
  progress.files.count = scan.count;
  progress.sqlite.paths = scan.sqlite;
  const isChanged = scan.stamp !== saved?.stamp;
  if (!isChanged) progress.files.changedBytes = 0;
  return {
    ...paceOfFiles(scan.count, [changedBytes, scan.changedBytes], plan.everyMs),
    stamp: scan.stamp,
    seenAt,
    async collect(run) {
      if (scan.hasLinks && isChanged) await requireNoLinkedFiles(run, spec, 'schedule');
      return {
        contents: contentsOf(['files'], {
          dirs: { state },
          leaveOut: [...excluded, ...scan.sqlite.flatMap(withCompanions)],
          bytes: { files: scan.bytes },
          ...(saved && { quiet: { from: saved.at, to: saved.savedUntil } }),
        }),
        onSaved(label) {
          // The first save reads everything once.
          progress.files.changedBytes = saved ? scan.changedBytes : 0;
          recordSave(chain, 'files', scan.stamp, seenAt, label);
        },
      };
    },
  };
}

/** A disk that is below its reserve needs its backup most, so a copy may then use half of the rest. */
async function requireRoom({ store, reserveBytes }: Conductor, bytes: number): Promise<void> {
  const space = await readDiskSpace(store, reserveBytes);
  if (bytes <= Math.max(space.freeBytes - space.reserveBytes, space.freeBytes / 2)) return;
  const message = `the disk has no room for a copy of ${Math.ceil(bytes / 1e6)} MB of SQLite`;
  throw new ClusterError('disk', message, { next: 'free up disk space on the host' });
}

/** It looks at the databases that the last search of the files has found. */
export function sightSqlite(chain: Chain): Sighting {
  const { paths } = chain.progress.sqlite;
  const { state, clock } = chain.runs.quick;
  if (paths.length > sqliteFilesMax) {
    const next = 'list their directory under `snapshots.exclude`';
    throw new ClusterError('refused', `the service has more than ${sqliteFilesMax} SQLite databases`, { next });
  }
  const seenAt = clock.wallIso();
  const { stamp, bytes } = scanSqlite(state, paths);
  return {
    ...paceOfSqlite(paths.length, bytes, chain.plan.everyMs),
    stamp,
    seenAt,
    async collect(run) {
      await requireRoom(run, bytes);
      const out = workDir(run, 'dumps');
      const waitMs = run === chain.runs.quick ? lockWaitMs.quick : lockWaitMs.slow;
      const copied = await step(run, 'collect', { kind: 'sqlite', paths, waitMs }, { state, out });
      const { sqlite } = checked('collect', { sqlite: copied.paths }, isDumps);
      return {
        contents: contentsOf(['sqlite'], { dirs: { dumps: out }, sqlite, bytes: { sqlite: bytes } }),
        onSaved: (label) => recordSave(chain, 'sqlite', stamp, seenAt, label),
      };
    },
  };
}

export async function sightRedis(chain: Chain): Promise<Sighting> {
  const { state, clock } = chain.runs.quick;
  const seenAt = clock.wallIso();
  const stamp = await stampDirectory(state, rootOf(redis, ''));
  return {
    everyMs: redisEveryMs,
    isQuick: false,
    stamp,
    seenAt,
    async collect(run) {
      await startDatabase(run, 'redis');
      const access = run.databases.redis.access();
      run.hide(access ? [access.password] : []);
      const out = workDir(run, 'dumps');
      const copied = await step(run, 'collect', { kind: 'redis', access }, { state, out });
      const bytes = checked('collect', { sqlite: [], redis: copied.redis }, isDumps).redis?.bytes ?? 0;
      return {
        contents: contentsOf(['redis'], { dirs: { dumps: out }, bytes: { redis: bytes } }),
        onSaved(label) {
          chain.progress.redisBytes = bytes;
          recordSave(chain, 'redis', stamp, seenAt, label);
        },
      };
    },
  };
}
