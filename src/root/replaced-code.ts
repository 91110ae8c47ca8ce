/** Finds the programs and libraries that our units still run although a package has replaced or removed them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, orElse } from '../base/files.ts';

export interface ReplacedCode {
  unit: string;
  pid: string;
  path: string;
}

/** Only the system's code counts: no pruned release, temporary file or shared memory. */
const replacedCode = /^\S+ ..x. \S+ \S+ \d+ +(\/(?:usr|opt|s?bin|lib\w*)\/.*?)(?:\.dpkg-\w+)? \(deleted\)$/gm;
const ourUnit = /\/(claudecluster[^/\n]*\.service)$/m;

/**
 * It needs CAP_SYS_PTRACE. Never throws.
 * @param root the root directory, which tests replace
 * @param controlGroups matches the control groups to search. Default: all.
 */
export function* findReplacedCode(root: string, controlGroups: RegExp = ourUnit): Generator<ReplacedCode> {
  const read = (pid: string, file: string): string =>
    orElse(() => readFileSync(join(root, 'proc', pid, file), 'utf8'), '');
  const pids = namesIn(join(root, 'proc')).filter((name) => /^\d+$/.test(name));
  for (const pid of pids) {
    const groups = read(pid, 'cgroup');
    const unit = ourUnit.exec(groups)?.[1];
    if (unit === undefined || !controlGroups.test(groups)) continue;
    for (const [, path = ''] of read(pid, 'maps').matchAll(replacedCode)) yield { unit, pid, path };
  }
}
