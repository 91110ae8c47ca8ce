/** One-way upgrades of ordinary applications on one host. Each test has its own service. */
import { appendFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { deployVersion, installUnit, type Unit, versionOf, waitForVersion } from './support/adopted.ts';
import { state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  type App,
  type AppOptions,
  answerOf,
  change,
  dataOf,
  deploy,
  deployGood,
  deployWords,
  expectCommitted,
  greetingOf,
  isOnTrial,
  listServices,
  recoverAfterFailures,
  unitOf,
  waitForAnswer,
  waitForResult,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at } = useHosts(1);
recoverAfterFailures(hosts);

const cli = (...words: string[]): Promise<string> => at(0).ok(['claudecluster', ...words]);
const until = <T>(what: string, read: () => T | Promise<T>) =>
  waitFor(what, read, { timeoutMs: 90_000, everyMs: 1_000 });
const viewOf = async (name: string) => (await listServices(at(0))).find((one) => one.name === name);
const floorsOf = (name: string): string[] =>
  readdirSync(state(at(0), `services/${name}`)).filter((file) => file.startsWith('floor-'));
const refused = { code: 3, text: expect.stringContaining('minimum version') };

/** The starts of the old and the new code, and the migration, in their order and without repetitions. */
const historyOf = (name: string): string[] =>
  readFileSync(dataOf(at(0), name, 'history'), 'utf8')
    .trim()
    .split('\n')
    .filter((line, index, all) => line !== all[index - 1]);

/** The application records each start as `code`. It crashes at its start while the file `crash-CODE` exists. */
function appOf(name: string, code: string, manifest = {}): AppOptions {
  const first = `const dir = process.env.STATE_DIRECTORY; fs.appendFileSync(dir + '/history', '${code}\\n');
    if (fs.existsSync(dir + '/crash-${code}')) throw new Error('column "total" does not exist');`;
  return { first, manifest: { name, ...manifest } };
}
const breakCode = (name: string, code: string): void => writeFileSync(dataOf(at(0), name, `crash-${code}`), '');
const migration = (exitCode = 0) => ({
  releaseCommand: ['sh', '-c', `echo migration >> "$(printenv STATE_DIRECTORY)/history"; exit ${exitCode}`],
});

const waitForPause = (name: string) =>
  until('the pause', async () => (await cli('deployments', 'show', name)).includes(`services approve ${name}`));

/** Deploys a release that no earlier version can follow, up to its pause. */
async function beginUpgrade(options: AppOptions, moment: string): Promise<App> {
  const app = writeApp(at(0), options);
  const field = `oneWay: {below: "${app.version}", at: ${moment}}\n`;
  appendFileSync(join(at(0).root, app.dir, 'claudecluster.yaml'), field);
  const { code, stdout, stderr } = await at(0).run(['claudecluster', ...deployWords(app), '--yes', '--detach']);
  expect([code, stdout + stderr]).toEqual([0, expect.stringContaining('one-way upgrade')]);
  await waitForPause(app.name);
  return app;
}

async function approve(name: string) {
  await cli('services', 'approve', name, '--yes');
  return waitForResult(at(0), name);
}

async function cutPower(): Promise<void> {
  await at(0).cutPower();
  await at(0).boot();
  await waitUntilHealthy(at(0), 1);
}

async function rollBackLocally(...words: string[]) {
  await at(0).ok(['systemctl', 'stop', 'claudecluster']);
  const result = await change(at(0), 'rollback', ...words, '--local');
  await at(0).ok(['systemctl', 'start', 'claudecluster']);
  await waitUntilHealthy(at(0), 1);
  return result;
}

it('until the approval, nothing is migrated, the old release starts after a reboot, and a bad one rolls back', async () => {
  const host = at(0);
  const old = await deployGood(host, appOf('blog', 'old', { port: 3003 }));
  await beginUpgrade(appOf('blog', 'new', { port: 3003, ...migration() }), 'release-command');
  await cutPower();
  await until('the old release', async () => (await answerOf(host, 3003)) === greetingOf(old));
  await host.run(['claudecluster', 'deployments', 'resume', 'blog']);
  await waitForPause('blog');
  await cli('deployments', 'abort', 'blog');
  expect((await waitForResult(host, 'blog')).text).toContain('aborted by an operator');

  breakCode('blog', 'bad');
  expect((await deploy(host, writeApp(host, appOf('blog', 'bad', { port: 3003 })))).code).toBe(4);
  expect(await answerOf(host, 3003)).toBe(greetingOf(old));
  expect([historyOf('blog'), floorsOf('blog')]).toEqual([['old', 'bad', 'old'], []]);
});

it('a release that crashes after its migration stays through a power cut and rollbacks, until a fix', async () => {
  const host = at(0);
  const old = await deployGood(host, appOf('shop', 'old'));
  breakCode('shop', 'new');
  const bad = await beginUpgrade(appOf('shop', 'new', migration()), 'release-command');
  const result = await approve('shop');
  expect(result.code, result.text).toBe(5);
  expect(result.text).toContain('does not exist');
  expect(result.text).toContain(`host1 has ${bad.version}`);
  expect([isOnTrial(host, 'shop'), floorsOf('shop')]).toEqual([false, [`floor-${bad.version}`]]);

  await cutPower();
  expect(await viewOf('shop')).toMatchObject({
    minimumVersion: bad.version,
    nodes: [{ release: { version: bad.version } }],
  });
  expect(await change(host, 'rollback', 'shop', old.version)).toMatchObject(refused);
  expect(await change(host, 'rollback', 'shop')).toMatchObject(refused);
  expect(await deploy(host, old)).toMatchObject(refused);
  expect(await rollBackLocally('shop')).toMatchObject(refused);

  await waitForAnswer(host, await deployGood(host, appOf('shop', 'fix')));
  expect(historyOf('shop')).toEqual(['old', 'migration', 'new', 'fix']);
});

it('after a migration that failed, the old process keeps running, and does not start again', async () => {
  const host = at(0);
  const old = await deployGood(host, appOf('bank', 'old', { port: 3001 }));
  await beginUpgrade(appOf('bank', 'new', { port: 3001, ...migration(3) }), 'release-command');
  const result = await approve('bank');
  expect(result.text).toContain(`host1 has ${old.version}, which does not start again`);
  expect(await change(host, 'restart', 'bank')).toMatchObject(refused);
  expect(await answerOf(host, 3001)).toBe(greetingOf(old));

  await host.ok(['systemctl', 'kill', '--signal=KILL', unitOf('bank')]);
  await until('the reason', async () => JSON.stringify((await viewOf('bank'))?.nodes).includes('minimum version'));
  await cutPower();
  await host.run(['systemctl', 'start', unitOf('bank')]);
  expect(await answerOf(host, 3001)).toBe('');

  const fix = await deployGood(host, appOf('bank', 'fix', { port: 3001, ...migration() }));
  expect([await answerOf(host, 3001), historyOf('bank')]).toEqual([greetingOf(fix), ['old', 'migration', 'fix']]);
});

it('`watch` reports a crash loop after an upgrade at the first start, and does not roll back', async () => {
  const host = at(0);
  await deployGood(host, appOf('cart', 'old', { port: 3002 }));
  const app = await beginUpgrade(appOf('cart', 'new', { port: 3002, watch: '10m' }), 'first-start');
  expect([historyOf('cart'), floorsOf('cart')]).toEqual([['old'], []]);
  expectCommitted(await approve('cart'));

  breakCode('cart', 'new');
  await host.ok(['systemctl', 'kill', '--signal=KILL', unitOf('cart')]);
  await until('the end of the watch', async () => (await viewOf('cart'))?.watchedUntil === undefined);
  const view = await viewOf('cart');
  expect(view).toMatchObject({ release: { version: app.version }, deployment: { action: 'deploy' } });
  expect(view?.notes?.join()).toContain('minimum version');
  expect(await change(host, 'rollback', 'cart')).toMatchObject(refused);

  rmSync(dataOf(host, 'cart', 'crash-new'));
  await waitForState(host, 'cart', 'healthy');
  expect(historyOf('cart')).toEqual(['old', 'new']);
});

it('an adopted unit never returns to its adopted code after the approval', async () => {
  const host = at(0);
  const settings = ['Restart=always'];
  const unit: Unit = { name: 'books', port: 3004, code: '/srv/books', kind: 'simple', settings };
  await installUnit(host, unit);
  await cli('services', 'adopt', 'books', '--yes');
  await waitForState(host, 'books', 'healthy');
  const oneWay = { below: '2', at: 'release-command' };
  const deployment = deployVersion(host, unit, '2.0.0', { oneWay, releaseCommand: ['false'] });
  await waitForPause('books');
  await approve('books');
  expect((await deployment).text).toContain('which does not start again');
  expect(await versionOf(host, unit)).toBe('host');

  await host.ok(['systemctl', 'kill', '--signal=KILL', 'books']);
  await until('the reason', async () => JSON.stringify((await viewOf('books'))?.nodes).includes('minimum version'));
  await host.run(['systemctl', 'start', 'books']);
  expect(await versionOf(host, unit)).toBe('');

  expectCommitted(await deployVersion(host, unit, '2.0.1'));
  expect(await rollBackLocally('books')).toMatchObject(refused);
  await waitForVersion(host, unit, '2.0.1');
});
