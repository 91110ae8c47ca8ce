import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { record as anUpdate, rebootRecord } from '../../../test/scenarios/sample-record.ts';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { readTargets } from '../../cluster/control/targets.ts';
import { createJournal } from '../../cluster/journal/journal.ts';
import { parseManifest } from '../../project/manifest/manifest.ts';
import { chooseFormat } from '../../project/pack/target-nodes.ts';
import { fieldTraits } from '../../release/field-traits.ts';
import { currentTask } from '../../rollout/record.ts';

const v2 = { v: 2 } as const;
const olderRelease = { protocol: { min: 1, max: 3 } };
const olderPackage = { host: { package: '0.4.0', helper: '0.4.0', guard: '0.4.0', contract: 2 } };
const olderTarget = { ...anUpdate().target, ...olderRelease, version: '0.4.0' };

const nodesOf = (world: World) => ['h1', 'h2', 'h3'].map((nodeId) => world.host(nodeId).node(nodeId));
const journalOf = ({ memory, clock, logger }: World) => createJournal(memory.store, clock, 'h1', logger);
const beginReturn = (world: World) =>
  journalOf(world).create({ ...anUpdate({ n2: 'pending' }), epoch: 1, protocol: 3, target: olderTarget }, 'return');
const refusedReturn = async (world: World) =>
  (await journalOf(world).refuseFormats(olderTarget, nodesOf(world))).map(({ seen }) => seen);
const targetsOf = (world: World) =>
  readTargets({ store: world.memory.store, membership: { getAllNodes: async () => nodesOf(world) } });

describe('a release of format 2', () => {
  it('is refused while any node or package is older, also offline or outside `hosts`', async () => {
    const world = fakeServices();
    world.host('h2').info = olderRelease;
    Object.assign(world.host('h3'), { online: false, info: { lastContract: 2 } });
    const hosts = { names: ['h1'], roles: [] };
    expect((await world.control.plan(world.upload('1', { ...v2, hosts }))).refusals).toMatchObject([
      { code: 'protocol', nodeId: 'h2', next: expect.stringContaining('claudecluster update') },
      { code: 'package', nodeId: 'h3', next: expect.stringContaining('install the current package on h3') },
    ]);
    expect((await targetsOf(world)).map(({ outdated }) => outdated)).toEqual([undefined, 'release', 'package']);
    expect(await world.deploy('1', { hosts })).toMatchObject({ outcome: 'committed' });
  });

  it('is refused as a rollback target only for the hosts that would get it', async () => {
    const hosts = { names: ['h1', 'h2'], roles: [] };
    const world = await runningShop({ ...v2, hosts });
    await world.deploy('2', { hosts });
    world.host('h2').info = olderRelease;
    world.host('h3').info = olderRelease;
    expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'protocol', nodeId: 'h2' }]);
    world.host('h2').info = {};
    expect(await world.run({ action: 'rollback' })).toMatchObject({ outcome: 'committed' });
  });

  it('reaches a new host only after its package was upgraded, and `services` says so meanwhile', async () => {
    const world = await runningShop(v2);
    world.host('h4').info = olderPackage;
    world.host('h5');
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 1 absent 1');
    expect((await world.control.list())[0]?.notes).toEqual([expect.stringMatching(/^the package on h4 is too old/)]);
    world.host('h4').info = {};
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 1 1 1');
    expect((await world.control.list())[0]?.notes).toBeUndefined();
  });

  it('is neither packed nor deployed during an update whose nodes may end up on an older release', async () => {
    const world = await runningShop();
    await beginReturn(world);
    expect((await targetsOf(world)).map(({ outdated }) => outdated)).toEqual(['release', 'release', 'release']);
    expect((await world.control.plan(world.upload('2', v2))).refusals).toMatchObject([{ code: 'update-running' }]);
    expect(await world.deploy('2')).toMatchObject({ outcome: 'committed' });
  });

  it('is refused if such an update begins while the deployment is planned', async () => {
    const world = await runningShop();
    intercept(world, 'h2', 'facts', () => beginReturn(world));
    await expect(world.deploy('2', v2)).rejects.toThrow('cannot read the settings');
  });

  it('needs no required variable from the hosts that `expand` sets', async () => {
    const record = await fakeServices().deploy('1', { ...v2, requires: ['A', 'B'], expand: { A: '$HOME/db' } });
    expect(record.deployment?.settings?.requires).toEqual(['B']);
  });
});

describe('a return to a release that reads only format 1', () => {
  it('is refused with the name of a service of format 2, until that runs format 1', async () => {
    const world = await runningShop(v2);
    await world.run({ action: 'stop' });
    expect(await refusedReturn(world)).toEqual([
      'the service shop runs 1 in format 2, which claudecluster 0.4.0 cannot read',
    ]);
    await expect(beginReturn(world)).rejects.toThrow('the service shop runs 1');
    await world.deploy('2');
    expect(await refusedReturn(world)).toEqual([]);
    await beginReturn(world);
  });

  it('is refused while a service has a minimum version, which that release would ignore', async () => {
    const world = fakeServices();
    await world.deploy('2.0.0', { ...v2, oneWay: { below: '2', at: 'first-start' } });
    await world.deploy('2.0.1');
    expect(await refusedReturn(world)).toEqual([
      'the service shop has the minimum version 2, which claudecluster 0.4.0 does not enforce',
    ]);
    await world.run({ action: 'remove' });
    expect(await refusedReturn(world)).toEqual([]);
  });

  it('is refused while format 2 is being deployed, and after an abort that left it on a host', async () => {
    const world = await runningShop();
    const record = await world.control.start({ ...world.upload('2', v2), options: { canary: true } });
    await expect(beginReturn(world)).rejects.toThrow('the service shop runs 2');
    await world.until(record, (now) => currentTask(now, 'h1').phase === 'committed');
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    await world.until(record);
    expect(world.runs()).toBe('2 1 1');
    expect(await refusedReturn(world)).toHaveLength(1);
  });
});

describe('a release with a field of protocol 5', () => {
  const plain = { ...v2, domain: ['shop.localhost'] };
  const withSmoke = { ...plain, smoke: ['/login'] };
  const release05 = { protocol: { min: 1, max: 4 } };
  const target = { ...anUpdate().target, ...release05, version: '0.5.0' };

  it('is refused by the name of the field while a node, a package or a supervisor is 0.5.0', async () => {
    const world = fakeServices();
    world.host('h1').info = { supervisorContract: 3 };
    world.host('h2').info = release05;
    world.host('h3').info = { host: { ...olderPackage.host, contract: 3 } };
    const { refusals } = await world.control.plan(world.upload('1', withSmoke));
    expect(refusals.map(({ seen, wanted }) => `${seen}: ${wanted}`)).toEqual(
      ['the service supervisor on h1', 'claudecluster on h2', 'the package on h3'].map(
        (part) => `${part} is too old for shop 1, which has \`smoke\`: 0.6.0 or newer`,
      ),
    );
    expect((await targetsOf(world)).map(({ outdated, outdatedFor5 }) => outdated ?? outdatedFor5)).toEqual([
      'supervisor',
      'release',
      'package',
    ]);
    expect((await world.control.plan(world.upload('2', plain))).refusals).toEqual([]);
  });

  it('prevents a return to 0.5.0 only while it is in use', async () => {
    const world = await runningShop({ ...plain, smoke: false });
    const begin = () =>
      journalOf(world).create({ ...anUpdate({ n2: 'pending' }), epoch: 1, protocol: 4, target }, 'return');
    expect(await journalOf(world).refuseFormats(target, nodesOf(world))).toMatchObject([
      { seen: 'the service shop runs 1 with `smoke`, which claudecluster 0.5.0 cannot read' },
    ]);
    await expect(begin()).rejects.toMatchObject({ code: 'refused' });
    await world.deploy('2', plain);
    await begin();
    expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'update-running' }]);
  });
});

describe.each([
  { protocol: 6, since: '0.7.0', older: '0.6.0', contract: 4 },
  { protocol: 7, since: '0.8.0', older: '0.7.0', contract: 5 },
  { protocol: 8, since: '0.9.0', older: '0.8.0', contract: 6 },
  { protocol: 9, since: '0.10.0', older: '0.9.0', contract: 7 },
] as const)(
  'a field of protocol $protocol that has only its row in the table',
  ({ protocol, since, older, contract }) => {
    const row = { since: { future: protocol }, inherited: 'always', changedBy: 'operator', withUnit: true };
    beforeAll(() => void Reflect.set(fieldTraits, 'future', row));
    afterAll(() => void Reflect.deleteProperty(fieldTraits, 'future'));

    const plain = { ...v2, domain: ['shop.localhost'], redirect: ['www.shop.localhost'] };
    const withField = (future = 'a command') => ({ ...plain, future });
    const lastRelease = { protocol: { min: 1, max: protocol - 1 } };
    const lastPackage = { host: { ...olderPackage.host, contract } };

    it.each([
      ['claudecluster', lastRelease],
      ['the package', lastPackage],
      ['the service supervisor', { supervisorContract: contract }],
    ])(`is refused by the client and the leader while %s is ${older}`, async (part, info) => {
      const world = fakeServices();
      world.host('h2').info = info;
      const targets = await targetsOf(world);
      const pack = async (fields: object) =>
        chooseFormat({ ...parseManifest('name: shop\nrun: a'), ...fields }, targets);
      await expect(pack(withField())).rejects.toMatchObject({
        message: 'not all nodes support `future`',
        detail: { seen: `${part} is older than ${since} on h2` },
      });
      expect((await world.control.plan(world.upload('1', withField()))).refusals).toMatchObject([
        { seen: `${part} on h2 is too old for shop 1, which has \`future\``, wanted: `${since} or newer` },
      ]);
      expect((await world.control.plan(world.upload('2', plain))).refusals).toEqual([]);

      // An older voter knows nothing about this protocol.
      for (const target of targets) delete target[`outdatedFor${protocol}`];
      await expect(pack(withField())).rejects.toThrow('`future`');
      expect(await pack(plain)).toEqual({ v: 2, notes: [] });
    });

    it(`does not reach a host that joins with ${older}`, async () => {
      const world = await runningShop(withField());
      world.host('h4').info = lastPackage;
      world.host('h5');
      await world.clock.pass(30_000);
      expect(world.runs()).toBe('1 1 1 absent 1');
      expect((await world.control.list())[0]?.notes?.join()).toMatch(/the package on h4 is too old.*`future`/);
    });

    it(`prevents a return to ${older}, unlike the fields of protocol 5`, async () => {
      const world = await runningShop(withField());
      const target = { ...anUpdate().target, ...lastRelease, version: older };
      const begin = () =>
        journalOf(world).create({ ...anUpdate({ n2: 'pending' }), epoch: 1, protocol: protocol - 1, target }, 'return');
      await expect(begin()).rejects.toThrow(`the service shop runs 1 with \`future\`, which claudecluster ${older}`);
      await world.deploy('2', plain);
      await begin();
      expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'update-running' }]);
    });

    it('does not prevent a reboot, which changes no release', async () => {
      const world = await runningShop(withField());
      expect(await journalOf(world).create(rebootRecord(), 'reboot')).toMatchObject({ kind: 'reboot' });
    });

    it('is packed and deployed during a reboot', async () => {
      const world = await runningShop(plain);
      await journalOf(world).create(rebootRecord(), 'reboot');
      const manifest = { ...parseManifest('name: shop\nrun: a'), ...withField() };
      expect(chooseFormat(manifest, await targetsOf(world))).toEqual({ v: 2, notes: [] });
      expect(await world.deploy('2', withField())).toMatchObject({ outcome: 'committed' });
    });

    it('is changed or removed only by an operator, and the leader does not store its value', async () => {
      const world = fakeServices();
      expect(JSON.stringify(await world.deploy('1', withField()))).not.toContain('a command');
      const refusalsOf = async (version: string, spec: typeof plain) =>
        (await world.control.plan({ ...world.upload(version, spec), isOperator: false })).refusals;
      const denied = [{ code: 'denied', seen: 'this release changes `future`, which only operators do' }];
      expect(await refusalsOf('2', withField())).toEqual([]);
      expect(await refusalsOf('3', withField('another'))).toMatchObject(denied);
      expect(await refusalsOf('4', plain)).toMatchObject(denied);
    });
  },
);
