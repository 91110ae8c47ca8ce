/** Copies the selected files of a project, with normalised modes and links. It only reads the project. */
import {
  chmodSync,
  constants,
  copyFileSync,
  existsSync,
  mkdirSync,
  readlinkSync,
  realpathSync,
  symlinkSync,
} from 'node:fs';
import { dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ClusterError } from '../../errors.ts';
import { hostDirectories } from '../../release/tree-hash.js';
import { visible } from './field-types.ts';
import { ignoreFile } from './ignore-rules.ts';
import { homeExplained, isInHome } from './manifest-fields.ts';
import { readPackageJson } from './project.ts';
import { findPrivateKey, isNamedLikeSecret } from './secrets.ts';
import { cannotUpload, entriesPerTurn, type ProjectEntry } from './select-files.ts';
import { relocateVirtualenv, virtualenvsIn } from './virtualenv.ts';
import { findWorkspace } from './workspace.ts';

const isBelow = (dir: string, path: string): boolean => `${path}/`.startsWith(`${dir}/`);

/**
 * Creates `to`. Returns notes for the user; `secretNotes` name copied files that may have secrets. Throws ClusterError
 * 'release-invalid' or errno errors.
 * @param data the `data` directories, which links may lead to
 */
export async function copyProject(
  project: string,
  to: string,
  entries: ProjectEntry[],
  data: string[],
): Promise<{ notes: string[]; secretNotes: string[] }> {
  const from = realpathSync(project);
  const secretNotes: string[] = [];
  const links: string[] = [];

  const inCopy = (path: string): string | null => {
    const root = [from, project].find((dir) => isBelow(dir, resolve(path)));
    return root === undefined ? null : join(to, relative(root, path));
  };

  /** Returns null for a link that is left out. Hashing checks the chains of links afterwards. */
  const portableTarget = (path: string): string | null => {
    const written = readlinkSync(join(from, path));
    if (!isAbsolute(written) && !isBelow('..', join(dirname(path), written))) return written;
    const target = resolve(from, dirname(path), written);
    const copy = inCopy(target);
    if (copy !== null) return relative(dirname(join(to, path)), copy) || '.';
    const onHost = target.replace(/^\/(s?bin|lib|lib64)\//, '/usr/$1/');
    if (isAbsolute(written) && hostDirectories.some((dir) => isBelow(dir, onHost))) return onHost;
    // `pnpm deploy` before version 10, and with --legacy, leaves an unused link to the package's source.
    if (path === `node_modules/.pnpm/node_modules/${readPackageJson(from)?.name}`) return null;
    const workspace = path.includes('node_modules/') ? findWorkspace(from) : null;
    if (workspace !== null && isBelow(workspace.root, target)) {
      throw new ClusterError(
        'release-invalid',
        'this directory is one package of a workspace, and incomplete by itself',
        {
          seen: `${visible(path, 200)} is a link to ${visible(written, 200)}`,
          wanted: 'a directory with all dependencies',
          next: workspace.remedy,
        },
      );
    }
    const wanted = `a target in the deployed directory, ${hostDirectories.join(' or ')}${isInHome(written) ? `: ${homeExplained}` : ''}`;
    throw cannotUpload(
      path,
      `a link to ${visible(written, 200)}`,
      wanted,
      'replace the link with a copy of its target',
    );
  };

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

  const copyEntry = ({ path, kind, sizeBytes }: ProjectEntry): void => {
    const copy = join(to, path);
    if (kind === 'link') {
      const target = portableTarget(path);
      if (target === null) return;
      symlinkSync(target, copy);
      links.push(path);
      return;
    }
    if (kind === 'directory') mkdirSync(copy);
    else {
      if (isNamedLikeSecret(path))
        secretNotes.push(`${visible(path)} is uploaded. If it has secrets, list it in ${ignoreFile}.`);
      checkForKey(path, sizeBytes);
      copyFileSync(join(from, path), copy, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
    }
    chmodSync(copy, { directory: 0o755, executable: 0o555, file: 0o444 }[kind]);
  };

  copyEntry({ path: '.', kind: 'directory', sizeBytes: 0 });
  for (const [index, entry] of entries.entries()) {
    copyEntry(entry);
    if (index % entriesPerTurn === 0) await nextTurn();
  }
  for (const dir of virtualenvsIn(entries)) relocateVirtualenv(join(to, dir), inCopy);
  const leadsToData = (path: string): boolean =>
    data.some((dir) => isBelow(dir, join(dirname(path), readlinkSync(join(to, path)))));
  const broken = links.filter(
    (path) => !existsSync(join(to, path)) && !leadsToData(path) && existsSync(join(from, path)),
  );
  const notes = broken.slice(0, 5).map((path) => `The target of the link ${visible(path)} is not uploaded.`);
  return { notes, secretNotes };
}
