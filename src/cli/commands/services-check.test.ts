import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { fakeServices } from '../../client/testing/services.ts';
import { loadClientConfig } from '../../config/client.ts';
import type { MemberAnswer } from '../../deploy/service-api.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const root = tempDir('check');
afterAll(() => removeDir(root));
const check = (cwd: string, ...args: string[]) => run(['services', 'check', ...args], fakeWorld(undefined, { cwd }));

it('services check shows the proposal for a missing manifest, saves nothing, and still fails', async () => {
  const cwd = writeProject(root, { Procfile: 'web: node a.js\nworker: node b.js', 'a.js': '', 'b.js': '' });
  rmSync(join(cwd, 'claudecluster.yaml'));
  const { code, out } = await check(cwd);
  expect([code, existsSync(join(cwd, 'claudecluster.yaml'))]).toEqual([3, false]);
  expect(out()).toMatch(/ {2}run: node a\.js\n.* {2}processes:\n {4}worker: node b\.js\n/s);
});

it('services check takes a manifest from elsewhere, and the limit of a cluster', async () => {
  const cwd = writeProject(root, { 'out/a.js': '', 'out/b.js': '' });
  const args = ['out', '--manifest', 'claudecluster.yaml'];
  expect((await check(cwd, ...args)).out()).toMatch(/^shop \S+ is valid/);
  expect((await check(cwd, ...args, '--push-bytes-max', '5000')).err()).toContain('too large');
});

it.each([
  ['', true],
  ['access: public', false],
])('services check refuses a name under .internal with %j: %s', async (access, isRefused) => {
  const manifest = `name: wiki\nrun: node a.js\ndomain: wiki.internal\n${access}`;
  const { code, err } = await check(writeProject(root, { 'claudecluster.yaml': manifest, 'a.js': '' }));
  expect([code, err().includes('could visit wiki.internal')]).toEqual([isRefused ? 3 : 0, isRefused]);
});

it('services check refuses an environment with a database on two hosts', async () => {
  const manifest = 'name: shop\nrun: node a.js\ndatabase: postgres\nenvironments: {demo: {hosts: [n1, n2]}}';
  const { code, err } = await check(writeProject(root, { 'claudecluster.yaml': manifest, 'a.js': '' }));
  expect([code, err()]).toEqual([
    3,
    expect.stringMatching(/with --env demo: every cluster .*n1, n2.*`hosts: \[n1\]`/s),
  ]);
});

it('services check refuses an inherited address only with the --env that `deploy` refuses', async () => {
  const manifest = 'name: shop\nrun: node a.js\nenv: {API_URL: "https://a.example"}\nenvironments: {demo: {}}';
  const cwd = writeProject(root, { 'claudecluster.yaml': manifest, 'a.js': '' });
  expect([(await check(cwd)).code, (await check(cwd, '--env', 'demo')).code]).toEqual([0, 3]);
});

const withParts = `name: shop
run: node a.js
processes:
  worker: {run: ./work, count: 2, hosts: tier=jobs}
schedule:
  cleanup: {at: "0 3 * * *", timeZone: Europe/Berlin, run: ./work}
environments:
  staging: {hosts: host3, schedule: null}
`;

it('services check shows the processes, the next times of schedules, and every environment', async () => {
  const cwd = writeProject(root, { 'claudecluster.yaml': withParts, work: '#!/bin/sh' });
  const [production, staging] = (await check(cwd)).out().split('\n\n');
  expect(production).toMatch(/worker +2 per host +nodes with tier=jobs +\.\/work\n/);
  expect(production).toMatch(/cleanup +0 3 \* \* \* +Europe\/Berlin .* 2026-02-18 02:00, 2026-02-19 02:00/);
  expect(staging).toMatch(/^shop-staging \S+ is valid.* for host3\n/);
  expect(staging).not.toContain('cleanup');
  expect((await check(cwd, '--json')).json()).toMatchObject([
    { service: 'shop', environments: [{ environment: 'staging', service: 'shop-staging' }] },
  ]);
  expect((await check(cwd, '--env', 'staging')).out()).toBe(staging);
});

it('services check fails for a program that only an environment lacks', async () => {
  const manifest = `${withParts}  demo: {processes: {worker: ./demo}}`;
  const { code, err } = await check(writeProject(root, { 'claudecluster.yaml': manifest, work: '#!/bin/sh' }));
  expect([code, err()]).toEqual([
    3,
    expect.stringContaining('with --env demo: processes.worker.run: ./demo cannot run'),
  ]);
});

it('a manifest in --config is explained', async () => {
  const cwd = writeProject(root);
  expect((await check(cwd, '--config', 'claudecluster.yaml')).err()).toMatch(/manifest of a service.*--manifest/s);
  expect(() => loadClientConfig(join(cwd, 'claudecluster.yaml'))).toThrow('is the manifest of a service');
});

it('services check --live shows what `status` printed on each member, and fails if one gave no answer', async () => {
  const cwd = writeProject(root, { 'a.js': '' });
  const answer = { version: '1.0.0', status: { leader: true, caughtUp: true, lag: 0 }, problem: '' };
  const answers: MemberAnswer[] = [{ ...answer, nodeId: 'n1', output: ['{"leader":true,"caughtUp":true,"lag":0}'] }];
  const askMembers = vi.fn(async () => answers);
  const session = fakeSession({}, { services: fakeServices({ askMembers }) });
  const live = (...args: string[]) => run(['services', 'check', '--live', ...args], fakeWorld(session, { cwd }));
  const good = await live('--json');
  expect([good.code, askMembers.mock.calls]).toEqual([0, [['shop']]]);
  expect(good.json()).toMatchObject([{ service: 'shop', members: answers }]);
  answers.push({ ...answer, nodeId: 'n2', status: null, problem: 'exit code 7', output: ['\u001b[2Jcurl: refused'] });
  const { code, out } = await live();
  expect([code, out().includes('\u001b')]).toEqual([4, false]);
  expect(out()).toContain('n1  leader, caught up, lag 0  1.0.0\n    | {"leader":true');
  expect(out()).toMatch(/n2 {2}no valid answer: exit code 7 .*\n {4}\| .*curl: refused\nNo valid answer from n2\./);
});
