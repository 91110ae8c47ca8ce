import { describe, expect, it } from 'vitest';
import { intercept, runningShop } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';

describe('between deployments the leader', () => {
  it('asks no host while nothing differs, and leaves an instance that was stopped by hand', async () => {
    const world = await runningShop();
    world.host('h2').instance('shop').stopped = true;
    await world.clock.pass(30_000);
    expect(world.calls).toEqual([]);
  });

  it('deploys to new hosts, and neither retries nor blocks a release that fails on one', async () => {
    const world = await runningShop();
    world.host('h4').broken.add('1');
    world.host('h5');
    await world.clock.pass(90_000);
    expect(world.runs()).toBe('1 1 1 absent 1');
    expect(world.calls.filter((call) => call === 'activate h4')).toHaveLength(1);
    expect((await world.control.show('shop')).releases).toMatchObject([{ role: 'current', blocked: null }]);
  });

  it('takes a release from a former host if no other one has it', async () => {
    const world = await runningShop();
    const hosts = { names: ['h1', 'h2'], roles: [] };
    await world.deploy('2', { hosts });
    for (const name of hosts.names) {
      const instance = world.host(name).instance('shop');
      instance.staged = new Set([instance.installed]);
    }
    await world.run({ action: 'rollback' });
    expect(world.runs()).toBe('1 1 absent');
  });

  it('takes the current release from a host that keeps it on disk but runs another one', async () => {
    const world = await runningShop();
    world.host('h3').broken.add('2');
    await world.run({ ...world.upload('2'), options: { onFailure: 'abort' } });
    const onLeader = world.host('h1').instance('shop');
    onLeader.staged = new Set([onLeader.installed]);
    world.host('h3').online = false;
    world.host('h4');
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('2 2 1 1');
  });

  it('gives way to a fix while a straggler is on trial', async () => {
    const world = await runningShop({ soakMs: 10_000 });
    world.host('h4');
    await world.clock.pass(3_000);
    expect(world.host('h4').report('shop').trial).not.toBeNull();
    await world.deploy('2');
    expect(world.runs()).toBe('2 2 2 2');
  });

  it('applies a stop, a start and a removal to a host that returns', async () => {
    const world = await runningShop();
    for (const [action, state] of [
      ['stop', 'stopped'],
      ['start', '1'],
      ['remove', 'absent'],
    ] as const) {
      world.host('h3').online = false;
      await world.run({ action });
      world.host('h3').online = true;
      await world.clock.pass(20_000);
      expect(world.runs()).toBe(`${state} ${state} ${state}`);
    }
    expect(world.calls).toContain('remove h3');
    expect(await world.control.list()).toEqual([]);
    world.clock.wallIso = () => '2026-01-02T00:00:00.000Z';
    await world.clock.pass(4_000);
    expect(Object.keys(world.memory.held).filter((key) => key.includes('shop'))).toEqual([]);
  });

  it('still applies a stop that a host has missed, after a rollback that changed no host', async () => {
    const world = await runningShop();
    await world.deploy('2');
    world.host('h3').online = false;
    await world.run({ action: 'stop' });
    world.host('h3').online = true;
    await world.run({ action: 'rollback' });
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('stopped stopped stopped');
  });

  it('applies a missed stop to an instance that is only stopped by hand', async () => {
    const world = await runningShop();
    const host = world.host('h3');
    host.online = false;
    await world.run({ action: 'stop' });
    host.online = true;
    const report = host.report.bind(host);
    host.report = (service) => {
      const now = report(service);
      return now.state === 'stopped' ? now : { ...now, state: 'stopped', startsAtBoot: true };
    };
    await world.run({ action: 'stop' });
    expect(host.instance('shop').stopped).toBe(true);
  });

  it('repeats a lost stop for an instance that is only stopped by hand', async () => {
    const world = await runningShop();
    const host = world.host('h3');
    const [report, run] = [host.report.bind(host), host.run.bind(host)];
    host.report = (service) => {
      const now = report(service);
      return now.state === 'stopped' ? now : { ...now, state: 'stopped', startsAtBoot: true };
    };
    host.run = () => {
      host.run = run;
    };
    await world.run({ action: 'stop' });
    expect(host.instance('shop').stopped).toBe(true);
  });

  it('retires a host that returns and no longer matches', async () => {
    const world = await runningShop();
    world.host('h3').online = false;
    await world.deploy('2', { hosts: { names: ['h1', 'h2'], roles: [] } });
    world.host('h3').online = true;
    await world.clock.pass(5_000);
    expect(world.runs()).toBe('2 2 absent');
  });

  it.each([
    ['an older definition', true],
    ['no definition', false],
  ])('follows most hosts after a recovery with %s', async (_, isKnown) => {
    const world = await runningShop();
    const key = keys.definition('shop');
    const value = world.memory.held[key] ?? '';
    world.host('h3').online = false;
    await world.deploy('2');
    await world.memory.store.txn([], [isKnown ? { put: key, value } : { remove: key }]);
    world.host('h3').online = true;
    world.elect('h3', 1_000_001);
    await world.clock.pass(10_000);
    expect(world.runs()).toBe('2 2 2');
    expect((await world.control.show('shop')).release?.version).toBe('2');
  });
});

it('a blocked release that most hosts run after a recovery reaches the others only with --again', async () => {
  const world = await runningShop();
  world.host('h3').broken.add('2');
  await world.run({ ...world.upload('2'), options: { onFailure: 'abort' } });
  world.host('h3').broken.clear();
  world.elect('h3', 1_000_001);
  await world.clock.pass(30_000);
  expect(world.runs()).toBe('2 2 1');
  await expect(world.deploy('2')).rejects.toThrow('quarantined');
  await world.run({ ...world.upload('2'), options: { again: true } });
  expect(world.runs()).toBe('2 2 2');
});

it('a removal from before a recovery deletes no data', async () => {
  const world = await runningShop();
  await world.run({ action: 'remove' });
  world.elect('h1', 1_000_001);
  world.host('h4').instance('shop');
  world.host('h4').facts.data = ['/data/uploads'];
  await world.clock.pass(5_000);
  expect(world.calls).toContain('remove h4');
  expect(world.host('h4').facts.data).toHaveLength(1);
});

describe('a removal', () => {
  const data = ['/data/uploads'];

  it('deletes no upload that follows it, even if the host is slow and its heartbeat is old', async () => {
    const world = await runningShop();
    intercept(world, 'h1', 'remove', () => {
      world.host('h1').info = world.host('h1').node('h1');
      return world.clock.sleep(2_000);
    });
    await world.run({ action: 'remove' });
    const request = world.upload('2');
    await world.clock.pass(5_000);
    expect(world.host('h1').report('shop').staged).toContain(request.release);
    world.host('h1').info = {};
    expect((await world.run(request)).outcome).toBe('committed');
  });

  it.each([
    ['a host', ['h1', 'h2']],
    ['a former host', ['h2']],
  ])('deletes the data on %s whose instance an upload hides', async (_, names) => {
    const world = await runningShop();
    await world.deploy('2', { hosts: { names, roles: [] } });
    Object.assign(world.host('h1'), { info: { services: {} } }).facts.data = data;
    await world.run({ action: 'remove' });
    expect(world.host('h1').facts.data).toBeUndefined();
  });

  it.each([
    ['waits for a host that is busy for a moment', 5_000, undefined],
    ['ends without a host that stays busy, which deletes its data later', 40_000, data],
  ])('%s', async (_, busyMs, left) => {
    const world = await runningShop();
    world.host('h2').facts.data = data;
    const untilMs = world.clock.nowMs() + busyMs;
    intercept(world, 'h2', 'remove', () => {
      if (world.clock.nowMs() < untilMs) throw new ClusterError('unavailable', 'busy');
    });
    expect((await world.run({ action: 'remove' })).outcome).toBe('committed');
    expect(world.host('h2').facts.data).toEqual(left);
    await world.clock.pass(60_000);
    expect(world.host('h2').facts.data).toBeUndefined();
  });

  it('deletes nothing if it is aborted', async () => {
    const world = await runningShop();
    const record = await world.control.start({ service: 'shop', action: 'remove', by: 'ann', isOperator: true });
    intercept(world, 'h2', 'commit', () => world.updates.controlUpdate(record.id, 'abort', 'ann', ''));
    expect((await world.until(record)).outcome).not.toBe('committed');
    expect(world.calls.filter((call) => call.startsWith('remove'))).toEqual([]);
  });
});
