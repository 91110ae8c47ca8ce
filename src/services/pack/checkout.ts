/** Finds what a default `git clone` leaves out. An application often starts and looks healthy without it. */
import { existsSync, readdirSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { namesText, visible } from './field-types.ts';
import { readProjectFile } from './project.ts';
import type { ProjectEntry } from './select-files.ts';

const lfsPointer = /^version \S*git-lfs\S*\r?\n(ext-.*\r?\n)*oid sha256:[0-9a-f]{64}\r?\nsize \d+\s*$/;

/** The project may be a subdirectory of its repository. */
function findRepository(dir: string): string[] {
  if (existsSync(join(dir, '.git'))) return [dir];
  return dirname(dir) === dir ? [] : findRepository(dirname(dir));
}

export function notesOnCheckout(project: string, entries: ProjectEntry[], isArchive: boolean): string[] {
  const pointers = entries.filter(
    ({ path, sizeBytes }) =>
      sizeBytes > 100 &&
      sizeBytes < 1024 &&
      !/(^|\/)(node_modules|site-packages)\//.test(path) &&
      lfsPointer.test(readProjectFile(project, path)),
  );
  const nested = entries.filter(({ path, kind }) => kind === 'file' && basename(path) === '.gitmodules');
  const repositories = [
    ...(isArchive ? [] : findRepository(project)),
    ...nested.map(({ path }) => join(project, dirname(path))),
  ];
  const submodules = new Set(
    repositories.flatMap((dir) =>
      [...readProjectFile(dir, '.gitmodules').matchAll(/^[ \t]*path[ \t]*=[ \t]*"?([^"\r\n]+)/gm)].map(
        ([, path = '']) => relative(project, join(dir, path.trim())),
      ),
    ),
  );
  const empty = entries.filter(
    ({ path, kind }) =>
      kind === 'directory' && submodules.has(path) && readdirSync(join(project, path)).every((name) => name === '.git'),
  );
  const note = (found: ProjectEntry[], text: (names: string) => string): string[] =>
    found.length === 0 ? [] : [text(namesText(found.map(({ path }) => visible(path))))];
  return [
    ...note(pointers, (names) => `Git LFS pointers are uploaded in place of ${names}. Run \`git lfs pull\` first.`),
    ...note(
      empty,
      (names) => `Empty submodules are uploaded: ${names}. Run \`git submodule update --init --recursive\` first.`,
    ),
  ];
}
