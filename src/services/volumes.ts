/** Finds the mounts and links with which an operator has put parts of a state directory on another disk. It only reads. */

import { lstatSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { opendir } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { orElse } from '../base/files.ts';
import { ClusterError } from '../errors.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { dataRoot } from './data.ts';
import { engines, rootOf } from './databases.ts';
import { isWithin, readMounts } from './disks/file-systems.ts';
import { quotedDirectoryOf } from './written-names.ts';

/** A link that leads out of the state directory. */
export interface OutwardLink {
  /** From the state directory. */
  path: string;
  target: string;
}

export type DataFields = Pick<ServiceSpec, 'data' | 'image'>;

/** The layout with which every command works. */
export const volumeAdvice = 'put all state directories on the volume instead (docs/operating/larger-disk.md)';

/** Applications link to programs, settings and sockets there. */
const systemDirectories = ['/dev', '/etc', '/nix', '/opt', '/proc', '/run', '/snap', '/sys', '/usr', '/var/log'];
const temporaryDirectories = ['/tmp', '/var/tmp'];

const realPath = (path: string): string | null => orElse(() => realpathSync(path), null);

/** Returns the mount points at and below `dir`. A link in its last part is not followed. Throws errno errors. */
export function mountsIn(dir: string): string[] {
  const top = join(realPath(dirname(dir)) ?? dirname(dir), dir.slice(dirname(dir).length));
  return readMounts('/proc/self/mountinfo').flatMap(({ path }) => (isWithin(path, top) ? path : []));
}

/** Before `dir` is deleted. `rm` would empty a bind mount even with --one-file-system. Throws ClusterError 'refused'. */
export function requireNoMount(dir: string): void {
  const [mount] = mountsIn(dir);
  if (mount === undefined) return;
  throw new ClusterError('refused', `${JSON.stringify(mount)} is a mount, and the deletion would empty its volume`, {
    next: 'unmount it on that host, and try again',
  });
}

/** The `data` directories and those of the databases, from the state directory. */
export const namedDirectories = ({ data = [] }: DataFields): string[] => [
  ...data.map((path) => join(dataRoot(''), path)),
  ...engines.map((engine) => rootOf(engine, '')),
];

function readOutwardLink(state: string, path: string): OutwardLink | null {
  const link = join(state, path);
  const text = orElse(() => readlinkSync(link), null);
  if (text === null) return null;
  const target = realPath(link) ?? resolve(dirname(link), text);
  return [state, realPath(state) ?? state].some((top) => isWithin(target, top)) ? null : { path, target };
}

/** Returns the links at or above `namedDirectories`, also those whose disk is missing. */
export function findNamedLinks(state: string, spec: DataFields): OutwardLink[] {
  const found = namedDirectories(spec).flatMap((dir) => {
    const names = dir.split('/');
    const steps = names.map((_, index) => readOutwardLink(state, names.slice(0, index + 1).join('/')));
    return steps.find((link) => link !== null) ?? [];
  });
  return found.filter(({ path }, index) => found.findIndex((other) => other.path === path) === index);
}

async function* linksBelow(state: string, skipped: ReadonlySet<string>, dir = ''): AsyncGenerator<string> {
  // The application deletes directories meanwhile.
  for await (const entry of await opendir(join(state, dir), { bufferSize: 256 }).catch(() => [])) {
    const path = join(dir, entry.name);
    if (skipped.has(path)) continue;
    if (entry.isSymbolicLink()) yield path;
    if (entry.isDirectory()) yield* linksBelow(state, skipped, path);
  }
}

function leadsToData({ path, target }: OutwardLink, ownDirectory: string): boolean {
  if (temporaryDirectories.includes(target)) return false;
  if ([ownDirectory, ...systemDirectories].some((dir) => isWithin(target, dir))) return false;
  const stats = orElse(() => lstatSync(target), null);
  return stats !== null && (stats.isDirectory() || (stats.isFile() && isWithin(path, dataRoot(''))));
}

/**
 * Returns the links behind which the service has data. An application makes links too, so one that is not among
 * `findNamedLinks` counts only if it leads to something outside the system and the releases.
 * @param skipped paths from the state directory that are left out, with all below them
 */
export async function findLinkedData(
  { state, base }: { state: string; base: string },
  spec: DataFields,
  skipped: string[] = [],
): Promise<OutwardLink[]> {
  const found = findNamedLinks(state, spec).filter(({ path }) => !skipped.some((dir) => isWithin(path, dir)));
  // The other links of an image lead into that image.
  if (spec.image !== undefined) return found;
  const allServices = dirname(realPath(base) ?? base);
  for await (const path of linksBelow(state, new Set([...skipped, ...found.map((link) => link.path)]))) {
    const link = readOutwardLink(state, path);
    if (link !== null && leadsToData(link, allServices)) found.push(link);
  }
  return found;
}

/** Whether the target is certainly gone. Root's sandboxes hide the home directories, and NFS may deny root. */
export function isDangling({ target }: OutwardLink): boolean {
  if (/^\/(home|root)\//.test(target)) return false;
  return orElse(() => statSync(target, { throwIfNoEntry: false }) === undefined, false);
}

/** The service chooses the names, so they are quoted. */
export function describeLink(state: string, { path, target }: OutwardLink): string {
  const link = join(state, path);
  if (orElse(() => lstatSync(target).isFile(), false))
    return `a link in ${quotedDirectoryOf(link)} leads to a file in ${quotedDirectoryOf(target)}`;
  return `${JSON.stringify(link)} is a link to ${JSON.stringify(target)}`;
}
