/**
 * Admits the directory of a local repository. Root gives it to restic's user, and the daemon can name any path, so it
 * must be in one of a few places and contain nothing else.
 */
import { lstatSync, mkdirSync, readdirSync, rmSync, type Stats } from 'node:fs';
import { join } from 'node:path';
import { namesIn, quietly, writeJsonAtomic } from '../../base/files.ts';
import { isCount, isText, readFields } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { hasFile } from '../../guard/service/data/find-files.ts';
import { isWithin, mountOf, readMounts, readVolumes } from '../../services/disks/file-systems.ts';
import { readWantedMounts } from '../../services/disks/wanted-mounts.ts';

export interface RepositoryPlace {
  /** The base directory of the repository's service. It remembers the mount that holds the repository. */
  base: string;
  /** Wall clock, ms. */
  wallMs: number;
  /** An alternative root directory, for tests. Default: /. */
  root?: string;
}

/** claudecluster-snapshot@.service can write there. A unit's file needs no quotes for these characters. */
const allowed = /^\/(?:var\/backups|srv|mnt|media)(?:\/\w[\w.@+-]*){1,8}\/?$/;
const entriesOfRepository = ['config', 'data', 'index', 'keys', 'locks', 'snapshots'];

const isDynamicUser = (uid: number): boolean => uid >= 61_184 && uid <= 65_519;
const isOwn = ({ uid }: Stats): boolean => uid === process.getuid?.();

const cannotUse = (path: string, why: string, next: string): ClusterError =>
  new ClusterError('refused', `cannot use ${path} as a repository: ${why}`, { next });

/**
 * Refuses a path whose volume is not mounted, however the host mounts it. The mount point may have an outdated copy of
 * the repository. Returns the function that records the present mount.
 */
function requireVolume(path: string, { base, wallMs, root = '/' }: RepositoryPlace): () => void {
  // This triggers an automount.
  quietly(() => namesIn(join(root, path)));
  const table = join(root, 'proc/1/mountinfo');
  const mounts = readMounts(table);
  const isLost = (dir: string): boolean => isWithin(path, dir) && !mounts.some((mount) => mount.path === dir);
  const wanted = readWantedMounts(join(root, 'etc')).find(isLost);
  if (wanted !== undefined) throw cannotUse(path, `${wanted} is not mounted`, `mount ${wanted}`);

  const file = join(base, 'repository-mount.json');
  const { repository, mount, sinceMs } = readFields(file);
  const known = repository === path && isText(mount, 4096) && isCount(sinceMs) ? { mount, sinceMs } : undefined;
  // A file that was written since the host first saw the volume belongs to a copy back.
  if (known && isLost(known.mount) && !hasFile(join(root, path), () => true, known.sinceMs)) {
    const next = `mount its volume. If that is gone for good, run \`snapshots setup\` with another directory, or accept an older copy with: touch -c ${path}/config`;
    throw cannotUse(path, `${known.mount} is not mounted`, next);
  }
  const present = mountOf(readVolumes(table), path).path;
  return () => {
    if (present === '/' && known) rmSync(file);
    if (present !== '/' && present !== known?.mount)
      writeJsonAtomic(file, { v: 1, repository: path, mount: present, sinceMs: wallMs });
  };
}

/**
 * With `create`, it accepts an empty directory and creates a missing one. Throws ClusterError 'refused' or 'not-found',
 * or errno errors.
 */
export function admitRepository(path: string, create: boolean, place: RepositoryPlace): void {
  const { root = '/' } = place;
  const refusal = (why: string, next: string): ClusterError => cannotUse(path, why, next);
  const missing = new ClusterError('not-found', `there is no repository in ${path} on this host`, {
    next: 'mount its disk, or copy the repository there',
  });
  if (!allowed.test(path))
    throw refusal('it is not a plain path below /var/backups, /srv, /mnt or /media', 'choose a directory there');
  const recordVolume = requireVolume(path.replace(/\/$/, ''), place);
  const parts = path.split('/').filter(Boolean);
  for (let depth = 1; depth <= parts.length; depth += 1) {
    const dir = join('/', ...parts.slice(0, depth));
    if (lstatSync(join(root, dir), { throwIfNoEntry: false }) === undefined) {
      if (!create) throw missing;
      mkdirSync(join(root, dir), { mode: 0o755 });
    }
    const stats = lstatSync(join(root, dir));
    if (!stats.isDirectory()) throw refusal(`${dir} is a link or a file`, 'name the real directory');
    if (!(isOwn(stats) || (depth === parts.length && isDynamicUser(stats.uid))) || (stats.mode & 0o022) !== 0) {
      const next = `choose another directory, or run: chown root ${dir} && chmod go-w ${dir}`;
      throw refusal(`another user than root can change ${dir}`, next);
    }
  }
  const names = readdirSync(join(root, path));
  if (names.length === 0 && !create) throw missing;
  const isRepository =
    names.includes('keys') && names.includes('snapshots') && names.every((name) => entriesOfRepository.includes(name));
  if (names.length > 0 && !isRepository) throw refusal('it contains other files', 'choose a new subdirectory');
  // A full disk must not stop a save.
  quietly(recordVolume);
}
