/** A cluster that accepts only signed releases. The tests create keys and signatures with the real CLI. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Build, makeBuild } from '../support/builds.ts';
import { cliOk } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { patience } from '../support/patience.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const work = tempDir('signed');
const keys = join(work, 'keys.json');
const keyOf = (name: string): string[] => ['--keys', keys, '--key', join(work, `${name}.key`)];
let cluster: DevCluster;
let build: Build;

beforeAll(async () => {
  build = await makeBuild({ to: join(work, 'build'), note: 'signed' });
  await cliOk(['keys', 'init', 'ann', 'bob', 'cid', '--threshold', '2', '--keys', keys]);
  cluster = await startDevCluster({ nodes: 3 });
  await cliOk(['dev', 'down', '--dir', cluster.dir]);
  for (const { base } of cluster.nodes) {
    const config = join(base, 'config.yaml');
    appendFileSync(config, 'releases: { require: signed }\n');
    await cliOk(['keys', 'trust', keys, '--config', config]);
  }
  await cliOk(['dev', 'up', '--dir', cluster.dir, '--detach']);
}, 300_000 * patience);

afterAll(async () => {
  await cluster?.stop();
  removeDir(work);
}, 60_000);

it('a cluster refuses a pushed build with too few signatures, and names the next step', async () => {
  const unsigned = await cluster.cli(['update', build.dir, '--yes', '--json']);
  expect(unsigned.code, unsigned.stderr).toBe(3);
  expect(unsigned.json.at(-1)).toMatchObject({
    error: {
      code: 'refused',
      message: expect.stringContaining('is not signed'),
      next: expect.stringContaining('claudecluster releases sign'),
    },
  });
  await cliOk(['releases', 'sign', build.dir, ...keyOf('ann')]);
  const half = await cluster.cli(['update', build.dir, '--yes']);
  expect(half.code).toBe(3);
  expect(half.stderr).toContain('signed by too few keys');
});

it('every node accepts a build with enough signatures', { timeout: 320_000 * patience }, async () => {
  await cliOk(['releases', 'sign', build.dir, ...keyOf('bob')]);
  await cliOk(['releases', 'verify', build.dir, '--keys', keys]);
  const updated = await cluster.cli(['update', build.dir, '--yes', '--json'], { timeoutMs: 300_000 });
  expect(updated.code, updated.stderr).toBe(0);
  const { nodes } = await cluster.status();
  expect(nodes.map(({ release }) => release?.buildHash)).toEqual(nodes.map(() => build.version.buildHash));
  // The leader hands over before its own update.
  expect((await cluster.record()).leaderMoves).toBeGreaterThan(0);
});
