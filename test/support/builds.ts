/** Creates variants of this checkout's build with scripts/make-build.js. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { VersionInfo } from '../../src/ports/release-info.ts';
import { dist, repoRoot } from './cli.ts';

const run = promisify(execFile);

export interface BuildOptions {
  /** The output directory. It must not exist. */
  to: string;
  /** The build to copy. Default: dist of this checkout. */
  from?: string;
  /** Builds with different notes have different hashes. */
  note?: string;
  /** `dies-after=MS`: it gets healthy and is killed so many milliseconds later. */
  behaviour?: 'crash' | 'spoils-guard' | 'hang' | 'never-healthy' | 'self-test-fails' | `dies-after=${number}`;
}

export interface Build {
  dir: string;
  version: VersionInfo;
}

/** Creates a stamped build. Throws with the script's output on failure. */
export async function makeBuild(options: BuildOptions): Promise<Build> {
  const args = ['--from', options.from ?? dist, '--to', options.to];
  if (options.note !== undefined) args.push('--note', options.note);
  if (options.behaviour !== undefined) args.push('--behaviour', options.behaviour);
  await run(process.execPath, [join(repoRoot, 'scripts/make-build.js'), ...args]);
  return { dir: options.to, version: readVersion(options.to) };
}

/** Stamps a build that a test has modified. */
export async function stamp(dir: string): Promise<VersionInfo> {
  await run(process.execPath, [join(repoRoot, 'scripts/write-version.js'), dir], { cwd: repoRoot });
  return readVersion(dir);
}

export function readVersion(dir: string): VersionInfo {
  return JSON.parse(readFileSync(join(dir, 'version.json'), 'utf8')) as VersionInfo;
}
