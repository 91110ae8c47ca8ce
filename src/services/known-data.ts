/**
 * `<base>/known-data.json` lists the databases and `data` directories that a service has had on this host. It lies outside
 * the state directory, so it tells data that has vanished from data that is new. The guard writes it, and the service's
 * user reads it.
 */
import { join } from 'node:path';
import { type Disk, writeTextAtomic } from '../base/files.ts';
import { isCount, isRecord, isText, readFields } from '../base/strict-fields.ts';
import type { MissingData } from '../ports/conditions.ts';

export interface KnownMount {
  path: string;
  /** Since when the host knows it: wall clock, ms. */
  sinceMs: number;
  /** When its top directory was created, if the file system tells that. It identifies a disk across boots. */
  createdMs?: number;
  /** It was unmounted while the service ran, so files on the mount point are no copy of the data. */
  leftInUse?: true;
}

export interface KnownDirectory {
  /** Relative to the state directory. */
  path: string;
  /** The mount that holds it. Absent on the root file system. */
  mount?: KnownMount;
  /** At the latest check. Only a `data` directory has it. */
  hadFiles?: true;
}

/** The `path` that stands for the application's own files in the state directory. */
export const ownFilesPath = '.';

export const knownDataFile = (base: string): string => join(base, 'known-data.json');

/** An unreadable file lists nothing, because it must not stop a service. Never throws. */
export function readKnownData(file: string): KnownDirectory[] {
  const { directories } = readFields(file);
  return (Array.isArray(directories) ? directories : []).filter(isRecord).flatMap(({ path, mount, hadFiles }) => {
    if (!isText(path, 4096)) return [];
    const known = isRecord(mount) && parseMount(mount);
    return { path, ...(known && { mount: known }), ...(hadFiles === true && { hadFiles }) };
  });
}

function parseMount({ path, sinceMs, createdMs, leftInUse }: Record<string, unknown>): KnownMount | null {
  if (!isText(path, 4096) || !isCount(sinceMs)) return null;
  return { path, sinceMs, ...(isCount(createdMs) && { createdMs }), ...(leftInUse === true && { leftInUse }) };
}

/** Throws errno errors. */
export function writeKnownData(file: string, directories: KnownDirectory[], disk: Disk): void {
  writeTextAtomic(file, `${JSON.stringify({ v: 1, directories })}\n`, disk, 0o644);
}

/** Tells the unit of a database, which cannot read the base directory, not to start. `events` is the service's. */
export const missingDatabaseMark = (events: string, kind: string): string => join(events, `${kind}-missing`);

const causes = {
  unmounted: 'its volume was unmounted while the service ran',
  blank: 'a blank disk has replaced its volume',
};

export function describeMissing({ paths, mount, cover, cause }: MissingData): string {
  if (cause !== undefined) return `${paths.join(', ')}; ${causes[cause]}`;
  if (cover !== undefined)
    return `${paths.join(', ')}; an empty volume covers the files${paths.length > 1 ? ` of ${cover}` : ''}`;
  return `${paths.join(', ')}${mount === undefined ? '' : `; the volume of ${mount} is not mounted`}`;
}

/** The three ways out. */
export function remedyOfMissing(service: string, { mount, cover }: MissingData): string {
  const mounting = mount === undefined ? 'mount its volume' : `mount its volume on ${mount}`;
  const first = cover === undefined ? mounting : 'unmount it (and copy the files to it before you mount it again)';
  return `${first}, restore a snapshot (\`claudecluster snapshots restore ${service}\`), or accept empty data (\`claudecluster start ${service} --accept-empty-data\`)`;
}
