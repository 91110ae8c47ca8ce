/** Reads what a project says about itself, in its files or in git. A missing or malformed source says nothing. */

import { execFile } from 'node:child_process';
import { existsSync, readSync, statSync } from 'node:fs';
import nativePath, { dirname, join } from 'node:path';
import { z } from 'zod';
import { namesIn } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { parseAs } from '../../base/parse-as.ts';
import { programLimitMs } from '../../base/program-limit.ts';
import { readUserText } from '../../base/user-text.ts';

/** Returns the part of an absolute path below `dir`, with `/` as a release has it, or null if it is outside. */
export function pathBelow(dir: string, path: string, native = nativePath): string | null {
  // Windows may give either path with the prefix for long paths.
  const way = native.relative(native.toNamespacedPath(dir), native.toNamespacedPath(path));
  const parts = way.split(native.sep);
  return parts[0] === '..' || native.isAbsolute(way) ? null : parts.join('/');
}

/** Whether the last part of a release's path is `name`. */
export const isNamed = (path: string, name: string): boolean =>
  path.endsWith(name) && (path.length === name.length || path.at(-name.length - 1) === '/');

/** Returns '' unless the path is a readable file of at most a megabyte. */
export function readProjectFile(dir: string, name: string): string {
  try {
    const stats = statSync(join(dir, name));
    return stats.isFile() && stats.size <= 1 << 20 ? readUserText(join(dir, name)) : '';
  } catch {
    return '';
  }
}

/** Reads at most `bytesMax` bytes, also from a pipe. Throws errno errors. */
export function readStart(file: string, bytesMax: number): Buffer {
  const buffer = Buffer.alloc(bytesMax);
  using opened = openFile(file, 'r');
  let length = 0;
  for (let count = 1; count > 0 && length < bytesMax; length += count)
    count = readSync(opened.fd, buffer, length, bytesMax - length, null);
  return buffer.subarray(0, length);
}

const text = z.string().optional().catch(undefined);
const devEngine = z.object({ name: text, version: text });
const packageSchema = z.object({
  name: text,
  version: text,
  main: text,
  module: text,
  scripts: z.record(z.string(), text).optional().catch(undefined),
  engines: z.record(z.string(), text).optional().catch(undefined),
  packageManager: text,
  devEngines: z
    .object({ packageManager: z.union([devEngine, z.array(devEngine)]) })
    .optional()
    .catch(undefined),
  devDependencies: z.record(z.string(), z.unknown()).optional().catch(undefined),
  workspaces: z.unknown().optional(),
  private: z.unknown().optional(),
  files: z.unknown().optional(),
  publishConfig: z.unknown().optional(),
  optionalDependencies: z.record(z.string(), z.unknown()).optional().catch(undefined),
  peerDependencies: z.record(z.string(), z.unknown()).optional().catch(undefined),
  dependencies: z.record(z.string(), z.unknown()).optional().catch(undefined),
});

export function readPackageJson(dir: string): z.infer<typeof packageSchema> | null {
  const parsed = parseAs(readProjectFile(dir, 'package.json'), packageSchema);
  return 'value' in parsed ? parsed.value : null;
}

/** Generators, editors and bundlers leave these in a node_modules that has no installation. */
export const isLeftover = (name: string): boolean =>
  /^\.(cache|vite(-temp)?|tmp|(git)?keep|gitignore|DS_Store)$/.test(name);

export const hasNodeModules = (dir: string): boolean => !namesIn(join(dir, 'node_modules')).every(isLeftover);

/** The project may be a subdirectory of its repository. */
export function findRepository(dir: string): string | null {
  if (existsSync(join(dir, '.git'))) return dir;
  return dirname(dir) === dir ? null : findRepository(dirname(dir));
}

/** Runs git in the project, as `askGit` does. */
export type Git = (...args: string[]) => Promise<string>;

/** Returns the output, or '' if git fails or is missing. It never writes to the repository. */
export function askGit(dir: string, args: string[], env: NodeJS.ProcessEnv): Promise<string> {
  const argv = ['--no-optional-locks', '-c', 'core.fsmonitor=false', ...args];
  return new Promise((done) => {
    execFile(
      'git',
      argv,
      { cwd: dir, env, windowsHide: true, timeout: programLimitMs, maxBuffer: 1 << 26 },
      (error, stdout) => done(error === null ? stdout.trim() : ''),
    );
  });
}
