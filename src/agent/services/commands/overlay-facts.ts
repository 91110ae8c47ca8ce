/** Tells the leader which data the overlays of a host have, and the next release would not get. */
import { existsSync } from 'node:fs';
import { posix } from 'node:path';
import { isWithin } from '../../../base/paths.ts';
import { sumBy } from '../../../base/sum.ts';
import { type DataDirectory, readOverlayData } from '../../../guard/service/data/overlay-data.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import { isOnDisk } from '../../../guard/service/releases/damage.ts';
import { hasOverlay } from '../../../release/image-settings.ts';
import { releasePath } from '../../../release/store.ts';
import type { OverlayFacts } from '../../../services/messages.ts';
import { placesIn, readInherited } from '../../../services/overlays/kept-paths.ts';
import { overlaysOf } from '../../../services/overlays/store.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import type { WrittenPaths } from '../../../services/writable-paths.ts';

const placesMax = 20;

/** As a manifest has it. */
function nameOf(dir: string, workdir: string): string {
  const name = dir !== workdir && isWithin(dir, workdir) ? posix.relative(workdir, dir) : dir;
  return Buffer.from(name, 'latin1').toString().slice(0, 200);
}

/** Names only the directories to list, because the application chooses the names below them. */
export function placesOf(directories: DataDirectory[]): OverlayFacts['left'] {
  const covers = directories.flatMap(({ cover }) => cover ?? []).toSorted((one, other) => one.length - other.length);
  const nameFor = ({ dir, workdir }: DataDirectory): string =>
    nameOf(covers.find((cover) => isWithin(dir, cover)) ?? dir, workdir);
  return [...Map.groupBy(directories, nameFor)].slice(0, placesMax).map(([path, parts]) => ({
    path,
    isListable: parts.some(({ cover }) => cover !== undefined),
    count: sumBy(parts, ({ count }) => count),
    hasDatabase: parts.some(({ hasDatabase }) => hasDatabase),
    replacesCode: parts.some(({ replacesCode }) => replacesCode),
  }));
}

/**
 * Returns undefined for a service without overlays. Throws ClusterError.
 * @param next the `data` and `writable` of the next release
 * @param replacedBy that release, if it is another one
 */
export async function describeOverlays(
  host: Pick<ServiceHost, 'request'>,
  service: string,
  files: InstanceFiles,
  next: WrittenPaths,
  replacedBy: string | undefined,
): Promise<OverlayFacts | undefined> {
  if (!existsSync(overlaysOf(files.base))) return undefined;
  await host.request(service, { verb: 'check-overlays' });
  const { directories, inherited, hasLocks } = readOverlayData(files);
  const isLeft = ({ dir, workdir }: Pick<DataDirectory, 'dir' | 'workdir'>): boolean =>
    !placesIn(workdir, next).some((place) => isWithin(dir, place));
  const isKnown = replacedBy !== undefined && isOnDisk(files.base, replacedBy);
  return {
    hasData: directories.length > 0,
    ...(hasLocks && { hasLocks }),
    ...(isKnown && !hasOverlay(releasePath(files.base, replacedBy)) && { nextHasNone: true }),
    ...(isKnown && { nextInherits: readInherited(files.base, replacedBy).map(({ path }) => path) }),
    left: placesOf(directories.filter(isLeft)),
    leftInherited: inherited.filter(isLeft).map(({ dir, workdir }) => nameOf(dir, workdir)),
  };
}
