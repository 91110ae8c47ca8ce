/**
 * buildah builds a Dockerfile for `dev up`, in a store of its own. CLAUDECLUSTER_BUILDER chooses another builder.
 * It needs root, but no registry.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { findProgram } from '../../scripts/lib/setup.js';
import type { DeployPlan } from '../../src/deploy/service-api.ts';
import { clientOf, eventually, get } from '../support/applications.ts';
import { cliOk, dist, spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { processesUsing } from '../support/processes.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const builder = process.env.CLAUDECLUSTER_BUILDER ?? 'buildah';
let cluster: DevCluster;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

const dockerfile = `FROM scratch AS base
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
FROM base AS build
ARG GREETING
COPY make.sh /
RUN sh /make.sh > /index.html && cat /proc/sys/kernel/random/uuid > /unique
FROM base AS web
WORKDIR /app
COPY --from=build /index.html /unique ./
CMD exec httpd -f -p 127.0.0.1:$PORT
FROM base
RUN false
`;

function project(name: string) {
  const root = tempDir('df');
  onTestFinished(() => removeDir(root));
  const cwd = join(root, 'app');
  const env = {
    CLAUDECLUSTER_BUILDER: builder,
    BUILDAH_ISOLATION: 'chroot',
    CONTAINERS_STORAGE_CONF: join(root, 'storage.conf'),
    XDG_CACHE_HOME: join(root, 'cache'),
    TMPDIR: join(root, 'tmp'),
  };
  for (const dir of [cwd, env.TMPDIR]) mkdirSync(dir);
  writeFileSync(
    env.CONTAINERS_STORAGE_CONF,
    `[storage]\ndriver="vfs"\ngraphroot="${root}/store"\nrunroot="${root}/r"\n`,
  );
  copyFileSync('/bin/busybox', join(cwd, 'busybox'));
  writeFileSync(join(cwd, 'Dockerfile'), dockerfile);
  const image = '{dockerfile: Dockerfile, target: web, args: {GREETING: good day}}';
  writeFileSync(
    join(cwd, 'claudecluster.yaml'),
    `name: ${name}\nimage: ${image}\ndomain: ${name}.localhost\nsoak: 0s\n`,
  );
  return {
    options: { cwd, env, config: cluster.config },
    make: (script: string) => writeFileSync(join(cwd, 'make.sh'), script),
    archives: () => readdirSync(env.TMPDIR).filter((file) => file.startsWith('claudecluster')),
    countImages: () =>
      String(execFileSync(builder, ['images', '--all'], { env: { ...process.env, ...env } })).split('\n').length,
  };
}

it('deploy builds a Dockerfile, repeats the release of a dry run, and collects no old images', async () => {
  const { options, make, archives, countImages } = project('shop');
  const deploy = (...flags: string[]) => cliOk(['deploy', '--json', '--version', '1', ...flags], options);
  const plan = async (...flags: string[]): Promise<DeployPlan> =>
    JSON.parse((await deploy('--dry-run', ...flags)).stdout);
  make('echo $GREETING');
  await plan();
  const count = countImages();
  make('echo $GREETING again');
  const { planHash, target } = await plan();
  await deploy('--plan', planHash);
  const [url = ''] = await clientOf(cluster).runsOn({ name: 'shop', version: '1' }, ['n1']);
  expect(await get(url)).toBe('good day again');
  expect((await plan('--rebuild')).target.buildHash).not.toBe(target.buildHash);
  expect(countImages()).toBe(count);
  expect(archives()).toEqual([]);
});

it('deploy exports only new image layers, and the others for a service that lacks their files', async () => {
  const { options, make, archives } = project('first');
  const bin = join(options.cwd, '../bin');
  const calls = join(bin, 'calls');
  mkdirSync(bin);
  const script = `#!/bin/sh\necho "$*" >> ${calls}\nexec ${findProgram(builder)} "$@"\n`;
  writeFileSync(join(bin, builder), script, { mode: 0o755 });
  const env = { ...options.env, PATH: `${bin}:${process.env.PATH}` };
  /** Returns the forms of its exports. */
  async function deploy(name: string, text: string): Promise<string[]> {
    writeFileSync(calls, '');
    make(`echo ${text}`);
    await cliOk(['deploy', '--yes', '--version', text], { ...options, env });
    const [url = ''] = await clientOf(cluster).runsOn({ name, version: text }, ['n1']);
    expect(await get(url)).toBe(text);
    return readFileSync(calls, 'utf8').match(/oci:\.|image\.tar/g) ?? [];
  }
  const part = builder === 'docker' ? [] : ['oci:.'];
  expect(await deploy('first', '1')).toEqual(['image.tar']);
  expect(await deploy('first', '2')).toEqual(builder === 'docker' ? ['image.tar'] : part);

  const plan = async (XDG_CACHE_HOME: string): Promise<DeployPlan> => {
    const args = ['deploy', '--dry-run', '--json', '--version', '2'];
    return JSON.parse((await cliOk(args, { ...options, env: { ...env, XDG_CACHE_HOME } })).stdout);
  };
  expect((await plan(env.XDG_CACHE_HOME)).target.buildHash).toBe((await plan(join(bin, 'cold'))).target.buildHash);

  const manifest = join(options.cwd, 'claudecluster.yaml');
  writeFileSync(manifest, readFileSync(manifest, 'utf8').replaceAll('first', 'second'));
  expect(await deploy('second', '3')).toEqual([...part, 'image.tar']);
  expect(archives()).toEqual([]);
});

it('a signal ends the build of a Dockerfile, and leaves no archive', async () => {
  const { options, make, archives } = project('ended');
  make('echo "pid $$ waits" >&2; exec sleep 200');
  const cli = spawnCli(['deploy', '--yes'], options);
  let output = '';
  cli.stderr?.on('data', (chunk) => {
    output += chunk;
  });
  const pid = await eventually('the step to run', () => /pid (\d+) waits/.exec(output)?.[1]);
  cli.kill('SIGINT');
  expect(await once(cli, 'close')).toEqual([null, 'SIGINT']);
  await eventually('the step to end', () => !existsSync(`/proc/${pid}/root`));
  await eventually('the builder to end', () => processesUsing(options.cwd).length === 0);
  expect(archives()).toEqual([]);
});

it('an agent builds a Dockerfile through `mcp --build-images`', async () => {
  const { options, make } = project('agent');
  make('echo hello');
  const args = [join(dist, 'index.js'), 'mcp', '--config', cluster.config, '--build-images'];
  const agent = new Client({ name: 'agent', version: '1' });
  await agent.connect(new StdioClientTransport({ command: process.execPath, args, env: options.env }));
  onTestFinished(() => agent.close());
  const call = { name: 'deploy', arguments: { path: options.cwd, dryRun: true } };
  const { structuredContent } = await agent.callTool(call, { timeout: 200_000 });
  expect(structuredContent).toMatchObject({ build: { state: 'built' }, plan: { refusals: [] } });
});
