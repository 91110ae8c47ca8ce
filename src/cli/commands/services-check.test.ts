import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { loadClientConfig } from '../../daemon/config.ts';
import { fakeWorld, run } from '../testing/fakes.ts';

const root = tempDir('check');
afterAll(() => removeDir(root));
const check = (cwd: string, ...args: string[]) => run(['services', 'check', ...args], fakeWorld(undefined, { cwd }));

it('services check shows the proposal for a missing manifest, saves nothing, and still fails', async () => {
  const cwd = writeProject(root, { Procfile: 'web: node a.js\nworker: node b.js' });
  rmSync(join(cwd, 'claudecluster.yaml'));
  const { code, out } = await check(cwd);
  expect([code, existsSync(join(cwd, 'claudecluster.yaml'))]).toEqual([3, false]);
  expect(out()).toMatch(/ {2}run: node a\.js\n.*Note: .*worker \(line 2\)/s);
});

it('services check takes a manifest from elsewhere, and the limit of a cluster', async () => {
  const cwd = writeProject(root, { 'out/a.js': '', 'out/b.js': '' });
  const args = ['out', '--manifest', 'claudecluster.yaml'];
  expect((await check(cwd, ...args)).out()).toMatch(/^shop \S+ is valid/);
  expect((await check(cwd, ...args, '--push-bytes-max', '5000')).err()).toContain('too large');
});

it('a manifest in --config is explained', async () => {
  const cwd = writeProject(root);
  expect((await check(cwd, '--config', 'claudecluster.yaml')).err()).toMatch(/manifest of a service.*--manifest/s);
  expect(() => loadClientConfig(join(cwd, 'claudecluster.yaml'))).toThrow('is the manifest of a service');
});
