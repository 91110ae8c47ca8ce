/** The parts of a host's system that the result of `install` depends on. A build's sandbox and the daemon both read them. */
import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../base/files.ts';

/** Install scripts call these without the command naming them. */
const toolchain = ['node', 'python3', 'cc', 'c++'];

export type BuildSystem = [files: string[], programs: string[]];

/** Returns each place at which the script could find a program. */
export function programPaths(script: string, searchPath = ''): string[] {
  const dirs = searchPath.split(':').filter((dir) => dir.startsWith('/'));
  const words = new Set([...toolchain, ...(script.match(/[\w./+-]+/g) ?? [])]);
  return [...words].flatMap((word) => (word.startsWith('/') ? word : dirs.map((dir) => join(dir, word))));
}

/** A sandbox cannot read dpkg's database. The linker's cache changes when a library comes or goes. Never throws. */
export function readSystem(paths: string[]): BuildSystem {
  const files = ['/etc/os-release', '/etc/ld.so.cache'].map((file) => orElse(() => readFileSync(file, 'latin1'), ''));
  const programs = paths.flatMap((path) => {
    const stats = orElse(() => statSync(path, { throwIfNoEntry: false }), undefined);
    return stats?.isFile() && stats.mode & 0o111 ? `${path} ${stats.size} ${stats.mtimeMs}` : [];
  });
  return [files, programs];
}

export const systemDigest = (system: BuildSystem): string =>
  createHash('sha256').update(JSON.stringify(system)).digest('hex');
