import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../test/support/fake-services.ts';
import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { ServiceSpec } from '../ports/services.ts';
import type { DeployRequest } from './service-api.ts';

const box = 'b'.repeat(64);

async function setting(world: World, name: string): Promise<DeployRequest> {
  const recipients = await world.control.recipients('shop');
  const set = [
    { name, box, keys: Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)])) },
  ];
  return { service: 'shop', action: 'secrets', secrets: { set, remove: [] }, by: 'ann', isOperator: true };
}

const set = async (world: World, name: string): Promise<string> =>
  (await world.run(await setting(world, name))).deployment?.secrets?.revision ?? 'none';
const revisionsOn = (world: World, hosts = ['h1', 'h2', 'h3']): string[] => [
  ...new Set(hosts.map((nodeId) => world.host(nodeId).instance('shop').secrets.installed)),
];
const keysWithSecrets = ({ memory: { held } }: World): string[] =>
  Object.keys(held).filter((key) => held[key]?.includes(box));

describe('a change of secrets', () => {
  it('restarts every host, survives a rollback, and is stored under one key until the removal', async () => {
    const world = await runningShop();
    await set(world, 'A');
    await world.deploy('2');
    const revision = await set(world, 'B');
    await world.run({ action: 'rollback' });
    expect((await world.run({ action: 'restart' })).outcome).toBe('committed');
    expect([world.runs(), revisionsOn(world)]).toEqual(['1 1 1', [revision]]);
    expect((await world.control.secrets('shop')).secrets).toMatchObject([{ name: 'A' }, { name: 'B', setBy: 'ann' }]);
    expect(keysWithSecrets(world)).toEqual([keys.secretSet('shop', revision)]);
    await world.run({ action: 'remove' });
    expect(keysWithSecrets(world)).toEqual([]);
  });

  it('lifts the block of a release that failed without them, but only if it is committed', async () => {
    const world = await runningShop();
    world.host('h1').broken.add('2');
    await world.deploy('2');
    const failing = await world.control.start(await setting(world, 'A'));
    world.host('h1').broken.add(failing.deployment?.secrets?.revision ?? '');
    await world.until(failing);
    expect((await world.plan(world.upload('2'))).refusals).toMatchObject([{ code: 'quarantined' }]);
    expect((await world.plan(await setting(world, 'A'))).notes).toEqual([expect.stringContaining('the block of 2,')]);
    await set(world, 'A');
    expect((await world.plan(world.upload('2'))).refusals).toEqual([]);
  });

  it.each([0, 1])('that fails returns all hosts to the %i earlier secrets, and blocks nothing', async (count) => {
    const world = await runningShop();
    const before = count === 0 ? '' : await set(world, 'A');
    const record = await world.control.start(await setting(world, 'B'));
    world.host('h2').broken.add(record.deployment?.secrets?.revision ?? '');
    expect(await world.until(record)).toMatchObject({
      outcome: 'reverted',
      failure: { seen: 'started 3 times, exit code 1' },
    });
    expect([world.runs(), revisionsOn(world), keysWithSecrets(world).length]).toEqual(['1 1 1', [before], count]);
    expect(await world.deployments.journalOf('shop').quarantined()).toEqual([]);
  });

  it('that is the first one is undone later on a host where its revert failed', async () => {
    const world = await runningShop();
    const record = await world.control.start(await setting(world, 'A'));
    world.host('h2').broken.add(record.deployment?.secrets?.revision ?? '');
    let calls = 0;
    intercept(world, 'h1', 'activate', () => ++calls === 2 && Promise.reject(new ClusterError('disk', 'ENOSPC')));
    expect((await world.until(record)).outcome).toBe('failed');
    await world.clock.pass(15_000);
    expect(revisionsOn(world)).toEqual(['']);
  });

  it('that is reverted keeps secrets that the store does not know on an untouched host', async () => {
    const world = await runningShop();
    const revision = 'a'.repeat(32);
    Object.assign(world.host('h3').instance('shop').secrets, { installed: revision, committed: revision });
    const record = await world.control.start(await setting(world, 'A'));
    world.host('h2').broken.add(record.deployment?.secrets?.revision ?? '');
    await world.until(record);
    await world.clock.pass(15_000);
    expect(revisionsOn(world, ['h3'])).toEqual([revision]);
  });

  it.each(['storeSecrets', 'activate'] as const)('on a single host repeats a lost %s soon', async (command) => {
    const world = await runningShop({ hosts: { names: ['h1'], roles: [] } });
    const errors = [new ClusterError('unavailable', 'lost')];
    intercept(world, 'h1', command, () => errors.length > 0 && Promise.reject(errors.pop()));
    const { deployment } = await world.control.start(await setting(world, 'A'));
    await world.clock.pass(5_000);
    expect(world.host('h1').instance('shop').secrets.committed).toBe(deployment?.secrets?.revision);
  });

  it('before the first deployment satisfies `requires`, and reaches the releaseCommand', async () => {
    const world = fakeServices();
    world.host('h1').unset.add('A');
    const request = world.upload('1', { requires: ['A'], releaseCommand: ['migrate'] });
    await expect(world.run(request)).rejects.toThrow('requires');
    const secrets = await set(world, 'A');
    await world.until(await world.control.start(request), () => world.host('h2').jobs.size > 0);
    expect([...world.host('h2').jobs.values()]).toMatchObject([{ secrets }]);
  });

  it('is refused for a deployer, and if it removes a required one', async () => {
    const world = await runningShop({ requires: ['A'] });
    world.host('h1').unset.add('A');
    await expect(world.run({ ...(await setting(world, 'A')), isOperator: false })).rejects.toThrow('denied');
    await set(world, 'A');
    await expect(world.run({ action: 'secrets', secrets: { set: [], remove: ['A'] } })).rejects.toThrow('requires');
  });

  it('leaves a stopped service stopped, and takes effect at its start', async () => {
    const world = await runningShop();
    await world.run({ action: 'stop' });
    const revision = await set(world, 'A');
    await world.clock.pass(5_000);
    expect(world.runs()).toBe('stopped stopped stopped');
    await world.run({ action: 'start' });
    expect([world.runs(), revisionsOn(world)]).toEqual(['1 1 1', [revision]]);
  });

  it('reaches hosts that were offline and new hosts', async () => {
    const world = await runningShop();
    world.host('h3').online = false;
    const revision = await set(world, 'A');
    world.host('h3').online = true;
    world.host('h4');
    await world.clock.pass(8_000);
    expect(revisionsOn(world, ['h3', 'h4'])).toEqual([revision]);
  });

  it('is not undone on the hosts by a recovery from an older backup', async () => {
    const world = await runningShop();
    await set(world, 'A');
    const backup = { ...world.memory.held };
    const revision = await set(world, 'B');
    for (const [key, value] of Object.entries(backup)) world.memory.put(key, value);
    world.elect('h1', 1_000_001);
    await world.clock.pass(10_000);
    expect(revisionsOn(world)).toEqual([revision]);
  });

  it('never reaches a node that only claims to run the service (P9)', async () => {
    const world = await runningShop({ hosts: { names: ['h1'], roles: [] } });
    const revision = await set(world, 'A');
    const claimed = world.host('h3').instance('shop');
    claimed.installed = world.host('h1').instance('shop').installed;
    claimed.secrets.committed = revision;
    expect((await world.run({ action: 'restart' })).failure?.seen).toContain('gets no secrets');
    expect(world.calls).not.toContain('shareSecrets h1');
  });
});

describe("renewing a registry's login", () => {
  const spec = { v: 2, image: { login: 'LOGIN' } } as const;

  async function shopWithLogin(more: Partial<ServiceSpec> = {}): Promise<{ world: World; revision: string }> {
    const world = await runningShop();
    const revision = await set(world, 'LOGIN');
    await world.deploy('2', { ...spec, ...more });
    return { world, revision };
  }

  it('touches no host, also later and in a deployment of the same release', async () => {
    const { world, revision } = await shopWithLogin();
    await set(world, 'LOGIN');
    const renewed = await set(world, 'LOGIN');
    await world.clock.pass(60_000);
    const { order } = await world.plan(world.upload('2', spec));
    expect(order.map(({ does }) => does)).toEqual(['nothing', 'nothing', 'nothing']);
    expect(revisionsOn(world)).toEqual([revision]);
    expect(keysWithSecrets(world)).toEqual([revision, renewed].map((one) => keys.secretSet('shop', one)));
  });

  it('lifts no block', async () => {
    const { world } = await shopWithLogin();
    world.host('h1').broken.add('3');
    await world.deploy('3', spec);
    expect((await world.plan(await setting(world, 'LOGIN'))).notes).toEqual([]);
    await set(world, 'LOGIN');
    expect((await world.plan(world.upload('3', spec))).refusals).toMatchObject([{ code: 'quarantined' }]);
  });

  it('ends no watch', async () => {
    const { world } = await shopWithLogin({ domain: ['shop.localhost'], port: null, watchMs: 600_000 });
    await set(world, 'LOGIN');
    expect((await world.control.show('shop')).watchedUntil).toBeDefined();
  });

  it('has a trial after a recovery, if the hosts may have newer secrets', async () => {
    const { world } = await shopWithLogin();
    const backup = { ...world.memory.held };
    await set(world, 'A');
    for (const [key, value] of Object.entries(backup)) world.memory.put(key, value);
    world.elect('h1', 1_000_001);
    await world.clock.pass(10_000);
    const { order } = await world.plan({ ...(await setting(world, 'LOGIN')), options: { acceptOld: true } });
    expect(order.map(({ does }) => does)).toEqual(['change', 'change', 'change']);
  });

  it('reaches the hosts with the next change of another secret', async () => {
    const { world } = await shopWithLogin();
    await world.run({ ...(await setting(world, 'LOGIN')), by: 'ci' });
    const revision = await set(world, 'A');
    expect([revisionsOn(world), keysWithSecrets(world).length]).toEqual([[revision], 1]);
    expect((await world.control.secrets('shop')).secrets).toMatchObject([{ name: 'A' }, { setBy: 'ci' }]);
  });
});
