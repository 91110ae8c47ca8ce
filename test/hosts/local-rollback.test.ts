/** `rollback --local` on a host whose daemon is stopped, and secrets after `recover`. Each test has its own service. */
import { appendFileSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { deployVersion, installUnit, type Unit, versionOf } from './support/adopted.ts';
import { startCommand, state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  type AppOptions,
  answerOf,
  change,
  dataOf,
  deploy,
  deployGood,
  expectCommitted,
  greetingOf,
  isOnTrial,
  setSecret,
  waitForAnswer,
  waitForState,
  writeApp,
} from './support/services.ts';

const { at } = useHosts(1);

const stopDaemon = (): Promise<string> => at(0).ok(['systemctl', 'stop', 'claudecluster']);
async function startDaemon(): Promise<void> {
  await at(0).ok(['systemctl', 'start', 'claudecluster']);
  await waitUntilHealthy(at(0), 1);
}
afterEach(startDaemon);

/** The application records its secret, and crashes or hangs while its state directory has a file that says so. */
function appOf(name: string, port: number, fault = '', manifest = {}): AppOptions {
  const first = `const dir = process.env.STATE_DIRECTORY; fs.writeFileSync(dir + '/token', process.env.TOKEN ?? '');
    if (fs.existsSync(dir + '/${fault}crash')) throw new Error('the schema is too new');
    while (fs.existsSync(dir + '/${fault}hang')) await new Promise((go) => setTimeout(go, 100));`;
  return { first, manifest: { name, port, ...manifest } };
}
const tokenOf = (name: string): string => readFileSync(dataOf(at(0), name, 'token'), 'utf8');

it('root rolls back without the daemon, and a target that fails or is damaged never replaces the release', async () => {
  const host = at(0);
  const first = await deployGood(host, appOf('cart', 3001, 'first-'));
  const damaged = basename(readlinkSync(state(host, 'services/cart/dist')));
  const second = await deployGood(host, appOf('cart', 3001, 'second-'));
  const third = await deployGood(host, appOf('cart', 3001));
  expectCommitted(await setSecret(host, 'cart', 'TOKEN', 'current'));
  await stopDaemon();
  const asNobody = await host.run([
    'setpriv',
    '--reuid=65534',
    'claudecluster',
    'rollback',
    'cart',
    '--local',
    '--yes',
  ]);
  expect([asNobody.code, asNobody.stderr]).toEqual([5, expect.stringContaining('sudo')]);

  appendFileSync(state(host, `services/cart/releases/${damaged}/server.js`), '//');
  const refused = await change(host, 'rollback', 'cart', first.version, '--local');
  expect(refused).toMatchObject({ code: 3, text: expect.stringContaining('is damaged on this host') });

  writeFileSync(dataOf(host, 'cart', 'second-crash'), '');
  const failed = await change(host, 'rollback', 'cart', '--local');
  expect(failed).toMatchObject({
    code: 4,
    outcome: 'rolled-back',
    text: expect.stringContaining('schema is too new'),
  });
  expect(await answerOf(host, 3001)).toBe(greetingOf(third));

  rmSync(dataOf(host, 'cart', 'second-crash'));
  expectCommitted(await change(host, 'rollback', 'cart', '--local'));
  expect([await answerOf(host, 3001), tokenOf('cart')]).toEqual([greetingOf(second), 'current']);

  await startDaemon();
  expect((await waitForState(host, 'cart', 'healthy')).nodes).toMatchObject([{ rolledBackLocally: true }]);
  expect(await host.ok(['claudecluster', 'audit', 'tail'])).toMatch(
    /rollback --local.*rolled-back.*rollback --local.*done/s,
  );
  expectCommitted(await deploy(host, third));
  expect(await answerOf(host, 3001)).toBe(greetingOf(third));
});

it('Ctrl-C undoes a local rollback, and the command can be repeated after a power cut', async () => {
  const host = at(0);
  const first = await deployGood(host, appOf('shop', 3000, 'first-', { ready: '5m' }));
  const second = await deployGood(host, appOf('shop', 3000));
  await stopDaemon();
  writeFileSync(dataOf(host, 'shop', 'first-hang'), '');
  const begin = async () => {
    const command = startCommand(host, ['claudecluster', 'rollback', 'shop', '--local', '--yes']);
    const hasSwitched = async () => isOnTrial(host, 'shop') && (await answerOf(host)) === '';
    await waitFor('the trial', hasSwitched, { timeoutMs: 60_000, everyMs: 500 });
    return command;
  };
  const interrupted = await begin();
  await interrupted.signal('INT');
  expect(await interrupted.ended).toMatchObject({ code: 4, stdout: expect.stringContaining('interrupted') });
  await waitForAnswer(host, second);

  await begin();
  await host.cutPower();
  await host.boot();
  rmSync(dataOf(host, 'shop', 'first-hang'));
  await waitForAnswer(host, first);
  expect(isOnTrial(host, 'shop')).toBe(true);
  expectCommitted(await change(host, 'rollback', 'shop', '--local'));
  expect([await answerOf(host), isOnTrial(host, 'shop')]).toEqual([greetingOf(first), false]);
});

it('an adopted unit returns to its adopted code without the daemon', async () => {
  const [host, unit] = [at(0), { name: 'books', port: 3002, code: '/srv/books', kind: 'simple' } satisfies Unit];
  await installUnit(host, unit);
  await host.ok(['claudecluster', 'services', 'adopt', 'books', '--yes']);
  await waitForState(host, 'books', 'healthy');
  expectCommitted(await deployVersion(host, unit, 'v1'));
  await stopDaemon();
  expectCommitted(await change(host, 'rollback', 'books', '--local'));
  expect(await versionOf(host, unit)).toBe('host');
});

it('after `recover` from an older backup, a rotated secret returns only if an operator accepts it', async () => {
  const host = at(0);
  await deployGood(host, appOf('bank', 3003));
  expectCommitted(await setSecret(host, 'bank', 'TOKEN', 'leaked'));
  const { id } = JSON.parse(await host.ok(['claudecluster', 'backup', 'save', '--json'])) as { id: string };
  expectCommitted(await setSecret(host, 'bank', 'TOKEN', 'rotated'));
  await stopDaemon();
  const recover = ['claudecluster', 'recover', '--from-backup', id, '--yes'];
  expect(await host.ok(recover, { timeoutMs: 200_000 })).toContain('claudecluster secrets accept NAME');
  await waitForState(host, 'bank', 'healthy');
  const next = writeApp(host, appOf('bank', 3003));
  expect(await deploy(host, next)).toMatchObject({
    code: 3,
    text: expect.stringMatching(/older than host1 for TOKEN/),
  });
  expect(tokenOf('bank')).toBe('rotated');
  expectCommitted(await change(host, 'secrets', 'accept', 'bank'));
  expectCommitted(await deploy(host, next));
  expect(tokenOf('bank')).toBe('leaked');
});
