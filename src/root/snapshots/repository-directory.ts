/**
 * Admits the directory of a local repository. Root gives it to restic's user, and the daemon can name any path, so it
 * must be in one of a few places and contain nothing else.
 */
import { lstatSync, mkdirSync, readdirSync, type Stats } from 'node:fs';
import { join } from 'node:path';
import { readTextOrNull } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';

/** claudecluster-snapshot@.service can write there. A unit's file needs no quotes for these characters. */
const allowed = /^\/(?:var\/backups|srv|mnt|media)(?:\/\w[\w.@+-]*){1,8}\/?$/;
const entriesOfRepository = ['config', 'data', 'index', 'keys', 'locks', 'snapshots'];

const isDynamicUser = (uid: number): boolean => uid >= 61_184 && uid <= 65_519;
const isOwn = ({ uid }: Stats): boolean => uid === process.getuid?.();

/**
 * With `create`, it accepts an empty directory and creates a missing one. Throws ClusterError 'refused' or 'not-found',
 * or errno errors.
 * @param root an alternative root directory, for tests
 */
export function admitRepository(path: string, create: boolean, root = '/'): void {
  const refusal = (why: string, next: string): ClusterError =>
    new ClusterError('refused', `cannot use ${path} as a repository: ${why}`, { next });
  const missing = new ClusterError('not-found', `there is no repository in ${path} on this host`, {
    next: 'mount its disk, or copy the repository there',
  });
  if (!allowed.test(path))
    throw refusal('it is not a plain path below /var/backups, /srv, /mnt or /media', 'choose a directory there');
  const [wanted, mounted] = [mountPoints(join(root, 'etc/fstab')), mountPoints(join(root, 'proc/1/mounts'))];
  const parts = path.split('/').filter(Boolean);
  for (let depth = 1; depth <= parts.length; depth += 1) {
    const dir = join('/', ...parts.slice(0, depth));
    if (wanted.includes(dir) && !mounted.includes(dir)) throw refusal(`${dir} is not mounted`, `mount ${dir}`);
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
}

const mountPoints = (table: string): string[] =>
  [...(readTextOrNull(table) ?? '').matchAll(/^[ \t]*[^#\s]+[ \t]+(\S+?)\/?[ \t]/gm)].map(([, dir = '']) => dir);
