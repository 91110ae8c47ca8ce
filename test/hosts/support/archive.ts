/** Creates builds on demand for a single test. Hosts see them as /packages/NAME.tar.gz. */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inject } from 'vitest';
import { type BuildOptions, makeBuild, stamp } from '../../support/builds.ts';

export interface ArchiveOptions extends Pick<BuildOptions, 'behaviour'> {
  /** Path in the release → its text. */
  files?: Record<string, string>;
  /** Runs in place of the daemon, as a build that does nothing (`hang`) would. */
  daemon?: string;
}

/** Creates a variant of this build and returns its name for `update`. */
export async function makeArchive(
  name: string,
  { behaviour, files = {}, daemon }: ArchiveOptions = {},
): Promise<string> {
  const packages = inject('packages');
  const archive = join(packages, `${name}.tar.gz`);
  if (existsSync(archive)) return name;
  const dir = join(packages, 'scratch', name);
  const what = daemon === undefined ? behaviour : 'hang';
  await makeBuild({
    from: join(packages, 'scratch/release'),
    to: dir,
    note: name,
    ...(what === undefined ? {} : { behaviour: what }),
  });
  for (const [path, text] of Object.entries(files)) writeFileSync(join(dir, path), text, { mode: 0o444 });
  if (daemon !== undefined) {
    const program = join(dir, 'index.js');
    const text = readFileSync(program, 'utf8').replace('setInterval(() => {}, 60_000);', () => daemon);
    chmodSync(program, 0o755);
    writeFileSync(program, text);
  }
  await stamp(dir);
  execFileSync('tar', ['-czf', archive, '-C', dir, '.']);
  rmSync(dir, { recursive: true, force: true });
  return name;
}
