import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { record as anUpdate, rebootRecord } from '../../../test/scenarios/sample-record.ts';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { readTargets } from '../../cluster/control/targets.ts';
import { createJournal } from '../../cluster/journal/journal.ts';
import { parseManifest } from '../../project/manifest/manifest.ts';
import { refuseNewFields, type TargetNode } from '../../project/pack/target-nodes.ts';
import { fieldTraits } from '../../release/field-traits.ts';
import { currentTask } from '../../rollout/record.ts';

const plain = { v: 2 as const, domain: ['shop.localhost'] };
const withField = { ...plain, isPublic: true as const };
const lastRelease = { protocol: { min: 1, max: 8 } };
const lastPackage = { host: { package: '0.9.0', helper: '0.9.0', guard: '0.9.0', contract: 7 } };
const lastTarget = { ...anUpdate().target, ...lastRelease, version: '0.9.0' };

const nodesOf = (world: World) => ['h1', 'h2', 'h3'].map((nodeId) => world.host(nodeId).node(nodeId));
const journalOf = ({ memory, clock, logger }: World) => createJournal(memory.store, clock, 'h1', logger);
const beginReturn = (world: World) =>
  journalOf(world).create({ ...anUpdate({ n2: 'pending' }), epoch: 1, protocol: 8, target: lastTarget }, 'return');
const refusedReturn = async (world: World) =>
  (await journalOf(world).refuseFormats(lastTarget, nodesOf(world))).map(({ seen }) => seen);
const targetsOf = (world: World) =>
  readTargets({ store: world.memory.store, membership: { getAllNodes: async () => nodesOf(world) } });

const lacksOf = async (world: World) => (await targetsOf(world)).map(({ outdatedFor9 }) => outdatedFor9);
const pack = async (fields: object, targets: TargetNode[]) =>
  refuseNewFields({ ...parseManifest('name: shop\nrun: a'), ...fields }, targets);

describe('a release with a field that 0.9.0 cannot read', () => {
  it.each([
    ['claudecluster', lastRelease],
    ['the package', lastPackage],
    ['the service supervisor', { supervisorContract: 7 }],
  ])('is refused by the client and the leader while %s is 0.9.0', async (part, info) => {
    const world = fakeServices();
    world.host('h2').info = info;
    const targets = await targetsOf(world);
    await expect(pack(withField, targets)).rejects.toMatchObject({
      message: 'not all nodes support `access: public`',
      detail: { seen: `${part} is older than 0.10.0 on h2` },
    });
    expect((await world.control.plan(world.upload('1', withField))).refusals).toMatchObject([
      { seen: `${part} on h2 is too old for shop 1, which has \`access: public\``, wanted: '0.10.0 or newer' },
    ]);
    await pack(plain, targets);
    expect((await world.control.plan(world.upload('2', plain))).refusals).toEqual([]);
  });

  it('is not packed if a voter of 0.9.0 has described the nodes', async () => {
    await expect(pack(withField, [{ nodeId: 'h1', role: 'voter' }])).rejects.toMatchObject({
      detail: { seen: expect.stringContaining('a voter is older than 0.10.0') },
    });
  });

  it('is refused for an older node that is offline or outside `hosts`', async () => {
    const world = fakeServices();
    world.host('h2').info = lastRelease;
    Object.assign(world.host('h3'), { online: false, info: { lastContract: 7 } });
    const hosts = { names: ['h1'], roles: [] };
    expect((await world.control.plan(world.upload('1', { ...withField, hosts }))).refusals).toMatchObject([
      { code: 'protocol', nodeId: 'h2', next: 'run `claudecluster setup`' },
      { code: 'package', nodeId: 'h3', next: expect.stringContaining('install the current package on h3') },
    ]);
    expect(await lacksOf(world)).toEqual([null, 'release', 'package']);
  });

  it('is refused as a rollback target only for the hosts that would get it', async () => {
    const hosts = { names: ['h1', 'h2'], roles: [] };
    const world = await runningShop({ ...withField, hosts });
    await world.deploy('2', { ...plain, hosts });
    world.host('h2').info = lastRelease;
    world.host('h3').info = lastRelease;
    expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'protocol', nodeId: 'h2' }]);
    world.host('h2').info = {};
    expect(await world.run({ action: 'rollback' })).toMatchObject({ outcome: 'committed' });
  });

  it('reaches a new host only after its package was upgraded, and `services` says so meanwhile', async () => {
    const world = await runningShop(withField);
    const notes = async () => (await world.control.list())[0]?.notes?.join() ?? '';
    world.host('h4').info = lastPackage;
    world.host('h5');
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 1 absent 1');
    expect(await notes()).toMatch(/the package on h4 is too old.*`access: public`/);
    world.host('h4').info = {};
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 1 1 1');
    expect(await notes()).not.toContain('too old');
  });

  it('is neither packed nor deployed during an update whose nodes may end up on 0.9.0', async () => {
    const world = await runningShop(plain);
    await beginReturn(world);
    expect(await lacksOf(world)).toEqual(['release', 'release', 'release']);
    expect((await world.plan(world.upload('2', withField))).refusals).toMatchObject([{ code: 'update-running' }]);
    expect(await world.deploy('2', plain)).toMatchObject({ outcome: 'committed' });
  });

  it('is refused if such an update begins while the deployment is planned', async () => {
    const world = await runningShop(plain);
    intercept(world, 'h2', 'facts', () => beginReturn(world));
    await expect(world.deploy('2', withField)).rejects.toThrow('cannot read the settings');
  });

  it('prevents no reboot, and is packed and deployed during one', async () => {
    const world = await runningShop(withField);
    expect(await journalOf(world).create(rebootRecord(), 'reboot')).toMatchObject({ kind: 'reboot' });
    await pack(withField, await targetsOf(world));
    expect(await world.deploy('2', withField)).toMatchObject({ outcome: 'committed' });
  });
});

describe('a return to 0.9.0', () => {
  it('is refused with the name of a service that has a new field, until that runs without it', async () => {
    const world = await runningShop(withField);
    await world.run({ action: 'stop' });
    expect(await refusedReturn(world)).toEqual([
      'the service shop runs 1 with `access: public`, which claudecluster 0.9.0 cannot read',
    ]);
    await expect(beginReturn(world)).rejects.toThrow('the service shop runs 1');
    await world.deploy('2', plain);
    await beginReturn(world);
    expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'update-running' }]);
  });

  it('is refused while a new field is being deployed, and after an abort that left it on a host', async () => {
    const world = await runningShop(plain);
    const record = await world.control.start({ ...world.upload('2', withField), options: { canary: true } });
    await expect(beginReturn(world)).rejects.toThrow('the service shop runs 2');
    await world.until(record, (now) => currentTask(now, 'h1').phase === 'committed');
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    await world.until(record);
    expect(world.runs()).toBe('2 1 1');
    expect(await refusedReturn(world)).toHaveLength(1);
  });

  it('is refused after a rollback to a release without `publicPorts`, because the service keeps them', async () => {
    const world = await runningShop(plain);
    await world.deploy('2', { ...plain, publicPorts: [2222] });
    await world.run({ action: 'rollback' });
    expect(await refusedReturn(world)).toEqual([
      'the service shop applies `publicPorts`, which claudecluster 0.9.0 cannot do',
    ]);
  });
});

it('a client of 0.9.0 learns that every node reads all of its fields', async () => {
  const current = { outdatedFor5: null, outdatedFor6: null, outdatedFor7: null, outdatedFor8: null };
  expect(await targetsOf(fakeServices())).toMatchObject([current, current, current]);
});

it('a release needs no required variable from the hosts that `expand` sets', async () => {
  const record = await fakeServices().deploy('1', { v: 2, requires: ['A', 'B'], expand: { A: '$HOME/db' } });
  expect(record.deployment?.settings?.requires).toEqual(['B']);
});

describe("an operator's field that has only its row in the table", () => {
  const row = { keys: ['future'], inherited: 'always', changedBy: 'operator', withUnit: true };
  beforeAll(() => void Reflect.set(fieldTraits, 'future', row));
  afterAll(() => void Reflect.deleteProperty(fieldTraits, 'future'));
  const withFuture = (future = 'a command') => ({ ...plain, future });

  it('is changed or removed only by an operator, and the leader does not store its value', async () => {
    const world = fakeServices();
    expect(JSON.stringify(await world.deploy('1', withFuture()))).not.toContain('a command');
    const refusalsOf = async (version: string, spec: typeof plain) =>
      (await world.control.plan({ ...world.upload(version, spec), isOperator: false })).refusals;
    const denied = [{ code: 'denied', seen: 'this release changes `future`, which only operators do' }];
    expect(await refusalsOf('2', withFuture())).toEqual([]);
    expect(await refusalsOf('3', withFuture('another'))).toMatchObject(denied);
    expect(await refusalsOf('4', plain)).toMatchObject(denied);
  });
});
