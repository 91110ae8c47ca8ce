/** Refuses what a default `git clone` leaves incomplete. An application often starts and looks healthy without it. */
import { readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { findRepository, isNamed, pathBelow, readProjectFile } from '../manifest/project.ts';
import type { DraftEntry } from './draft.ts';
import { ignoreFile } from './ignore-rules.ts';

/** A package may be published with such files, and nobody can complete them here. */
const inPackage = /(^|\/)(node_modules|site-packages|vendor)\//;

/** Throws ClusterError 'release-invalid'. */
export function refuseIncompleteCheckout(project: string, entries: DraftEntry[], isArchive: boolean): void {
  const own = entries.filter(({ path }) => !inPackage.test(path));
  const pointers = own.filter(({ traits }) => traits?.isLfsPointer);
  const nested = own.filter(({ path, kind }) => kind === 'file' && isNamed(path, '.gitmodules'));
  const repositories = [
    ...(isArchive ? [] : [findRepository(project) ?? []].flat()),
    ...nested.map(({ path }) => join(project, dirname(path))),
  ];
  const submodules = new Set(
    repositories.flatMap((dir) =>
      [...readProjectFile(dir, '.gitmodules').matchAll(/^[ \t]*path[ \t]*=[ \t]*"?([^"\r\n]+)/gm)].map(
        ([, path = '']) => pathBelow(project, join(dir, path.trim())),
      ),
    ),
  );
  const empty = entries.filter(
    ({ path, kind }) =>
      kind === 'directory' && submodules.has(path) && readdirSync(join(project, path)).every((name) => name === '.git'),
  );
  if (pointers.length > 0) throw incomplete(pointers, 'a pointer of Git LFS in place of the content', 'git lfs pull');
  if (empty.length > 0) throw incomplete(empty, 'an empty submodule', 'git submodule update --init --recursive');
}

function incomplete(found: DraftEntry[], seen: string, command: string): ClusterError {
  const names = namesText(found.map(({ path }) => visible(path)));
  return new ClusterError('release-invalid', `the checkout lacks the content of ${names}`, {
    seen,
    wanted: 'a complete checkout',
    next: `run \`${command}\`. If the application does not need that content, list its path in ${ignoreFile}`,
  });
}
