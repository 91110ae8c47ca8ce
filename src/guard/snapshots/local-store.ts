/**
 * Reads the local copies of a service, and estimates the next one. Each lies in `<store>/local-copies/<id>/`, with the
 * `dumps/` of a snapshot and root's own `copy.json`. It changes nothing.
 */

import { existsSync, lstatSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { errno, namesIn, orElse } from '../../base/files.ts';
import { isCount, readFields } from '../../base/strict-fields.ts';
import { sumBy } from '../../base/sum.ts';
import { ClusterError } from '../../errors.ts';
import type { LocalCopy, LocalCopyFacts } from '../../ports/local-copies.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Dumps, SnapshotInfo } from '../../ports/snapshots.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { imageSettingsOf } from '../../release/image-settings.ts';
import { readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { excludedBy } from '../../services/data.ts';
import { engines, rootOf } from '../../services/databases.ts';
import { hasDatabase, postgresRoot } from '../../services/postgres.ts';
import { debianMajors, majorIn } from '../../services/postgres-major.ts';
import { isDumps, isSnapshotInfo } from '../../services/snapshots/format.ts';
import { listedCopiesMax, localCopiesIn } from '../../services/snapshots/local-copies.ts';
import { findDatabases } from '../../services/snapshots/sqlite-files.ts';
import { findNamedLinks } from '../../services/volumes.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { excludedPaths } from './excluded.ts';
import type { ConductorDeps } from './ports.ts';

type Place = Pick<ConductorDeps, 'base' | 'state' | 'store' | 'reserveBytes'>;

/** `copy.json`. */
export interface StoredCopy {
  snapshot: SnapshotInfo;
  release: string;
  dumps: Dumps;
  /** `Measured.bytes` at the time of the copy. */
  sourceBytes: number;
}

export interface Measured {
  /** The size of the databases on the disk, as far as the search has got. */
  bytes: number;
  /** False only if the whole state directory has none. */
  mayHaveAny: boolean;
}

/** A plan waits for the search, and `data` may have millions of files. */
const searchedMax = 5_000;
/** PostgreSQL's own databases have lower numbers. */
const firstUserOid = 16_384;

export const copyDir = ({ store }: Pick<Place, 'store'>, id: string): string => join(localCopiesIn(store), id);
export const copyFile = (dir: string): string => join(dir, 'copy.json');

/** Newest first. Never throws. */
export function readCopies(place: Pick<Place, 'store'>): StoredCopy[] {
  const ids = orElse(() => namesIn(localCopiesIn(place.store)), []).filter(isBuildHash);
  const copies = ids.flatMap((id): StoredCopy[] => {
    const { snapshot, release, dumps, sourceBytes } = readFields(copyFile(copyDir(place, id)));
    if (!isSnapshotInfo(snapshot) || !isBuildHash(release) || !isDumps(dumps) || !isCount(sourceBytes)) return [];
    return [{ snapshot: { ...snapshot, id }, release, dumps, sourceBytes }];
  });
  return copies.sort((one, two) => two.snapshot.at.localeCompare(one.snapshot.at));
}

export function summaryOfCopy({ snapshot, release, dumps }: StoredCopy): LocalCopy {
  const postgres = dumps.postgres && { postgresBytes: dumps.postgres.bytes, postgresMajor: dumps.postgres.major };
  return { snapshot, release, sqliteFiles: dumps.sqlite.length, ...postgres };
}

/** The spec of the release that belongs to the data. It has no command for dumps, which would write to the live data. */
export function specToCopy(base: string): ServiceSpec | null {
  const dir = releasePath(base, releaseOfData(base).release);
  const spec = readSpec(dir);
  return spec && { ...spec, snapshots: { exclude: excludedPaths(spec, imageSettingsOf(spec, dir)) } };
}

const sizeOf = (file: string): number => orElse(() => lstatSync(file).size, 0);

function measurePostgres(state: string): number {
  const top = join(postgresRoot(state), 'base');
  const entriesOf = (dir: string): string[] => orElse(() => (lstatSync(dir).isDirectory() ? namesIn(dir) : []), []);
  const databases = entriesOf(top).filter((name) => Number(name) >= firstUserOid);
  const files = databases.flatMap((name) => entriesOf(join(top, name)).map((file) => join(top, name, file)));
  return sumBy(files, sizeOf);
}

/** Only the service's own user follows its links, so the databases behind one are not counted. */
export async function measureDatabases({ base, state }: Place): Promise<Measured> {
  const measured = { bytes: 0, mayHaveAny: false };
  try {
    const spec = specToCopy(base) ?? {};
    const links = findNamedLinks(state, spec).map(({ path }) => join(state, path));
    if (!links.includes(postgresRoot(state))) measured.bytes += measurePostgres(state);
    measured.mayHaveAny = hasDatabase(state) || links.length > 0;
    const leftOut = new Set([...engines.map((engine) => rootOf(engine, '')), ...excludedBy(state, spec)]);
    let searched = 0;
    const onEntry = (): void => {
      searched += 1;
      if (searched > searchedMax) throw new RangeError('too many files');
    };
    for await (const { path } of findDatabases(state, { leftOut, follow: [], onEntry })) {
      measured.bytes += sizeOf(join(state, path));
      measured.mayHaveAny = true;
    }
    return measured;
  } catch (thrown) {
    if (!(thrown instanceof RangeError || thrown instanceof ClusterError || errno(thrown).startsWith('E')))
      throw thrown;
    return { ...measured, mayHaveAny: true };
  }
}

/** A dump is compressed and has no indexes, so the latest copy tells its size better. Only the growth counts in full. */
export function estimateCopy({ bytes }: Measured, [latest]: StoredCopy[]): number {
  if (latest === undefined) return bytes;
  return Math.min(bytes, latest.snapshot.bytes + Math.max(0, bytes - latest.sourceBytes));
}

const nearestExisting = (path: string): string => (existsSync(path) ? path : nearestExisting(dirname(path)));

/**
 * Throws ClusterError 'disk'.
 * @param listMajors returns the installed versions of PostgreSQL
 */
export async function describeLocalCopies(
  place: Place,
  withNext: boolean,
  listMajors = debianMajors,
): Promise<LocalCopyFacts> {
  const copies = readCopies(place);
  const { freeBytes, reserveBytes } = await readDiskSpace(nearestExisting(place.store), place.reserveBytes);
  const measured = withNext ? await measureDatabases(place) : null;
  const currentMajor = majorIn(place.state);
  const hasPostgres = copies.some(({ dumps }) => dumps.postgres);
  return {
    ...(hasPostgres && { postgresMajors: listMajors(), ...(currentMajor && { currentMajor }) }),
    kept: copies.slice(0, listedCopiesMax).map(summaryOfCopy),
    spareBytes: Math.max(0, freeBytes - reserveBytes),
    ...(measured?.mayHaveAny && { nextBytes: estimateCopy(measured, copies) }),
  };
}
