import { describe, expect, it } from 'vitest';
import { fakeServices, processSpec, runningShop, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { paint } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { currentTask, inFlightPhases } from '../../rollout/record.ts';
import type { DeployPlan } from '../service-api.ts';

const on = (...names: string[]) => ({ hosts: { names, roles: [] } });
const worker = { processes: { worker: processSpec() } };
const drain = { drainMs: 2_000, settleMs: 0 };
const planOf = (world: World, spec: Partial<ServiceSpec>) => world.control.plan(world.upload('2', spec));
const textOf = (plan: DeployPlan) =>
  deployPlanLines(plan, { detailed: true })
    .map((row) => paint(row, false))
    .join('\n');
const drained = ({ hosts }: World) =>
  [...hosts].filter(([, host]) => host.stops.some(({ state }) => state === 'draining')).map(([nodeId]) => nodeId);
const restart = (process: string) => ({ action: 'restart', options: { process } }) as const;

describe('the plan of a release with processes', () => {
  it('shows where each runs, and takes the hosts with `web` first', async () => {
    const beat = processSpec({ singleton: true });
    const world = await runningShop({ processes: { beat, old: processSpec() } });
    const processes = { beat, mail: beat, worker: processSpec({ count: 2, ...on('h1', 'h2') }) };
    const plan = await planOf(world, { web: on('h2', 'h3'), processes });
    expect(plan.order.map(({ nodeId }) => nodeId)).toEqual(['h2', 'h3', 'h1']);
    expect(textOf(plan)).toContain(
      [
        '  web     1 each on h2 and h3',
        '  beat    singleton, on h1',
        '  mail    singleton, on one of h1, h2 and h3',
        '  worker  2 each on h1 and h2',
        'Note: 2 has no process old, so that stops',
      ].join('\n'),
    );
  });

  it.each([
    ['no-hosts', on('h3'), '`processes.worker.hosts` matches none of the hosts of shop: h1, h2'],
    ['unknown-node', on('h1', 'h9'), 'the cluster has no node h9'],
  ])('is refused with %s for the `hosts` of a process', async (code, hosts, seen) => {
    const plan = await planOf(fakeServices(), { ...on('h1', 'h2'), processes: { worker: processSpec(hosts) } });
    expect(plan.refusals).toMatchObject([{ code, seen, next: expect.stringContaining('environment') }]);
  });

  it('lets a rollback pass without a host for a worker, unless that worker has one now', async () => {
    const world = await runningShop();
    const labelled = { processes: { worker: processSpec({ hosts: { ...on().hosts, labels: [{ tier: 'jobs' }] } }) } };
    world.memory.put(keys.member('h1'), '{}');
    await world.control.label('h1', { tier: 'jobs' });
    for (const version of ['2', '3']) await world.deploy(version, labelled);
    await world.control.label('h1', { tier: null });
    const { refusals, notes } = await world.plan({ action: 'rollback' });
    expect(refusals).toEqual([]);
    expect(notes).toContain('worker does not run, because `processes.worker.hosts` matches no host');
    expect((await world.run({ action: 'rollback' })).outcome).toBe('committed');

    await world.deploy('4', worker);
    expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'no-hosts' }]);
  });

  it('is refused if it would move `web` to an offline host, and only notes that of a worker', async () => {
    const world = await runningShop();
    world.host('h3').online = false;
    expect((await planOf(world, { web: on('h3') })).refusals).toMatchObject([{ seen: 'no host of web responds' }]);
    const plan = await planOf(world, { processes: { worker: processSpec(on('h3')) } });
    expect([plan.refusals, plan.notes.at(-1)]).toEqual([[], expect.stringContaining('no trial covers worker')]);
  });

  it('finds a port conflict only between hosts of `web`', async () => {
    const world = fakeServices();
    await world.deploy('1', { name: 'blog', port: 80, web: on('h1', 'h2') });
    const { refusals } = await planOf(world, { port: 80, web: on('h2', 'h3') });
    expect(refusals).toMatchObject([{ code: 'port', nodeId: 'h2' }]);
  });

  it('warns of the interruption of a single `web` among several hosts', async () => {
    const spec = { web: on('h2'), ...worker };
    expect(await planOf(await runningShop(spec), spec)).toMatchObject({
      keepServing: 0,
      notes: ['the web process of shop runs on a single host, so it is interrupted while it restarts'],
    });
  });

  it('says nothing about serving for a service without `web`', async () => {
    const spec = { run: [], health: { kind: 'process' } as const, ...drain, ...worker };
    const world = await runningShop(spec);
    const plan = await planOf(world, spec);
    expect([plan.notes, plan.rotation]).toEqual([[], undefined]);
    expect(textOf(plan)).toContain('1 host at a time.');
    expect((await world.control.show('shop')).nodes[0]).toMatchObject({ url: null, processes: [{ name: 'worker' }] });
  });
});

describe('only `web` serves', () => {
  it('a host without it is not drained, and does not stand in for one with it', async () => {
    const spec = { ...drain, web: on('h1', 'h2'), ...worker };
    const world = await runningShop(spec);
    await world.deploy('2', spec);
    expect(drained(world)).toEqual(['h1', 'h2']);
    const single = await runningShop({ ...spec, web: on('h1') });
    await single.deploy('2', { ...spec, web: on('h1') });
    expect(drained(single)).toEqual([]);
  });

  it('a host whose worker crashes is drained, and needs no last resort', async () => {
    const world = await runningShop({ ...drain, ...worker });
    for (const host of world.hosts.values()) host.broken.add('1 worker');
    await world.clock.pass(10_000);
    expect(world.calls).not.toContainEqual(expect.stringContaining('lastResort'));
    expect((await planOf(world, { ...drain, ...worker })).keepServing).toBe(2);
    await world.deploy('2', { ...drain, ...worker });
    expect(drained(world)).toEqual(['h1', 'h2', 'h3']);
  });

  it('the last resort is a host with `web`, although one without it is healthy', async () => {
    const world = await runningShop({ web: on('h2', 'h3'), ...worker });
    for (const host of world.hosts.values()) host.broken.add('1 web');
    await world.clock.pass(10_000);
    expect(world.calls.filter((call) => call.startsWith('lastResort'))).toEqual(['lastResort h2']);
  });

  it('after a failure on a host whose worker was down, the deployment ends once that one serves again', async () => {
    const world = await runningShop(worker);
    world.host('h1').broken.add('1 worker').add('2');
    const record = await world.deploy('2', worker);
    expect([record.outcome, currentTask(record, 'h1').phase]).toEqual(['rolled-back', 'rolled-back']);
    expect(world.host('h1').report('shop').web).toBe('healthy');
  });

  it('a percentage in `atOnce` counts the hosts with `web` for themselves', async () => {
    const world = fakeServices();
    world.host('h4');
    const spec = { atOncePercent: 50, web: on('h1', 'h2'), ...worker };
    await world.deploy('1', spec);
    const together = new Set<string>();
    await world.until(await world.control.start(world.upload('2', spec)), ({ tasks, outcome }) => {
      together.add(tasks.flatMap(({ nodeId, phase }) => (inFlightPhases.includes(phase) ? nodeId : [])).join());
      return outcome !== null;
    });
    expect(together).not.toContain('h1,h2');
    expect(together).toContain('h2,h3');
  });

  it('a former host keeps the service until a `web` is healthy on another one', async () => {
    const labelled = { names: [], roles: [], labels: [{ zone: 'a' }] };
    const world = fakeServices();
    for (const nodeId of ['h1', 'h2']) {
      world.memory.put(keys.member(nodeId), '{}');
      await world.control.label(nodeId, { zone: 'a' });
    }
    await world.deploy('1', { hosts: labelled, web: on('h1'), ...worker });
    await world.control.label('h1', { zone: null });
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 absent');
  });
});

describe('the restart of one process', () => {
  const spec = { ...drain, processes: { worker: processSpec(on('h2', 'h3')), beat: processSpec({ singleton: true }) } };

  it.each([
    ['worker', ['h2', 'h3'], []],
    ['beat', ['h1'], []],
    ['web', ['h1', 'h2', 'h3'], ['h1', 'h2', 'h3']],
  ])('%s reaches %j, and drains %j', async (process, reached, wasDrained) => {
    const world = await runningShop(spec);
    expect((await world.run(restart(process))).outcome).toBe('committed');
    expect([...world.hosts].flatMap(([id, { operation }]) => (operation ? [[id, operation.process]] : []))).toEqual(
      reached.map((nodeId) => [nodeId, process]),
    );
    expect(drained(world)).toEqual(wasDrained);
  });

  it('has a plan of its own, in which all hosts keep serving', async () => {
    const world = await runningShop(spec);
    const [one, other] = [await world.plan(restart('worker')), await world.plan(restart('beat'))];
    expect(textOf(one)).toMatch(/will restart its process worker on h2 and h3\..*3 hosts will keep serving/s);
    expect(one.planHash).not.toBe(other.planHash);
  });

  it('warns that another unhealthy process fails its check', async () => {
    const world = await runningShop(spec);
    world.host('h2').broken.add('1 worker');
    expect((await world.plan(restart('web'))).notes[0]).toContain('unhealthy: worker on h2');
    expect((await world.plan(restart('worker'))).notes).toEqual([]);
  });

  it('is refused for an unknown process, a schedule, and a process on no responding host', async () => {
    const world = await runningShop({ ...spec, schedule: { cleanup: { at: '@daily', run: ['x'], timeoutMs: 1_000 } } });
    const refusalsOf = async (process: string) => (await world.plan(restart(process))).refusals;
    expect(await refusalsOf('wroker')).toMatchObject([
      { code: 'unknown-process', next: 'its processes are web, worker, beat' },
    ]);
    expect(await refusalsOf('cleanup')).toMatchObject([{ next: expect.stringContaining('jobs run shop cleanup') }]);
    for (const nodeId of ['h2', 'h3']) world.host(nodeId).online = false;
    expect(await refusalsOf('worker')).toMatchObject([{ code: 'no-hosts', seen: 'no responding host runs worker' }]);
  });
});
