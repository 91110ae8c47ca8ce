/** Installs the CLI with npm outside this checkout, as a user would. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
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

interface Installed {
  dist: string;
  options: CliOptions;
}

async function installArchive(archive: string): Promise<Installed> {
  const app = join(dir, 'archive');
  mkdirSync(app);
  writeFileSync(join(app, 'package.json'), '{"private":true}');
  await run('npm', ['install', '--no-audit', '--no-fund', archive], { cwd: app });
  return installedIn(app);
}

/** Runs the step of the example for GitHub Actions. Its command must not depend on the `node` of later steps. */
async function installAsWorkflow(): Promise<Installed> {
  const { jobs } = parse(readFileSync(join(repoRoot, 'contrib/ci/github-actions.yml'), 'utf8'));
  const step = jobs.deploy.steps.find(({ name = '' }) => name.startsWith('Install'));
  const env = { RUNNER_TEMP: dir, GITHUB_PATH: join(dir, 'path'), CLAUDECLUSTER_GIT_URL: `git+file://${repoRoot}` };
  await run('bash', ['-eo', 'pipefail', '-c', step.run], { cwd: dir, env: { ...process.env, ...env } });
  await run('claudecluster', ['--version'], { env: { PATH: readFileSync(env.GITHUB_PATH, 'utf8').trim() } });
  return installedIn(join(dir, 'claudecluster'));
}

function installedIn(app: string): Installed {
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
    const [fromClone, fromArchive] = await Promise.all([installAsWorkflow(), pack().then(installArchive)]);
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
