/** Everything that uses a release finds Node-RED in its layer. Each test continues from the one before. */
import { readFileSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import type { Project } from '../apps/support/project.ts';
import { initCluster, joinCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { localSite, type Site, waitForSite } from './support/domains.ts';
import { withSsh } from './support/laptop.ts';
import {
  createFlows,
  expectSameView,
  formOf,
  layersOn,
  releaseOn,
  runInFlows,
  versionFile,
  viewOfFlows,
  writeFlows,
} from './support/layers.ts';
import { type App, change, dataOf, deploy, deployWords, expectCommitted } from './support/services.ts';

const { at } = useHosts(2, { voters: 0, also: withSsh, privateNetworks: true });

const record = (who: string): string => `cat ${versionFile} > "$STATE_DIRECTORY/${who}"`;
const recorded = (who: string): string => readFileSync(dataOf(at(0), 'flows', who), 'utf8').trim();
const fields = {
  hosts: ['host1'],
  data: ['uploads'],
  writable: ['node_modules/.cache'],
  health: { exec: ['sh', '-ec', `test -s ${versionFile}; curl -fs "http://127.0.0.1:$PORT/"`] },
  releaseCommand: ['sh', '-ec', record('migration')],
  afterCommand: ['sh', '-ec', record('after')],
  processes: { worker: { run: ['sh', '-ec', `${record('worker')}; exec sleep infinity`] } },
  snapshots: { dump: ['sh', '-ec', record('dump')] },
};

let project: Project;
let token: string;
let site: Site;
let second: App;

beforeAll(async () => {
  [project, token] = await Promise.all([createFlows(), initCluster(at(0))]);
  await waitUntilHealthy(at(0), 1);
});

it('web, its check, a worker, the jobs and `run` see the layer, its workspace link and a writable directory in it', async () => {
  const first = writeFlows(project, '1.0.0', fields);
  expectCommitted(await deploy(at(0), first));
  expect(formOf(at(0), 'flows')).toBe('layered');
  site = await localSite(at(0), 'flows.test');
  await waitForSite(at(0), site, first);
  for (const who of ['migration', 'after', 'worker']) expect(recorded(who), who).toBe('flows 1.0.0');
  const script = `cp ${versionFile} node_modules/.cache; cat node_modules/.cache/version; touch node_modules/new 2>&1 || true`;
  expect(await runInFlows(at(0), script)).toMatch(/^flows 1.0.0\n.*Read-only file system/);
});

it('the next release shares the layer, and its rehearsal starts both releases', async () => {
  second = writeFlows(project, '2.0.0', { ...fields, rehearse: true });
  const { code, stdout, stderr } = await at(0).run(['claudecluster', ...deployWords(second), '--yes']);
  expect(code, stdout + stderr).toBe(0);
  for (const line of [/releaseCommand succeeded/, /2\.0\.0 answers/, /1\.0\.0 answers/])
    expect(stdout + stderr).toMatch(line);
  for (const who of ['migration', 'after', 'worker']) expect(recorded(who), who).toBe('flows 2.0.0');
  expect([formOf(at(0), 'flows'), layersOn(at(0), 'flows').length]).toEqual(['layered', 1]);
});

it('a snapshot has the whole release, and restores it after the service was removed', async () => {
  const snapshots = (...words: string[]): Promise<string> =>
    at(0).ok(['claudecluster', 'snapshots', ...words, '--yes']);
  const before = await viewOfFlows(at(0));
  await snapshots('setup', 'flows', '--repository', '/var/backups/flows', '--restore-file', '/root/flows.restore');
  await at(0).ok(['claudecluster', 'services', 'remove', 'flows', '--yes']);
  await expect.poll(() => layersOn(at(0), 'flows'), { timeout: 60_000 }).toEqual([]);
  await snapshots('restore', 'flows', '--from', '/root/flows.restore');
  await waitForSite(at(0), site, second);
  expect([formOf(at(0), 'flows'), recorded('dump')]).toEqual(['layered', 'flows 2.0.0']);
  await expectSameView(at(0), before);
});

it('a second host gets the whole release, and stores the same layer', async () => {
  expect((await joinCluster(at(1), at(0), token)).code).toBe(0);
  await waitUntilHealthy(at(0), 2);
  const third = writeFlows(project, '3.0.0', { ...fields, hosts: ['host1', 'host2'] });
  // Only host1 has the repository.
  expectCommitted(await deploy(at(0), third, '--skip-snapshot'));
  await waitForSite(at(1), site, third);
  expect(releaseOn(at(1), 'flows')).toBe(releaseOn(at(0), 'flows'));
  expect(layersOn(at(1), 'flows')).toEqual(layersOn(at(0), 'flows'));
  expect(formOf(at(1), 'flows')).toBe('layered');
});

it('`rollback --local` and a boot need no daemon to mount the layer', async () => {
  await at(1).cutPower();
  await at(0).ok(['systemctl', 'disable', '--now', 'claudecluster']);
  expectCommitted(await change(at(0), 'rollback', 'flows', '--local'));
  await waitForSite(at(0), site, second);
  await at(0).cutPower();
  await at(0).boot();
  await waitForSite(at(0), site, second);
  expect((await at(0).run(['systemctl', 'is-active', 'claudecluster'])).stdout).toBe('inactive\n');
});
