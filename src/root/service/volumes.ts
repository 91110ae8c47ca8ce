/** Lets a service start with mounts in its state directory, and names the mounts, links and owners with which it cannot. */

import { lstatSync, opendirSync, realpathSync, type Stats } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../../base/files.ts';
import { isWithin } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { VolumeProblem } from '../../guard/service/ports.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { dataRoot } from '../../services/data.ts';
import { engines, postgres, rootOf, unitOf } from '../../services/databases.ts';
import {
  type DataFields,
  describeLink,
  findNamedLinks,
  isDangling,
  mountsIn,
  namedDirectories,
  volumeAdvice,
} from '../../services/volumes.ts';
import { type ServicePaths, serviceUnit } from '../../systemd/service-paths.ts';
import { isUntouched, type UnitHost } from './derived-unit.ts';

const nobody = 65_534;
/** A directory of uploads may have millions of entries. */
const ownersCheckedMax = 500;

const statsOf = (path: string): Stats | null => orElse(() => lstatSync(path), null);

const unmapUnit = ({ name }: ServicePaths): string => `claudecluster-unmap@${name}.service`;

/** Throws errno errors. */
function mountsBelow(state: string): string[] {
  const mounts = mountsIn(state);
  return mounts.length === 0 ? [] : mounts.filter((path) => path !== realpathSync(state));
}

/**
 * systemd 257 maps the ids of a state directory that belongs to nobody or root, and fails if it has a mount below it.
 * With any other owner, systemd gives the files to the service's user instead. Call this before each start of a unit
 * that has the directory. Never rejects: `findVolumeProblem` explains the start that then fails.
 */
export async function admitMounts({ paths, systemctl }: Pick<UnitHost, 'paths' | 'systemctl'>): Promise<void> {
  const stats = statsOf(paths.state);
  const isMapped = stats?.isDirectory() && stats.uid === stats.gid && [0, nobody].includes(stats.uid);
  if (isMapped && orElse(() => mountsBelow(paths.state), []).length > 0)
    await systemctl(['start', unmapUnit(paths)]).catch(() => '');
}

/** systemd starts no unit whose state directory is a link. */
function findLinkedState({ state }: ServicePaths): VolumeProblem | null {
  if (!statsOf(state)?.isSymbolicLink()) return null;
  const next = `replace the link with a bind mount, or ${volumeAdvice}`;
  return { seen: `${state} is a link, which systemd refuses as a state directory`, next, preventsStart: true };
}

/** Throws ClusterError 'refused' if the state directory is a link. */
export function requirePlainState(paths: ServicePaths): void {
  const linked = findLinkedState(paths);
  if (linked !== null) throw new ClusterError('refused', linked.seen, { next: linked.next });
}

function findForeignMount({ state }: ServicePaths, spec: DataFields): VolumeProblem | null {
  const [top, mounts] = [statsOf(state), mountsBelow(state)];
  if (top === null || mounts.length === 0) return null;
  // systemd changes the owner of the top directory last.
  if (top.uid === nobody) {
    const seen = `systemd cannot give the mount ${JSON.stringify(mounts[0])} to the service's user`;
    return { seen, next: `let root change the owners of its files, or ${volumeAdvice}` };
  }
  const isClosed = (stats: Stats | null): boolean => stats !== null && stats.uid !== top.uid && !(stats.mode & 0o002);
  const named = namedDirectories(spec).map((dir) => join(realpathSync(state), dir));
  const closed = mounts.find((path) => named.some((dir) => isWithin(dir, path)) && isClosed(statsOf(path)));
  if (closed === undefined) return null;
  return { seen: `the mount ${closed} belongs to another user`, next: `run chown -R --reference=${state} ${closed}` };
}

/** An image never sees the target of a link. Neither does a unit see one that is gone, unless a drop-in mounts it. */
function findUnusableLink(paths: ServicePaths, spec: DataFields): VolumeProblem | null {
  for (const link of findNamedLinks(paths.state, spec).filter(({ path }) => isWithin(path, dataRoot('')))) {
    const described = describeLink(paths.state, link);
    const isGone = isDangling(link);
    if (spec.image !== undefined && !isGone) {
      const next = `replace the link with a bind mount, or ${volumeAdvice}`;
      return { seen: `${described}, which an image cannot follow`, next, preventsStart: true };
    }
    if (!isGone) continue;
    const next = 'mount its volume, or delete the link';
    const problem = { seen: `${described}, which the service cannot find`, next };
    const isCertain = spec.image !== undefined || isUntouched(paths, serviceUnit(paths.name));
    return isCertain ? { ...problem, preventsStart: true } : problem;
  }
  return null;
}

/** Only an operator's drop-in lets a unit write outside its state directory. */
function findReadOnlyLink(paths: ServicePaths, spec: DataFields): VolumeProblem | null {
  const link = findNamedLinks(paths.state, spec).find(({ path }) => {
    const engine = engines.find((one) => rootOf(one, '') === path);
    return isUntouched(paths, engine === undefined ? serviceUnit(paths.name) : `${unitOf(engine, paths.name)}.service`);
  });
  if (link === undefined) return null;
  const next = `replace the link with a bind mount, or ${volumeAdvice}`;
  return { seen: `${describeLink(paths.state, link)}, where the service cannot write`, next };
}

/** A new PostgreSQL gets its directory by a rename, which cannot replace a mount point. */
function findBareMount({ state }: ServicePaths, spec: Pick<ServiceSpec, 'database'>): VolumeProblem | null {
  if (spec.database === undefined) return null;
  const mount = mountsBelow(state).find((path) => path === rootOf(postgres, realpathSync(state)));
  if (mount === undefined || !isBare(mount)) return null;
  const seen = `PostgreSQL cannot create its database on the empty mount ${mount}`;
  return { seen, next: `unmount it, and ${volumeAdvice}`, preventsStart: true };
}

function firstNames(dir: string, count: number): string[] {
  using stream = opendirSync(dir);
  const names = Array.from({ length: count }, () => stream.readSync()?.name ?? []).flat();
  return names.filter((name) => name !== 'lost+found');
}

const isBare = (dir: string): boolean => firstNames(dir, 2).length === 0;

/** Root has copied files in, and has left out the chown. The advice names no file, because the service chooses those names. */
function findForeignFiles({ state }: ServicePaths, spec: DataFields): VolumeProblem | null {
  const owner = lstatSync(state).uid;
  const isClosed = (path: string): boolean => {
    const stats = statsOf(path);
    return stats !== null && stats.uid !== owner && !(stats.mode & 0o002);
  };
  const hasClosed = (dir: string): boolean =>
    realpathSync(dir) === dir && ['.', ...firstNames(dir, ownersCheckedMax)].some((name) => isClosed(join(dir, name)));
  const named = namedDirectories(spec).map((dir) => join(realpathSync(state), dir));
  const closed = named.find((dir) => orElse(() => hasClosed(dir), false));
  if (closed === undefined) return null;
  const next = `run chown -R --reference=${state} ${closed}`;
  return { seen: `files in ${closed} belong to another user`, next, needsDenial: true };
}

/** Never throws. */
export function findVolumeProblem(
  paths: ServicePaths,
  spec: DataFields & Pick<ServiceSpec, 'database'>,
): VolumeProblem | null {
  const finders = [
    findLinkedState,
    findUnusableLink,
    findBareMount,
    findForeignMount,
    findReadOnlyLink,
    findForeignFiles,
  ];
  for (const find of finders) {
    const problem = orElse(() => find(paths, spec), null);
    if (problem !== null) return problem;
  }
  return null;
}
