/** Windows has no execute bit, and git may check a link out as a file. This restores both from what else is known. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Draft } from './draft.ts';
import type { Traits } from './traits.ts';

/** Whether the content is a script or a program for Linux. */
export const looksExecutable = (traits: Traits | undefined): boolean =>
  traits?.script !== undefined || traits?.target?.system === 'Linux';

/**
 * Call it before the links are prepared. Throws errno errors.
 * @param index the output of `git ls-files --stage -z`
 */
export function applyGitModes({ root, entries }: Draft, index: string): void {
  for (const [, mode, path = ''] of index.matchAll(/(?:^|\0)(100755|120000) \w+ \d\t([^\0]+)/g)) {
    const entry = entries.get(path);
    if (entry?.kind !== 'file') continue;
    if (mode === '100755') entry.kind = 'executable';
    else if (entry.sizeBytes < 4096)
      entries.set(path, { path, kind: 'link', sizeBytes: 0, target: readFileSync(join(root, path), 'utf8') });
  }
}

/**
 * Call it after the files are hashed.
 * @param wasExecutable takes the path of a file on this disk, and knows its mode in the archive that it came from
 */
export function markExecutables({ root, entries }: Draft, wasExecutable?: (file: string) => boolean): void {
  for (const entry of entries.values()) {
    if (entry.kind === 'file' && (looksExecutable(entry.traits) || wasExecutable?.(join(root, entry.path))))
      entry.kind = 'executable';
  }
}
