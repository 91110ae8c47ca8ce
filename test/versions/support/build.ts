/**
 * An earlier release, built from its own commit with its own tools and dependencies, and kept in `.cache/versions`. The
 * source is a clone that shares this one's objects, so that the stamp names the commit; the dependencies are installed
 * once for each lock file whose packages differ from this clone's.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { requireCommit } from '../../../scripts/lib/history.js';
import { type Build, readVersion } from '../../support/builds.ts';
import { repoRoot } from '../../support/cli.ts';

const run = promisify(execFile);
const cache = join(repoRoot, '.cache', 'versions');

export interface Release {
  /** The name in reports: version and abbreviated commit. */
  name: string;
  /** All 40 digits. */
  commit: string;
}

/** The cache directory of a built release. */
export function buildDir(release: Pick<Release, 'commit'>): string {
  return join(cache, 'builds', release.commit);
}

/** Builds a release unless it is cached. Throws an Error with instructions if the git history lacks its commit. */
export async function buildOf(release: Release): Promise<Build> {
  const dir = buildDir(release);
  if (!existsSync(join(dir, 'version.json'))) await make(release, dir, [process.execPath, 'scripts/build.js'], 'dist');
  const version = readVersion(dir);
  if (!release.commit.startsWith(version.gitCommit)) {
    throw new Error(`${dir} is not of ${release.commit} but of ${version.gitCommit}: remove it, and try again`);
  }
  return { dir, version };
}

/** Builds the Debian package of a release unless it is cached, and returns its path. Throws like `buildOf`. */
export async function packageOf(release: Release, arch: string): Promise<string> {
  const dir = join(cache, 'packages', `${release.commit}-${arch}`);
  if (!existsSync(dir)) await make(release, dir, [process.execPath, 'scripts/package.js', '--arch', arch], 'packages');
  return join(dir, readdirSync(dir).find((name) => name.endsWith('.deb')) ?? '');
}

/** Packs the client of a release with npm unless it is cached, and returns the archive's path. Throws like `buildOf`. */
export async function clientOf(release: Release): Promise<string> {
  const dir = join(cache, 'clients', release.commit);
  const pack = ['sh', '-c', 'mkdir client && npm pack --silent --pack-destination client'];
  if (!existsSync(dir)) await make(release, dir, pack, 'client');
  return join(dir, readdirSync(dir)[0] ?? '');
}

/** Runs a command in a checkout of the release, and moves its `output` directory to `dir`. */
async function make(
  { name, commit }: Release,
  dir: string,
  [file = '', ...args]: string[],
  output: string,
): Promise<void> {
  await requireCommit(repoRoot, name, commit);
  const source = join(cache, 'sources', `${commit}-${output}`);
  rmSync(source, { recursive: true, force: true });
  mkdirSync(join(dir, '..'), { recursive: true });
  try {
    await run('git', ['clone', '--quiet', '--shared', '--no-checkout', repoRoot, source]);
    await run('git', ['-C', source, 'checkout', '--quiet', '--detach', commit]);
    symlinkSync(await modulesFor(source), join(source, 'node_modules'));
    await run(file, args, { cwd: source });
    rmSync(dir, { recursive: true, force: true });
    renameSync(join(source, output), dir);
  } finally {
    rmSync(source, { recursive: true, force: true });
  }
}

/** The entry '' is the project itself, whose version changes with each release. */
function dependenciesOf(dir: string): string {
  const { packages } = JSON.parse(readFileSync(join(dir, 'package-lock.json'), 'utf8'));
  return JSON.stringify({ ...packages, '': undefined });
}

/** The node_modules that the source's own lock file asks for. */
async function modulesFor(source: string): Promise<string> {
  const lock = readFileSync(join(source, 'package-lock.json'));
  if (dependenciesOf(source) === dependenciesOf(repoRoot)) return join(repoRoot, 'node_modules');
  const dir = join(cache, 'modules', createHash('sha256').update(lock).digest('hex').slice(0, 16));
  const modules = join(dir, 'node_modules');
  // npm writes it last: a half-made directory has none.
  if (existsSync(join(modules, '.package-lock.json'))) return modules;
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  for (const file of ['package.json', 'package-lock.json']) {
    await run('cp', [join(source, file), join(dir, file)]);
  }
  await run('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error', '--ignore-scripts'], { cwd: dir });
  return modules;
}
