/** The settings that mount parts of a release in the service's units. */

import { existsSync, lstatSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { namesIn, quietly, switchLink } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { mountsOf, readLayers } from '../../release/layers.ts';
import { buildPath } from '../../services/build-protocol.ts';
import { usesOverlays } from '../../services/overlays/begin.ts';
import { unitOfRun } from '../../services/overlays/views.ts';
import { copyOf } from '../../services/writable.ts';
import { readMoves } from '../../services/writable-move.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { mountViews } from './overlays.ts';

/** pasta's own sandbox needs the last two namespaces. */
const forOwnNetwork = ['RestrictNamespaces=net ipc uts', 'BindPaths=-/dev/net/tun', 'DeviceAllow=/dev/net/tun rw'];

/** What a unit needs beyond a service's sandbox in order to enter an image (design/images.md). */
export const imageSandbox = ({ hasOwnNetwork }: { hasOwnNetwork: boolean }): string[] => [
  'RestrictNamespaces=user mnt cgroup',
  ...(hasOwnNetwork ? forOwnNetwork : []),
  'SystemCallFilter=@mount',
  // Ubuntu allows user namespaces only with a profile. A host without it ignores the line.
  'AppArmorProfile=-claudecluster-image',
];

/**
 * Returns a drop-in, or '' if the release needs no mount. The service's user exists only while one of its units runs, so
 * with `handOver` the unit gives it the copies of the `writable` directories before the start (design/instances.md).
 * `unit` names a unit that runs one release after another: 'web', 'job' or a replica. Call this before each of its starts.
 * `run` is the id of a run. The unit of an image may make mounts of its own, unless it runs programs `outside` the image.
 */
export function prepareMounts(
  paths: ServicePaths,
  release: string,
  { writable = [], built, image, network }: Pick<ServiceSpec, 'writable' | 'built' | 'image' | 'network'>,
  { handOver, unit, run, outside }: { handOver: boolean; unit?: string; run?: string; outside?: boolean | undefined },
): string {
  const lines = mountCopies(paths, release, writable, handOver);
  // The service's user copies them into `data`.
  const due = readMoves(paths.base, release);
  const ofWritable = due?.moves.filter(({ overlay }) => overlay === undefined) ?? [];
  if (due !== null)
    lines.push(...mountCopies(paths, due.order.from, [...new Set(ofWritable.map((move) => move.writable))], handOver));
  const viewer = run === undefined ? unit : unitOfRun(run);
  if (viewer !== undefined && usesOverlays(paths.base, release)) lines.push(...mountViews(paths, viewer, handOver));
  if (built) lines.push(`BindReadOnlyPaths=-${linkBuildPath(paths, release, built.output)}:${dirname(buildPath)}`);
  lines.push(...mountLayers(paths, release, unit));
  if (image && !outside) lines.push(...imageSandbox({ hasOwnNetwork: network !== undefined }));
  return lines.length === 0 ? '' : `[Service]\n${lines.join('\n')}\n`;
}

function mountCopies({ name, base }: ServicePaths, release: string, writable: string[], handOver: boolean): string[] {
  // Only `ensureCopy` creates a source, after it has checked both paths. systemd skips a mount without one.
  const lines = writable.map(
    (path) => `BindPaths=-${join(copyOf(base, release), path)}:${join(nodePaths(base).releases, release, path)}`,
  );
  if (handOver && writable.length > 0)
    lines.push(`ExecStartPre=-+/usr/lib/claudecluster/service-event own ${name} ${release} ${writable.join(' ')}`);
  return lines;
}

/**
 * A named unit reaches its layers through a link, so that another release needs no reload of systemd. systemd mounts a
 * directory before those below it. It skips a missing layer, which the launcher then reports.
 */
function mountLayers({ base, events }: ServicePaths, release: string, unit: string | undefined): string[] {
  const record = mountsOf(base, release);
  const dir = unit === undefined ? record : join(events, `layers.${unit}`);
  if (unit !== undefined) {
    mkdirSync(events, { recursive: true, mode: 0o755 });
    switchLink(dir, record);
  }
  // The package's units have these settings, so `web` gets its layers even if the guard fails.
  if (unit === 'web' || unit === 'job') return [];
  return readLayers(base, release).map((_, index) => `BindReadOnlyPaths=-${dir}/${index}.from:${dir}/${index}.to`);
}

/**
 * Returns a directory in which the place of the build's output is a link to the release. In a second mount of the release
 * itself, the relative links to `data` would break, and Node.js would load a module once for each of its two paths.
 */
function linkBuildPath({ base, runDir }: ServicePaths, release: string, output = ''): string {
  const [views, { releases }] = [join(runDir, 'built'), nodePaths(base)];
  const link = join(views, release, basename(buildPath), output);
  if (lstatSync(link, { throwIfNoEntry: false }) !== undefined) return join(views, release);
  for (const name of namesIn(views))
    if (!existsSync(join(releases, name))) rmSync(join(views, name), { recursive: true, force: true });
  mkdirSync(dirname(link), { recursive: true, mode: 0o755 });
  // The guards of several replicas run at once.
  quietly(() => symlinkSync(join(releases, release), link));
  return join(views, release);
}
