/** Installs the CLI with npm outside this checkout, as a user would. */
import { execFile } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, it } from 'vitest';
import { openHostPackage } from '../../src/cli/setup/host-package.ts';
import { makeBuild } from '../support/builds.ts';
import { type CliOptions, cliOk, repoRoot } from '../support/cli.ts';
import { patience } from '../support/patience.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const run = promisify(execFile);
/** The time for npm to fetch and unpack all build dependencies, in ms. */
const installMs = 600_000 * patience;
const dir = tempDir('npm');
const cluster = join(dir, 'cluster');
afterAll(() => removeDir(dir));

/** Runs `npm pack` in a copy of the sources without git metadata. Returns the archive. */
async function pack(): Promise<string> {
  const sources = join(dir, 'sources');
  mkdirSync(sources);
  await run('sh', ['-c', 'git -C "$1" archive HEAD | tar -x -C "$2"', 'sh', repoRoot, sources]);
  symlinkSync(join(repoRoot, 'node_modules'), join(sources, 'node_modules'));
  const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', dir], { cwd: sources });
  const archive = join(dir, stdout.trim());
  const { stdout: names } = await run('tar', ['-tzf', archive]);
  const others = names
    .trim()
    .split('\n')
    .filter((name) => !name.startsWith('package/dist/'));
  expect(others.sort()).toEqual(
    ['LICENSE', 'README.md', 'dist-host/files.json', 'dist-host/files.tar.gz', 'package.json'].map(
      (name) => `package/${name}`,
    ),
  );
  return archive;
}

/** Runs `npm install SOURCE` in a new directory. */
async function install(name: string, source: string): Promise<{ dist: string; options: CliOptions }> {
  const app = join(dir, name);
  mkdirSync(app);
  writeFileSync(join(app, 'package.json'), '{"private":true}');
  await run('npm', ['install', '--no-audit', '--no-fund', source], { cwd: app });
  const options = {
    bundle: join(app, 'node_modules/.bin/claudecluster'),
    cwd: app,
    config: join(cluster, 'config.yaml'),
  };
  return { dist: join(app, 'node_modules/claudecluster/dist'), options };
}

it(
  'installed from a clone, or from the archive of npm pack, the command starts a cluster, updates it and ends it',
  async () => {
    const [fromClone, fromArchive] = await Promise.all([
      install('clone', `git+file://${repoRoot}`),
      pack().then((archive) => install('archive', archive)),
    ]);
    const next = await makeBuild({ from: fromArchive.dist, to: join(dir, 'next'), note: 'next' });
    for (const { dist, options } of [fromClone, fromArchive]) {
      expect((await openHostPackage({ bundle: join(dist, 'index.js'), env: {} })).id).toMatch(/^[0-9a-f]{16}$/);
      await cliOk(['dev', 'up', '--dir', cluster, '--nodes', '1', '--heartbeat', '1s', '--detach'], options);
      try {
        await cliOk(['update', next.dir, '--yes'], options);
        const { json } = await cliOk(['status', '--json'], options);
        expect(json[0]).toMatchObject({ release: next.version.buildHash });
      } finally {
        await cliOk(['dev', 'down', '--dir', cluster, '--purge'], options);
      }
    }
  },
  installMs,
);
