import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, processSpec, runningShop, type World } from '../../../test/support/fake-services.ts';
import { paint } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import { refuseNewerRecord } from '../../cluster/update/features.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { currentTask } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'] };
const hostsOf = (world: World) => [...world.hosts.values()];
const besides = (world: World) => hostsOf(world).flatMap((host) => host.report('shop').beside ?? []);
const calls = (world: World, command: string) => world.calls.filter((call) => call.startsWith(`${command} `));
const switchTimes = (world: World, version: string) =>
  hostsOf(world).flatMap(({ switches }) => switches.filter((one) => one.version === version).map(({ atMs }) => atMs));
const inPhase = (nodeId: string, phase: string) => (record: UpdateRecord) =>
  currentTask(record, nodeId).phase === phase;
const textOf = (record: UpdateRecord) => deployResultLines(record).map((row) => paint(row, false));

async function shop(spec: Partial<ServiceSpec> = {}): Promise<World> {
  const world = await runningShop({ ...site, ...spec });
  for (const host of hostsOf(world)) host.switches.length = 0;
  return world;
}

describe('a deployment that overlaps', () => {
  it('starts on all hosts, switches one, then the others together, and stops the old release', async () => {
    const world = await shop();
    const record = await world.deploy('2', site);
    const order = world.calls
      .map((call) => call.split(' ')[0])
      .filter((one) => /Beside|activate|commit/.test(one ?? ''));
    expect(order.join(' ')).toBe(
      'startBeside startBeside startBeside activate commit activate activate commit commit stopBeside stopBeside stopBeside',
    );
    expect([world.runs(), besides(world), hostsOf(world).flatMap(({ stops }) => stops)]).toEqual(['2 2 2', [], []]);
    expect(textOf(record)).toEqual([
      expect.stringMatching(/^h1, h2, h3 {3}✓ 2 started beside 1, healthy after 0\.\ds$/),
      'h1           ✓ serves 2, stable for 1s',
      'h2, h3       ✓ serve 2, stable for 1s',
      expect.stringMatching(/^shop 2 runs on 3 of 3 hosts: https:\/\/shop\.test {2}Took/),
    ]);
  });

  it('sends one stop to an old process that takes a second to exit', async () => {
    const world = await shop();
    Object.assign(world.host('h2'), { besideStopMs: 1_000, isBesideDrained: true });
    await world.deploy('2', site);
    expect([calls(world, 'stopBeside').length, besides(world)]).toEqual([3, []]);
  });

  it.each([
    [10_000, 'committed'],
    [Infinity, 'rolled-back'],
  ])('does not count against `ready` that an earlier process keeps the slot for %d ms', async (forMs, outcome) => {
    const world = await shop();
    const [host, freeMs] = [world.host('h2'), world.clock.nowMs() + forMs];
    const report = host.report.bind(host);
    host.report = (service) => {
      const now = report(service);
      if (now.beside && world.clock.nowMs() < freeMs) Object.assign(now.beside, { incarnation: '', state: 'starting' });
      return now;
    };
    expect((await world.deploy('2', site)).outcome).toBe(outcome);
  });

  it('waits for the first check after a switch, although that may take longer than `ready`', async () => {
    const world = await shop();
    const host = world.host('h1');
    const report = host.report.bind(host);
    host.report = (service) => {
      const isUnchecked = host.switches.some(({ atMs }) => world.clock.nowMs() - atMs < 14_000);
      return { ...report(service), ...(isUnchecked && { state: 'starting', reason: 'not checked yet' }) };
    };
    expect((await world.deploy('2', site)).outcome).toBe('committed');
  });

  it('waits as long for the first check of a daemon that has restarted during a trial in place', async () => {
    const inPlace = { ...site, overlap: false } as const;
    const world = await shop(inPlace);
    const host = world.host('h1');
    const report = host.report.bind(host);
    const { installed } = report('shop');
    let changedMs: number | undefined;
    host.report = (service) => {
      const now = report(service);
      if (now.installed === installed) return now;
      changedMs ??= world.clock.nowMs();
      return world.clock.nowMs() - changedMs < 14_000 ? { ...now, state: 'starting', reason: 'not checked yet' } : now;
    };
    expect((await world.deploy('2', inPlace)).outcome).toBe('committed');
  });

  it('polls a host twice a second while its new process starts', async () => {
    const world = await shop();
    world.host('h2').hangs.add('2');
    await world.control.start(world.upload('2', site));
    await world.clock.pass(1_000);
    world.calls.length = 0;
    await world.clock.pass(1_000);
    expect(world.calls.filter((call) => call === 'report h2')).toHaveLength(2);
  });

  it('gives a host its site before web starts there', async () => {
    const world = fakeServices();
    await world.deploy('1', site);
    expect(world.calls.indexOf('site h3')).toBeGreaterThan(-1);
    expect(world.calls.indexOf('site h3')).toBeLessThan(world.calls.indexOf('startBeside h3'));
  });

  it.each([
    ['broken', 'started 3 times, exit code 1'],
    ['hangs', 'did not become healthy within 3s'],
  ] as const)(
    'stops a release that is %s on one host everywhere, blocks it, and holds no host',
    async (fault, seen) => {
      const world = await shop();
      world.host('h3')[fault].add('2');
      const record = await world.deploy('2', site);
      expect(record).toMatchObject({ outcome: 'rolled-back', deployment: { blocked: true } });
      expect(record.failure).toMatchObject({ nodeId: 'h3', seen, evidence: ['boom'] });
      expect([world.runs(), besides(world), calls(world, 'hold'), calls(world, 'activate')]).toEqual([
        '1 1 1',
        [],
        [],
        [],
      ]);
      expect(textOf(record)[1]).toContain('stopped before it got a request');
    },
  );

  it.each([
    ['an external cause', { excuse: { code: 'disk-full', seen: 'the disk is full', next: 'free it' } }],
    ['a damaged copy', { verdict: { damage: 'server.js differs' } }],
  ])('does not block a release that fails beside with %s', async (_, fault) => {
    const world = await shop();
    Object.assign(world.host('h2'), fault).broken.add('2');
    const record = await world.deploy('2', site);
    expect([record.outcome, record.failure?.excused, record.deployment?.blocked]).toEqual([
      'rolled-back',
      true,
      undefined,
    ]);
  });

  it('brings a fix to the other hosts if it fails on one that was down', async () => {
    const world = await shop();
    world.host('h2').broken.add('1').add('2');
    const record = await world.deploy('2', site);
    expect([record.outcome, record.deployment?.blocked, world.runs()]).toEqual([
      'committed',
      undefined,
      '2 unhealthy 2',
    ]);
  });

  it('moves the traffic back on all hosts at once, without staging or a start, if a later host fails', async () => {
    const worker = { ...site, soakMs: 5_000, processes: { worker: processSpec() } };
    const world = await shop(worker);
    world.host('h3').broken.add('2 worker');
    const record = await world.control.start(world.upload('2', worker));
    await world.until(record, inPhase('h1', 'trial'));
    world.calls.length = 0;
    expect((await world.until(record)).outcome).toBe('reverted');
    const times = switchTimes(world, '1');
    expect([times.length, world.runs(), besides(world)]).toEqual([3, '1 1 1', []]);
    expect(Math.max(...times) - Math.min(...times)).toBeLessThan(1_000);
    expect([calls(world, 'stage'), calls(world, 'startBeside')]).toEqual([[], []]);
  });

  it('blocks a release that the guard found unhealthy after it got the traffic', async () => {
    const worker = { ...site, processes: { worker: processSpec() } };
    const world = await shop(worker);
    Object.assign(world.host('h1'), { verdict: { cause: 'unhealthy' } }).broken.add('2 worker');
    const record = await world.deploy('2', { ...worker, soakMs: 5_000 });
    expect([record.failure?.kind, record.deployment?.blocked]).toEqual(['stability', true]);
  });

  it('starts a process again that a reboot took away during the canary, however long that lasted', async () => {
    const world = await shop();
    const record = await world.control.start({ ...world.upload('2', site), options: { canary: true } });
    await world.until(record, inPhase('h1', 'committed'));
    world.host('h2').instance('shop').beside = undefined;
    world.host('h3').hangs.add('2');
    await world.clock.pass(120_000);
    expect(world.runs()).toBe('2 1 1');
    await world.updates.controlUpdate(record.id, 'resume', 'ann', '');
    await world.clock.pass(1_500);
    world.host('h3').hangs.clear();
    expect([(await world.until(record)).outcome, world.runs()]).toEqual(['committed', '2 2 2']);
  });

  it('still ends if the canary that failed recovers while the processes beside stop', async () => {
    const world = await shop();
    const options = { canary: true, onFailure: 'abort' } as const;
    const record = await world.control.start({ ...world.upload('2', site), options });
    await world.until(record, inPhase('h1', 'committed'));
    intercept(world, 'h1', 'stopBeside', () => world.host('h1').broken.clear());
    world.host('h1').broken.add('2');
    expect(await world.until(record)).toMatchObject({
      outcome: 'failed',
      failure: { nodeId: 'h1', kind: 'stability' },
    });
    expect([world.runs(), besides(world)]).toEqual(['2 1 1', []]);
  });

  it('starts the old release beside for a revert if its process has gone', async () => {
    const world = await shop();
    const record = await world.control.start({ ...world.upload('2', site), options: { canary: true } });
    await world.until(record, inPhase('h1', 'committed'));
    world.host('h1').instance('shop').beside = undefined;
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    expect((await world.until(record)).outcome).toBe('reverted');
    expect([world.runs(), besides(world), world.host('h1').stops]).toEqual(['1 1 1', [], []]);
  });

  it('reverts in place to a release that does not overlap', async () => {
    const world = await shop({ overlap: false });
    const record = await world.control.start({ ...world.upload('2', site), options: { canary: true } });
    await world.until(record, inPhase('h1', 'committed'));
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    await world.until(record);
    expect([world.runs(), besides(world), world.host('h1').stops.length]).toEqual(['1 1 1', [], 1]);
  });

  it('reverts side by side on a new host that committed its first release after the plan', async () => {
    const world = await shop();
    const instance = world.host('h1').instance('shop');
    const { installed } = instance;
    instance.installed = emptyRelease;
    const record = await world.control.start({ ...world.upload('2', site), options: { canary: true } });
    instance.installed = installed;
    await world.until(record, inPhase('h1', 'committed'));
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    expect((await world.until(record)).outcome).toBe('reverted');
    expect([world.runs(), besides(world), world.host('h1').stops]).toEqual(['1 1 1', [], []]);
  });

  it('reverts in place on a host that got a release without overlap after the plan', async () => {
    const world = await shop({ overlap: false });
    const instance = world.host('h1').instance('shop');
    const { installed } = instance;
    await world.deploy('2', site);
    const record = await world.control.start({ ...world.upload('3', site), options: { canary: true } });
    instance.installed = installed;
    await world.until(record, inPhase('h1', 'committed'));
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    await world.until(record);
    expect([world.runs(), world.host('h1').stops.length]).toEqual(['1 2 2', 1]);
  });

  it('obeys `overlap: false` in a rollback and afterwards, until the next deploy', async () => {
    const world = await shop();
    await world.deploy('2', { ...site, overlap: false });
    expect((await world.plan({ action: 'rollback' })).notes.join()).toContain('latest deployment has `overlap: false`');
    for (const action of ['rollback', 'restart', 'stop', 'start', 'restart'] as const)
      expect((await world.run({ action })).outcome).toBe('committed');
    expect([world.runs(), calls(world, 'startBeside')]).toEqual(['1 1 1', []]);
    await world.deploy('3', site);
    await world.run({ action: 'restart' });
    expect(calls(world, 'startBeside')).toHaveLength(6);
  });

  it.for([
    [{ ports: [], files: ['var/LOCK'] }, 'Unable to create queue', 'a lock on a file in "var"', undefined],
    [{ ports: [9100], files: [] }, 'listen EADDRINUSE', 'port 9100', undefined],
    [{ ports: [9100], files: [] }, "Cannot find module 'pg'", 'port 9100', true],
  ] as const)(
    'names what the old process holds, %j, if the new one fails with "%s"',
    async ([held, line, name, blocked]) => {
      const world = await shop();
      for (const host of hostsOf(world)) {
        host.broken.add('2');
        Object.assign(host.verdict, { held, logTail: [line] });
      }
      const record = await world.deploy('2', site);
      expect([world.runs(), record.deployment?.blocked]).toEqual(['1 1 1', blocked]);
      for (const part of [name, line, '`overlap: false`']) expect(textOf(record).join()).toContain(part);
    },
  );

  it.for([
    [
      'broken',
      { cause: 'limit', limitBytes: 2 ** 27 },
      /3 times, out of memory \(limit 128 MiB\).*Next: raise `limits.memory`/,
    ],
    ['hangs', { cause: 'host' }, /within 3s; out of memory \(the host had none left\).*Next: add or free memory on h3/],
  ] as const)('says what to do about a release that is %s because of %j', async ([fault, outOfMemory, text]) => {
    const world = await shop();
    world.host('h3')[fault].add('2');
    Object.assign(world.host('h3').verdict, { outOfMemory, held: { ports: [], files: ['LOCK'] } });
    const record = await world.deploy('2', site);
    expect(record).toMatchObject({ failure: { outOfMemory }, deployment: { blocked: true } });
    expect(textOf(record).join()).toMatch(text);
  });

  it('blocks a release that has used up the connections of its database, and says what to do', async () => {
    const world = await shop();
    world.host('h3').hangs.add('2');
    Object.assign(world.host('h3').verdict, { overload: { kind: 'postgres', of: 'connections' } });
    const record = await world.deploy('2', site);
    expect(record).toMatchObject({ failure: { overload: 'connections' }, deployment: { blocked: true } });
    expect(textOf(record).join()).toMatch(/PostgreSQL of shop ran out of connections.*Next: open fewer connections/);
  });

  it('does not switch to a process that has ended since its report', async () => {
    const world = await shop();
    let times = 0;
    intercept(world, 'h2', 'activate', () => {
      if (times++ === 0) world.host('h2').instance('shop').beside = undefined;
    });
    expect([(await world.deploy('2', site)).outcome, world.runs()]).toEqual(['committed', '2 2 2']);
    expect(calls(world, 'startBeside')).toHaveLength(4);
  });

  it('starts a stopped service on one host, and then on the others together', async () => {
    const world = await shop();
    await world.run({ action: 'stop' });
    await world.run({ action: 'start' });
    const [first = 0, second = 0, third = 0] = hostsOf(world).map((host) => host.instance('shop').startedMs);
    expect([world.runs(), second - first > 1_000, third - second]).toEqual(['1 1 1', true, 0]);
  });

  it('never runs a singleton twice while it moves between hosts that switch together', async () => {
    const on = (name: string): Partial<ServiceSpec> => ({
      ...site,
      processes: { beat: processSpec({ singleton: true, hosts: { names: [name], roles: [] } }) },
    });
    const world = await shop(on('h2'));
    world.host('h2').singletonStopMs = 900;
    const holders = () => [...world.hosts].filter(([, host]) => host.singletons('shop').length > 0).map(([id]) => id);
    const seen = new Set<string>();
    const record = await world.until(await world.control.start(world.upload('2', on('h3'))), (now) => {
      seen.add(holders().join());
      if (inPhase('h3', 'trial')(now)) expect(holders()).toEqual(['h3']);
      return now.outcome !== null;
    });
    expect([record.outcome, seen.has('h2,h3'), holders()]).toEqual(['committed', false, ['h3']]);
  });

  it('honours an explicit atOnce', async () => {
    const world = await shop();
    await world.deploy('2', { ...site, atOnce: 1, atOnceGiven: true });
    const [, second = 0, third = 0] = switchTimes(world, '2');
    expect(third - second).toBeGreaterThanOrEqual(1_000);
  });

  it('lets one host without web prove the release for the other ones', async () => {
    const spec = { ...site, web: { hosts: { names: ['h1'], roles: [] } }, processes: { worker: processSpec() } };
    // No host has an assignment yet, and without one it would not start `web`.
    const world = fakeServices();
    await world.deploy('1', spec);
    expect(world.calls.filter((call) => /^(startBeside|activate|commit)/.test(call)).join(', ')).toBe(
      'startBeside h1, activate h1, commit h1, activate h2, commit h2, activate h3, commit h3',
    );
  });

  it.each([
    ['get up to 20s to finish', {}],
    ['get time to finish', { processes: { worker: processSpec({ stopMs: 300_000 }) } }],
  ])("never counts a worker's `stop` as time for open requests: they %s", async (text, more) => {
    const spec = { ...site, stopMs: 20_000, ...more };
    const world = await shop(spec);
    world.host('h3').besideStopMs = 15_000;
    const record = await world.control.start(world.upload('2', spec));
    const { waiting } = await world.until(record, (now) => now.waiting?.seen.includes('open requests') === true);
    expect(waiting?.seen).toContain(text);
  });

  it('runs the afterCommand only when the old processes have finished their requests', async () => {
    const world = await shop();
    world.host('h3').besideStopMs = 900;
    const running: number[] = [];
    for (const nodeId of world.hosts.keys())
      intercept(world, nodeId, 'startJob', () => running.push(besides(world).length));
    const record = await world.control.start(world.upload('2', { ...site, afterCommand: ['clean'] }));
    await world.until(record, () => running.length > 0);
    expect(running).toEqual([0]);
  });

  it('reverts during the afterCommand, when the old processes have stopped already', async () => {
    const world = await shop();
    const record = await world.control.start(world.upload('2', { ...site, afterCommand: ['clean'] }));
    await world.until(record, (now) => now.deployment?.jobs?.afterCommand?.state === 'running');
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    expect([(await world.until(record)).outcome, world.runs(), besides(world)]).toEqual(['reverted', '1 1 1', []]);
  });

  it('postpones a silent host, and stops its process when it returns', async () => {
    const world = await shop();
    world.host('h2').broken.add('2');
    intercept(world, 'h2', 'stopBeside', () => Object.assign(world.host('h3'), { online: false }));
    await world.deploy('2', site);
    expect(besides(world)).toHaveLength(1);
    world.host('h3').online = true;
    await world.clock.pass(5_000);
    expect(besides(world)).toEqual([]);
  });

  it('restarts beside the old process, and moves the traffic back if the new one fails after the switch', async () => {
    const world = await shop();
    expect((await world.run({ action: 'restart' })).outcome).toBe('committed');
    expect([switchTimes(world, '1').length, hostsOf(world).flatMap(({ stops }) => stops)]).toEqual([3, []]);
    const record = await world.control.start({ service: 'shop', action: 'restart', by: 'ann', isOperator: true });
    await world.until(record, inPhase('h1', 'trial'));
    world.host('h1').instance('shop').starts += 1;
    expect([(await world.until(record)).outcome, calls(world, 'rollback')]).toEqual(['failed', ['rollback h1']]);
    expect(besides(world)).toEqual([]);
  });

  it('ends a restart if both processes keep failing right after the switch', async () => {
    const world = await shop();
    const host = world.host('h1');
    const report = host.report.bind(host);
    host.report = (service) => {
      const now = report(service);
      if (host.switches.length === 0 || now.beside === undefined) return now;
      // A restart by hand has returned the traffic, so the new process is beside again.
      const beside = { ...now.beside, updateId: record.id, state: 'unhealthy', crashes: 3 } as const;
      return { ...now, state: 'unhealthy', reason: 'exit code 1', beside };
    };
    const record = await world.control.start({ service: 'shop', action: 'restart', by: 'ann', isOperator: true });
    const { outcome, failure } = await world.until(record);
    expect([outcome, failure?.seen]).toEqual(['failed', expect.stringMatching(/did not become healthy.*exit code 1/)]);
  });

  it.each([
    [30_000, 'committed'],
    [Infinity, 'failed'],
  ])('waits for the next idle check of a process that starts after its commit: %d ms', async (checkMs, outcome) => {
    const timing = { readyMs: 2_000 };
    const world = await shop(timing);
    const host = world.host('h1');
    const record = await world.control.start(world.upload('2', { ...site, ...timing }));
    await world.until(record, inPhase('h1', 'committed'));
    const [report, checkedAtMs] = [host.report.bind(host), world.clock.nowMs() + checkMs];
    host.instance('shop').starts += 1;
    host.report = (service) => ({ ...report(service), ...(world.clock.nowMs() < checkedAtMs && { healthyForMs: 0 }) });
    expect((await world.until(record)).outcome).toBe(outcome);
  });

  it('is continued by a new leader at every step, and refused by a released one', async () => {
    const world = await shop();
    const record = await world.control.start(world.upload('2', site));
    expect(() => refuseNewerRecord(record, 'h2')).toThrow('newer build');
    let epoch = 1;
    const ended = await world.until(record, (now) => {
      epoch += 1;
      world.elect(`h${1 + (epoch % 3)}`, epoch);
      return now.outcome !== null;
    });
    expect([ended.outcome, world.runs(), besides(world)]).toEqual(['committed', '2 2 2', []]);
    expect(calls(world, 'startBeside')).toHaveLength(3);
  });

  it('takes about as long on 100 hosts as on 3, and polls each host only a few times', async () => {
    const spec = { ...site, soakMs: 10_000 };
    const timeOn = async (count: number): Promise<number> => {
      const world = fakeServices();
      for (let at = 1; at <= count; at += 1) world.host(`h${at}`);
      await world.deploy('1', spec);
      world.calls.length = 0;
      const { startedAt, endedAt } = await world.deploy('2', spec);
      if (count > 3) expect(calls(world, 'report').length / count).toBeLessThan(20);
      return Date.parse(endedAt) - Date.parse(startedAt);
    };
    expect((await timeOn(100)) / (await timeOn(3))).toBeLessThan(1.2);
  });
});

describe('the plan of a service with a domain', () => {
  it('says that the release overlaps, warns of little memory, and estimates two waves', async () => {
    const spec = { ...site, soakMs: 10_000 };
    const world = await shop(spec);
    world.host('h2').facts.memory = { availableBytes: 1, webBytes: 2 };
    const plan = await world.plan(world.upload('2', spec));
    expect(plan).toMatchObject({ overlap: true, urls: ['https://shop.test'], atOnce: 3, keepServing: 3 });
    expect(plan.notes).toContainEqual(expect.stringContaining('too little free memory for a second instance on h2'));
    expect(Math.round(plan.expectedMs / 10_000)).toBe(2);
    expect(deployPlanLines(plan).map((row) => paint(row, false))[1]).toContain('starts beside the old process');
  });

  it.each([
    [{ port: 3000 }, 'it has a fixed `port`'],
    [{ overlap: false }, 'it has `overlap: false`'],
    [{ overlap: false, data: ['var'] }, 'it has `data` without `overlap: true`'],
  ] satisfies [Partial<ServiceSpec>, string][])('says why %j restarts in place', async (change, why) => {
    const spec = { ...site, ...change, hosts: { names: ['h1'], roles: [] } };
    const world = await shop(spec);
    const { overlap, notes } = await world.plan(world.upload('2', spec));
    expect([overlap, notes.filter((note) => /restarts/.test(note))]).toEqual([
      false,
      [`shop restarts in place, because ${why}; meanwhile the proxy lets its requests wait`],
    ]);
  });
});
