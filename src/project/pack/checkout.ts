/** Finds what a default `git clone` leaves out. An application often starts and looks healthy without it. */
import { readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { namesText, visible } from '../manifest/field-types.ts';
import { findRepository, isNamed, pathBelow, readProjectFile } from '../manifest/project.ts';
import type { DraftEntry } from './draft.ts';

export function notesOnCheckout(project: string, entries: DraftEntry[], isArchive: boolean): string[] {
  const pointers = entries.filter(
    ({ path, traits }) => traits?.isLfsPointer && !/(^|\/)(node_modules|site-packages)\//.test(path),
  );
  const nested = entries.filter(({ path, kind }) => kind === 'file' && isNamed(path, '.gitmodules'));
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
  const note = (found: DraftEntry[], text: (names: string) => string): string[] =>
    found.length === 0 ? [] : [text(namesText(found.map(({ path }) => visible(path))))];
  return [
    ...note(pointers, (names) => `Git LFS pointers are uploaded in place of ${names}. Run \`git lfs pull\` first.`),
    ...note(
      empty,
      (names) => `Empty submodules are uploaded: ${names}. Run \`git submodule update --init --recursive\` first.`,
    ),
  ];
}
