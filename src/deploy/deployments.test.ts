import { describe, expect, it } from 'vitest';
import { record as anUpdate, observation } from '../../test/scenarios/sample-record.ts';
import { fakeServices, processSpec, runningShop } from '../../test/support/fake-services.ts';
import { plan } from '../cluster/update/plan-update.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import { currentTask, type TaskPhase } from '../rollout/record.ts';
import type { DeployRequest } from './service-api.ts';

const reaches = (nodeId: string, phase: TaskPhase) => (record: UpdateRecord) =>
  currentTask(record, nodeId).phase === phase;
const on = (...names: string[]) => ({ hosts: { names, roles: [] } });
const activated = (calls: string[]): string =>
  calls.flatMap((call) => /^activate (.+)/.exec(call)?.[1] ?? []).join(' ');

describe('a deployment', () => {
  it.each([
    [1, 3],
    [2, 2],
  ])('with atOnce %i takes little more than %i starts and soaks, and writes few events', async (atOnce, rounds) => {
    const world = fakeServices();
    const record = await world.deploy('1', { atOnce });
    expect(world.runs()).toBe('1 1 1');
    const eachMs = (Date.parse(record.endedAt) - Date.parse(record.startedAt)) / rounds;
    expect(eachMs).toBeGreaterThanOrEqual(1_200);
    expect(eachMs).toBeLessThan(1_450);
    expect(record.tasks[0]?.durations.stability).toBeGreaterThan(800);
    const events = [];
    for await (const event of world.updates.watch(record.id, 0, new AbortController().signal)) events.push(event);
    expect(events.at(-1)?.outcome).toBe('committed');
    expect(events.length).toBeLessThan(35);
    expect(await world.control.list()).toMatchObject([{ name: 'shop', release: { version: '1' } }]);
    expect(
      Object.keys(world.memory.held).filter((key) => /^\/claudecluster\/(update|event|release)/.test(key)),
    ).toEqual([]);
    await expect(world.updates.controlUpdate(record.id, 'revert', 'ann', '')).rejects.toMatchObject({
      detail: { next: expect.stringContaining('rollback shop') },
    });
  });

  it('reverts and blocks a release that crashes, until it is deployed with `again`', async () => {
    const world = await runningShop();
    world.host('h2').broken.add('2');
    const record = await world.deploy('2');
    expect(record).toMatchObject({
      outcome: 'reverted',
      failure: { seen: 'started 3 times, exit code 1', evidence: ['boom'] },
      deployment: { blocked: true, untouched: ['h3'] },
    });
    expect(Object.keys(currentTask(record, 'h2').durations)).toEqual(expect.arrayContaining(['health', 'rollback']));
    expect(world.runs()).toBe('1 1 1');
    await expect(world.deploy('2')).rejects.toThrow('quarantined');
    world.host('h2').broken.clear();
    await world.run({ ...world.upload('2'), options: { again: true } });
    expect(world.runs()).toBe('2 2 2');
  });

  it('does not block a release whose failure the host excuses', async () => {
    const world = await runningShop();
    world.host('h1').broken.add('2');
    world.host('h1').excuse = { code: 'disk-full', seen: 'the disk is full', next: 'free space' };
    expect(await world.deploy('2')).toMatchObject({
      outcome: 'rolled-back',
      failure: { seen: 'the disk is full', next: 'free space' },
    });
    expect((await world.control.plan(world.upload('2'))).refusals).toEqual([]);
  });

  it('stops a failed first release everywhere', async () => {
    const world = fakeServices();
    world.host('h3').broken.add('1');
    expect(await world.deploy('1')).toMatchObject({ outcome: 'failed', operatorMust: null });
    expect(world.runs()).toBe('absent absent absent');
  });

  it('takes an unhealthy host first and continues if it fails', async () => {
    const world = await runningShop();
    world.host('h3').broken.add('1').add('2');
    expect((await world.deploy('2')).outcome).toBe('committed');
    await world.clock.pass(90_000);
    expect(activated(world.calls)).toBe('h3 h1 h2');
  });

  it('is not committed if it fails on every host during an outage', async () => {
    const world = await runningShop();
    for (const nodeId of ['h1', 'h2', 'h3']) world.host(nodeId).broken.add('1').add('2');
    expect(await world.deploy('2')).toMatchObject({ outcome: 'rolled-back', deployment: { blocked: true } });
    await world.deploy('3');
    expect(world.runs()).toBe('3 3 3');
  });

  it.each([
    ['run nothing', 'web', { web: on('h1'), processes: { worker: processSpec(on('h1')) } }],
    ['run only workers', 'web', { web: on('h1'), processes: { worker: processSpec() } }],
    ['run nothing', 'worker', { run: [], processes: { worker: processSpec(on('h1')) } }],
  ])('does not succeed on hosts that %s if it fails on the only one with %s', async (_, process, spec) => {
    const world = await runningShop(spec);
    world.host('h1').broken.add(`1 ${process}`).add(`2 ${process}`);
    const failed = { outcome: 'reverted', failure: { nodeId: 'h1' }, deployment: { blocked: true } };
    expect(await world.deploy('2', spec)).toMatchObject(failed);
    expect(world.runs()).toBe('unhealthy 1 1');
  });

  it('succeeds on hosts with workers if it fails on another such host that was down', async () => {
    const spec = { run: [], processes: { worker: processSpec() } };
    const world = await runningShop(spec);
    world.host('h1').broken.add('1 worker').add('2 worker');
    expect([(await world.deploy('2', spec)).outcome, world.runs()]).toEqual(['committed', 'unhealthy 2 2']);
  });

  it('reverts if a deployed host turns unhealthy just before the end', async () => {
    const world = await runningShop();
    const record = await world.until(await world.control.start(world.upload('2')), reaches('h3', 'trial'));
    world.host('h1').broken.add('2');
    expect(await world.until(record)).toMatchObject({ outcome: 'reverted', failure: { nodeId: 'h1' } });
    expect(activated(world.calls)).toBe('h1 h2 h3 h1 h3 h2');
  });

  it('ends without blame if the host on trial becomes unreachable', async () => {
    const world = await runningShop();
    const record = await world.until(await world.control.start(world.upload('2')), reaches('h2', 'trial'));
    world.host('h2').online = false;
    expect((await world.until(record)).outcome).toBe('reverted');
    expect((await world.control.plan(world.upload('2'))).refusals).toEqual([]);
  });

  it('survives its leader, and postpones a host that goes offline before its turn', async () => {
    const world = await runningShop();
    const record = await world.until(await world.control.start(world.upload('2')), reaches('h1', 'trial'));
    world.elect('h2', 2);
    world.host('h3').online = false;
    expect(await world.until(record)).toMatchObject({ outcome: 'committed', leader: 'h2' });
    world.host('h3').online = true;
    await world.clock.pass(5_000);
    expect(world.runs()).toBe('2 2 2');
  });

  it('waits for another disruption of the host without failing', async () => {
    const world = await runningShop();
    world.host('h2').heldBy = { service: 'claudecluster', updateId: 'u-1' };
    const record = await world.control.start(world.upload('2'));
    await world.clock.pass(90_000);
    expect(world.runs()).toBe('2 1 1');
    await expect(world.deploy('3')).rejects.toMatchObject({ code: 'update-running' });
    world.host('h2').heldBy = null;
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it.each([
    ['resume', '2 2 2'],
    ['revert', '1 1 1'],
    ['abort', '2 1 1'],
    ['pause', '2 1 1'],
  ] as const)('holds no host at its canary, and obeys %s', async (action, runs) => {
    const world = await runningShop();
    const { id } = await world.control.start({ ...world.upload('2'), options: { canary: true } });
    await world.clock.pass(4_000);
    expect(world.host('h2').heldBy).toBeNull();
    await world.updates.controlUpdate(id, action, 'ann', '');
    await world.clock.pass(15_000);
    expect(world.runs()).toBe(runs);
  });

  it.each([
    ['committed', '2 2 2'],
    ['reverted', '1 1 1'],
  ])('watches a timed canary for its whole duration, and ends as %s', async (outcome, runs) => {
    const world = await runningShop();
    const record = await world.control.start({ ...world.upload('2', { atOnce: 3 }), options: { canaryMs: 20_000 } });
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('2 1 1');
    if (outcome === 'reverted') world.host('h1').broken.add('2');
    expect([(await world.until(record)).outcome, world.runs()]).toEqual([outcome, runs]);
  });

  it('shows how long a canary has waited by now, although its record does not change', async () => {
    const world = await runningShop();
    const { id } = await world.control.start({ ...world.upload('2'), options: { canaryMs: 60_000 } });
    await world.clock.pass(10_000);
    const before = await world.updates.getUpdate(id);
    await world.clock.pass(20_000);
    const after = await world.updates.getUpdate(id);
    expect(after).toMatchObject({ lastEvent: before.lastEvent, waiting: { code: 'operator' } });
    expect(after.waiting?.waitedMs).toBe((before.waiting?.waitedMs ?? 0) + 20_000);
  });

  it.each([
    [1, 1],
    [66, 1],
    [67, 2],
    [100, 3],
  ])('with atOnce %i percent changes %i of 3 hosts at once', async (atOncePercent, atOnce) => {
    const world = fakeServices();
    expect(await world.plan(world.upload('1', { atOncePercent }))).toMatchObject({ atOnce });
  });

  it.each([false, true])('with keepData %s deletes what its plan lists, also on a former host', async (keepData) => {
    const world = await runningShop();
    await world.deploy('2', on('h1'));
    const paths = ['/data/uploads'];
    world.host('h3').facts.data = paths;
    const request = { action: 'remove', options: { keepData } } as const;
    expect((await world.plan(request)).deletes).toEqual(keepData ? undefined : [{ nodeId: 'h3', paths }]);
    await world.run(request);
    await world.clock.pass(5_000);
    expect(world.calls).toContain('remove h3');
    expect(world.host('h3').facts.data).toEqual(keepData ? paths : undefined);
  });

  it('retires hosts last, and a rollback keeps the latest `hosts`', async () => {
    const world = await runningShop(on('h1', 'h2'));
    await world.deploy('2', on('h2', 'h3'));
    expect(activated(world.calls)).toBe('h3 h2 h1');
    await world.run({ action: 'rollback' });
    expect(world.runs()).toBe('absent 1 1');
    await world.run({ action: 'rollback', release: '2' });
    expect(world.runs()).toBe('absent 2 2');
  });

  it('restarts, stops and starts a service, and a rollback leaves it stopped', async () => {
    const world = await runningShop();
    await world.deploy('2');
    for (const action of ['restart', 'stop', 'rollback'] as const)
      expect((await world.run({ action })).outcome).toBe('committed');
    await world.clock.pass(5_000);
    expect(world.runs()).toBe('stopped stopped stopped');
    await world.run({ action: 'start' });
    await expect(world.deploy('1')).rejects.toThrow('already-at-target');
    await world.run({ action: 'stop' });
    await world.deploy('1');
    expect(world.runs()).toBe('1 1 1');
  });

  it('is refused with every reason that preflight finds', async () => {
    const world = await runningShop({ port: 80 });
    const codes = async (request: DeployRequest) =>
      (await world.control.plan(request)).refusals.map(({ code }) => code);
    expect(await codes(world.upload('1', { name: 'blog', port: 80, ...on('h1') }))).toEqual(['port']);
    expect(await codes({ ...world.upload('1', { name: 'constructor' }), isOperator: false })).toEqual(['not-created']);
    expect(await codes({ service: 'shop', action: 'remove', by: 'ci' })).toEqual(['denied']);
    expect(await codes(world.upload('2', on('h9')))).toEqual(['unknown-node']);
    expect(await codes(world.upload('2', { hosts: { names: [], roles: ['worker'] } }))).toEqual(['no-hosts']);
    expect((await world.control.plan(world.upload('2'))).keepServing).toBe(2);
    world.host('h1').facts.missing = ['DATABASE_URL'];
    world.host('h2').facts.envProblem = 'line 1';
    world.host('h3').facts.diskAvailableBytes = 1;
    expect(await codes({ ...world.upload('2'), planHash: 'other' })).toEqual([
      'requires',
      'env-file',
      'disk',
      'plan-changed',
    ]);
  });
});

describe('an update of claudecluster', () => {
  it('waits without a limit while a deployment holds the host', () => {
    const seen = observation();
    for (const { health } of seen.nodes)
      Object.assign(health ?? {}, { draining: true, heldBy: { service: 'shop', updateId: 'd-1' } });
    expect(plan(seen, anUpdate({ n2: 'draining' }))).toMatchObject({ waiting: { code: 'host-hold', atMostMs: 0 } });
  });
});

describe('what a deployment says about its hosts', () => {
  it('is that they served only if they passed every check from its start to its end', async () => {
    const world = await runningShop();
    for (const nodeId of ['h2', 'h3']) world.host(nodeId).findings.passingSince = 5;
    world.host('h1').broken.add('2');
    const record = await world.control.start(world.upload('2'));
    world.host('h2').findings.passingSince = 6;
    expect((await world.until(record)).deployment?.served).toEqual(['h3']);
  });

  it('includes what a healthy start has logged on the host that failed, for the advice', async () => {
    const world = await runningShop();
    const survivedSteps = { evidence: ['harmless chown /srv'] };
    Object.assign(world.host('h1').findings, { survivedSteps });
    world.host('h1').broken.add('2');
    expect((await world.run(world.upload('2'))).deployment?.survivedSteps).toEqual(survivedSteps);
  });

  it('includes the same from the host of a job', async () => {
    const world = await runningShop();
    const survivedSteps = { evidence: ['root su:'] };
    for (const nodeId of ['h1', 'h2', 'h3']) Object.assign(world.host(nodeId).findings, { survivedSteps });
    const started = await world.control.start(world.upload('2', { releaseCommand: ['migrate'] }));
    const record = await world.until(started, ({ deployment }) => deployment?.jobs !== undefined);
    expect(record.deployment?.survivedSteps).toEqual(survivedSteps);
  });

  it('includes those that have begun to listen on loopback only', async () => {
    const world = await runningShop();
    world.host('h2').findings.loopbackOnly = true;
    expect((await world.deploy('2')).tasks.map((task) => task.loopbackOnly)).toEqual([undefined, true, undefined]);
  });

  it('names releases by their versions', async () => {
    const world = await runningShop();
    const { id, target } = await world.deploy('2.0');
    const texts = [];
    for await (const { text } of world.updates.watch(id, 0, new AbortController().signal)) texts.push(text);
    expect(texts).toContain('activate 2.0 on h1');
    expect(texts.join()).not.toContain(target.buildHash.slice(0, 10));
  });

  it('is not that they were healthy if only the process is checked', async () => {
    const world = await runningShop();
    const request = world.upload('2', { health: { kind: 'process' }, soakMs: 5_000 });
    expect((await world.plan(request)).notes).toEqual([expect.stringContaining('only the process is checked')]);
    const record = await world.until(await world.control.start(request), reaches('h1', 'trial'));
    world.host('h1').instance('shop').starts += 1;
    expect((await world.until(record)).failure?.seen).toBe('started, then ended');
  });

  it.each([
    [{ socket: true }, { socket: true }, 0],
    [{}, { socket: true }, 1],
    [{ socket: true }, { socket: true, port: 81 }, 1],
  ] as const)('is that a single one is interrupted, unless its port stays held: %j to %j', async (from, to, notes) => {
    const world = await runningShop({ ...on('h1'), port: 80, ...from });
    expect((await world.plan(world.upload('2', { ...on('h1'), port: 80, ...to }))).notes).toHaveLength(notes);
  });
});
