/**
 * Says where a host keeps our data and that of its services.
 * - file-systems.ts: the file systems of these places
 * - measure.ts: their sizes, on request
 * - ../../agent/disks/: the daemon judges the free space, and drops build caches
 * - ../../root/programs/host-disks.ts: root's part on an installed host
 */

import { existsSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type Disk, namesIn, orElse, quietly, writeTextAtomic } from '../../base/files.ts';
import { checkServiceName, isServiceName } from '../../base/service-names.ts';
import type { UsageKind } from '../../ports/disks.ts';
import { discard, emptyTrash } from '../../release/trash.ts';
import { isRunId } from '../job.ts';
import { roundsDirOf } from '../rounds/state-file.ts';
import { localCopiesIn } from '../snapshots/local-copies.ts';

export interface DiskLayout {
  base: string;
  own: string;
  /** These two have a directory for each service, also for one that was removed. */
  states: string;
  replaced: string;
  /** The directory with `cache`, in the base directory of a service. */
  builds: string;
  journal: string;
  mountTable: string;
  /** The data that a service has outside its state directory. */
  otherData?(serviceBase: string): string[];
}

export interface Place {
  kind: UsageKind;
  service?: string;
  path: string;
}

const servicesIn = (dir: string): string[] => namesIn(dir).filter(isServiceName);
export const servicesOn = ({ base }: DiskLayout): string[] => servicesIn(join(base, 'services'));
const baseOf = ({ base }: DiskLayout, service: string): string => join(base, 'services', checkServiceName(service));
export const buildsOf = (layout: DiskLayout, service: string): string => join(baseOf(layout, service), layout.builds);

/** Follows links as far as the path exists and this user can see it. */
export const resolved = (path: string): string =>
  orElse(() => realpathSync.native(path), null) ?? join(resolved(dirname(path)), basename(path));

const repositoryFile = (serviceBase: string): string => join(serviceBase, 'data', 'local-repository');

/** The daemon cannot decrypt where a service's snapshots go. Call it once the repository has worked. Never throws. */
export function recordRepository({ base, disk }: { base: string; disk: Disk }, repository: string): void {
  const file = repositoryFile(base);
  quietly(() => (repository.startsWith('/') ? writeTextAtomic(file, resolved(repository), disk) : rmSync(file)));
}

/** It does not touch these places, because they may be on a network mount that hangs. */
function outsidePlaces(layout: DiskLayout): Place[] {
  return servicesOn(layout).flatMap((service) => {
    const base = baseOf(layout, service);
    const file = repositoryFile(base);
    const repositories = existsSync(file) ? orElse(() => [readFileSync(file, 'utf8')], []) : [];
    return [
      ...repositories.map((path): Place => ({ kind: 'snapshots', service, path })),
      ...(layout.otherData?.(base) ?? []).map((path): Place => ({ kind: 'data', service, path })),
    ].filter(({ path }) => path.startsWith('/'));
  });
}

/** Every file system at or below these paths has our data or a service's. */
export function watchedPaths(layout: DiskLayout): string[] {
  const { base, own, states, replaced } = layout;
  const ofServices = servicesIn(states).map((service) => join(states, service));
  return [
    ...[base, join(base, 'services'), join(own, 'data', 'etcd'), states, replaced, ...ofServices].map(resolved),
    ...outsidePlaces(layout).map(({ path }) => path),
  ];
}

/** Some of the places do not exist. */
export function measuredPlaces(layout: DiskLayout): Place[] {
  const { base, own, states, replaced, builds, journal } = layout;
  const at = (kind: UsageKind, paths: string[], service?: string): Place[] =>
    paths.map((path) => ({ kind, ...(service && { service }), path: resolved(path) }));
  const below = (dir: string, names: string[]): string[] => names.map((name) => join(dir, name));
  const ofAll = (...names: string[]): string[] =>
    servicesOn(layout).flatMap((one) => below(baseOf(layout, one), names));
  const overlays = join(base, 'services/.overlays');
  const setsIn = (dir: string): string[] => below(dir, namesIn(dir).filter(isRunId));
  return [
    ...at('releases', below(base, ['releases', 'runtimes', 'compiled', 'services/.assets', 'services/.trash'])),
    ...at('releases', ofAll('releases', 'layers', 'prepared', 'writable')),
    ...servicesIn(overlays).flatMap((service) => at('overlays', [join(overlays, service)], service)),
    ...at('build-caches', ofAll(builds)),
    ...at('journal', [journal, ...ofAll('log')]),
    // Root follows no link that the daemon can plant.
    { kind: 'store', path: join(resolved(own), 'data') },
    ...servicesIn(states).flatMap((service) => at('data', [join(states, service)], service)),
    ...servicesIn(replaced).flatMap((service) => at('replaced-data', setsIn(join(replaced, service)), service)),
    ...servicesIn(replaced).flatMap((service) => at('local-copies', [localCopiesIn(join(replaced, service))], service)),
    ...servicesIn(replaced).flatMap((service) => at('snapshots', [roundsDirOf(join(replaced, service))], service)),
    ...outsidePlaces(layout),
  ];
}

/** The cache loses its name at once, so the next build finds all of it or nothing. Throws errno errors. */
export async function dropBuildCache(layout: DiskLayout, service: string): Promise<{ dropped: boolean }> {
  const [base, cache] = [baseOf(layout, service), join(buildsOf(layout, service), 'cache')];
  const dropped = existsSync(cache);
  await discard(base, cache);
  await emptyTrash(base);
  return { dropped };
}
