/** Copies the files of a project that belong in a release, with normalised modes and links. It only reads the project. */
import { isUtf8 } from 'node:buffer';
import {
  chmodSync,
  constants,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  symlinkSync,
} from 'node:fs';
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ClusterError } from '../../errors.ts';
import { metadataDir, serviceDepthMax } from '../../release/service-tree.ts';
import { hostDirectories, printable } from '../../release/tree-hash.js';
import { visible } from './field-types.ts';
import { ignoreFile, readIgnoreRules } from './ignore-rules.ts';
import { homeExplained, isInHome } from './manifest-fields.ts';
import { findPrivateKey, isNamedLikeSecret } from './secrets.ts';
import { checkVirtualenv, relocateVirtualenv } from './virtualenv.ts';

/** They hold history, secrets or keys. No pattern includes them again, at any depth. */
const neverUploaded = ['.git', '.env', '.claudecluster-dev', metadataDir];
const entriesPerTurn = 200;

const isBelow = (dir: string, path: string): boolean => `${path}/`.startsWith(`${dir}/`);

function cannotUpload(path: string, seen: string, wanted: string, remedy: string): ClusterError {
  return new ClusterError('release-invalid', `cannot upload ${visible(path, 200)}`, {
    seen,
    wanted,
    next: `${remedy}, or list it in ${ignoreFile}`,
  });
}

/**
 * Creates `to`, whose parent is a temporary directory. Returns notes for the user; `secretNotes` name copied files that
 * may have secrets. Throws ClusterError 'release-invalid' or errno errors.
 * @param leftOut relative paths, such as the `data` directories
 */
export async function copyProject(
  project: string,
  to: string,
  leftOut: string[] = [],
): Promise<{ notes: string[]; secretNotes: string[] }> {
  const from = realpathSync(project);
  const temporary = realpathSync(dirname(to));
  const isIgnored = readIgnoreRules(from);
  const notes: string[] = [];
  const secretNotes: string[] = [];
  const links: string[] = [];
  let entries = 0;

  const inCopy = (path: string): string | null => {
    const root = [from, project].find((dir) => isBelow(dir, resolve(path)));
    return root === undefined ? null : join(to, relative(root, path));
  };

  /** Hashing checks the chains of links afterwards. */
  const portableTarget = (path: string): string => {
    const written = readlinkSync(join(from, path));
    if (!isAbsolute(written) && !isBelow('..', join(dirname(path), written))) return written;
    const target = resolve(from, dirname(path), written);
    const copy = inCopy(target);
    if (copy !== null) return relative(dirname(join(to, path)), copy) || '.';
    const onHost = target.replace(/^\/(s?bin|lib|lib64)\//, '/usr/$1/');
    if (isAbsolute(written) && hostDirectories.some((dir) => isBelow(dir, onHost))) return onHost;
    const wanted = `a target in the deployed directory, ${hostDirectories.join(' or ')}${isInHome(written) ? `: ${homeExplained}` : ''}`;
    throw cannotUpload(
      path,
      `a link to ${visible(written, 200)}`,
      wanted,
      'replace the link with a copy of its target',
    );
  };

  const isVirtualenv = (path: string): boolean => existsSync(join(from, path, 'pyvenv.cfg'));

  const checkForKey = (path: string, sizeBytes: number): void => {
    const owner = findPrivateKey(from, path, sizeBytes);
    if (owner === 'cluster')
      throw cannotUpload(
        path,
        'a private key of a cluster',
        'a release without such keys',
        'move it out of the deployed directory',
      );
    if (owner === 'other')
      secretNotes.push(
        `${visible(path)} has a private key and is uploaded. To leave it out, list it in ${ignoreFile}.`,
      );
  };

  const copyEntry = async (path: string): Promise<void> => {
    if (leftOut.includes(path)) return;
    const [source, copy] = [join(from, path), join(to, path)];
    const stats = lstatSync(source);
    if (source === temporary || isIgnored(stats.isDirectory() ? `${path}/` : path)) return;
    if (neverUploaded.includes(basename(path)) && !(path === '.env' && isVirtualenv(path))) {
      if (path === '.env')
        notes.push('.env is not uploaded. Set its variables in `env`, or with `claudecluster secrets set`.');
      return;
    }
    if (stats.isFile() && isNamedLikeSecret(path))
      secretNotes.push(`${visible(path)} is uploaded. If it has secrets, list it in ${ignoreFile}.`);
    if (stats.isDirectory()) await copyDirectory(path);
    else if (stats.isSymbolicLink()) {
      symlinkSync(portableTarget(path), copy);
      links.push(path);
    } else if (stats.isFile()) {
      checkForKey(path, stats.size);
      copyFileSync(source, copy, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
      chmodSync(copy, stats.mode & 0o100 ? 0o555 : 0o444);
    } else notes.push(`${visible(path)} is not uploaded: it is a socket, pipe or device.`);
  };

  const copyDirectory = async (dir: string): Promise<void> => {
    const depth = dir.split('/').length;
    if (depth > serviceDepthMax)
      throw cannotUpload(dir, `${depth} nested directories`, `at most ${serviceDepthMax}`, 'move it');
    const virtualenv = isVirtualenv(dir);
    if (virtualenv) checkVirtualenv(join(from, dir), dir);
    mkdirSync(join(to, dir));
    chmodSync(join(to, dir), 0o755);
    for (const name of readdirSync(join(from, dir), 'buffer')) {
      const path = join(dir, name.toString());
      if (isUtf8(name)) await copyEntry(path);
      else if (!isIgnored(path)) throw cannotUpload(path, printable(name), 'a name in UTF-8', 'rename it');
      entries += 1;
      if (entries % entriesPerTurn === 0) await nextTurn();
    }
    if (virtualenv) relocateVirtualenv(join(to, dir), inCopy);
  };

  await copyDirectory('.');
  const leadsToData = (path: string): boolean =>
    leftOut.some((dir) => isBelow(dir, join(dirname(path), readlinkSync(join(to, path)))));
  const broken = links.filter(
    (path) => !existsSync(join(to, path)) && !leadsToData(path) && existsSync(join(from, path)),
  );
  notes.push(...broken.slice(0, 5).map((path) => `The target of the link ${visible(path)} is not uploaded.`));
  return { notes, secretNotes };
}
