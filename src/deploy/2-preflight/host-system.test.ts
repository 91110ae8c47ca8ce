import { describe, expect, it } from 'vitest';
import { fakeServices, runningShop } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { paintAll } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';

const built = { v: 2, built: { arch: 'x64' } } as const;
const arm = { platform: { arch: 'arm64' } };
const needing = (...packages: string[]) => ({ v: 2 as const, packages });

describe('a release that a host has built', () => {
  it('is refused for a host of another architecture, and an uploaded one is not', async () => {
    const world = fakeServices();
    world.host('h3').info = arm;
    expect((await world.plan(world.upload('1', built))).refusals).toMatchObject([
      { code: 'architecture', nodeId: 'h3', seen: 'shop 1 was built for x64, and h3 is arm64' },
    ]);
    expect((await world.plan(world.upload('1'))).refusals).toEqual([]);
  });

  it('is no rollback target for a host of another architecture that runs the service', async () => {
    const world = await runningShop(built);
    await world.deploy('2');
    world.host('h4').info = arm;
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2 2 2 2');
    expect((await world.plan({ action: 'rollback' })).refusals).toMatchObject([{ code: 'architecture', nodeId: 'h4' }]);
    expect((await world.plan({ action: 'restart' })).refusals).toEqual([]);
  });

  it('never reaches a host of another architecture that joins, which blocks no rollback', async () => {
    const world = await runningShop(built);
    await world.deploy('2', built);
    world.host('h4').info = arm;
    world.host('h5');
    await world.clock.pass(60_000);
    expect(world.runs()).toBe('2 2 2 absent 2');
    const note = (version: string) => [expect.stringContaining(`h4 cannot run ${version}, which was built for x64`)];
    expect((await world.control.show('shop')).notes).toEqual(note('2'));
    expect((await world.plan({ action: 'rollback' })).notes).toEqual(note('1'));
    await world.run({ action: 'rollback' });
    expect(world.runs()).toBe('1 1 1 absent 1');
    expect(world.calls).not.toContain('stage h4');
  });

  it('reaches a host that gets a label only when its architecture is known and equal', async () => {
    const world = fakeServices();
    for (const nodeId of ['h1', 'h2', 'h3']) world.memory.put(keys.member(nodeId), '{}');
    await world.control.label('h1', { tier: 'web' });
    await world.deploy('1', { ...built, hosts: { names: [], roles: [], labels: [{ tier: 'web' }] } });
    world.host('h2').info = arm;
    Object.assign(world.host('h3').info, { platform: undefined });
    for (const nodeId of ['h2', 'h3']) await world.control.label(nodeId, { tier: 'web' });
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 absent absent');
    world.host('h3').info = {};
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 absent 1');
  });
});

describe('`packages`', () => {
  it('refuses a deployment that adds a package which a host lacks', async () => {
    const world = await runningShop(needing('curl'));
    world.host('h2').uninstalled = new Set(['libvips42', 'ffmpeg']);
    const { refusals, notes } = await world.plan(world.upload('2', needing('curl', 'libvips42')));
    expect(refusals).toMatchObject([{ code: 'missing-packages', nodeId: 'h2', seen: 'not installed: libvips42' }]);
    expect(refusals[0]?.next).toContain('`claudecluster setup`');
    expect(notes).toEqual([]);
  });

  it('only warns in a fix, a rollback and a restart', async () => {
    const world = await runningShop(needing('curl', 'libvips42'));
    await world.deploy('2', needing('curl'));
    world.host('h2').uninstalled = new Set(['curl', 'libvips42']);
    const warning = (names: string) => ({
      refusals: [],
      notes: [`packages are missing on h2; \`claudecluster setup\` installs ${names}`],
    });
    expect(await world.plan(world.upload('3', needing('curl')))).toMatchObject(warning('curl'));
    expect(await world.plan({ action: 'restart' })).toMatchObject(warning('curl'));
    expect(await world.plan({ action: 'rollback' })).toMatchObject(warning('curl, libvips42'));
  });

  it('keeps a new host waiting until they are installed, and the view says so', async () => {
    const world = await runningShop(needing('libvips42'));
    world.host('h4').uninstalled.add('libvips42');
    await world.clock.pass(120_000);
    expect(world.runs()).toBe('1 1 1 absent');
    expect(await world.control.list()).toMatchObject([
      {
        packages: ['libvips42'],
        notes: ['shop starts on h4 only with its packages; `claudecluster setup` installs libvips42'],
      },
    ]);
    world.host('h4').uninstalled.clear();
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('1 1 1 1');
    expect((await world.control.show('shop')).notes).toBeUndefined();
  });

  it('does not keep a host that was offline from catching up', async () => {
    const world = await runningShop();
    Object.assign(world.host('h3'), { online: false }).uninstalled.add('libvips42');
    await world.deploy('2', needing('libvips42'));
    world.host('h3').online = true;
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2 2 2');
  });
});

describe('an image', () => {
  const image = { v: 2, image: {} } as const;

  it('is refused where an old pasta would damage its connections, but a stored one starts and rolls back', async () => {
    const world = await runningShop(image);
    await world.deploy('2', image);
    Object.assign(world.host('h2').facts, { hasOldPasta: true });
    expect((await world.plan(world.upload('3', image))).refusals).toMatchObject([
      { code: 'image', nodeId: 'h2', next: expect.stringMatching(/policy routing.*Debian 13.*`port: false`/) },
    ]);
    const allowed = { refusals: [], notes: expect.arrayContaining([expect.stringContaining('an old pasta on h2')]) };
    expect(await world.plan({ action: 'rollback' })).toMatchObject(allowed);
    await world.run({ action: 'stop' });
    expect(await world.plan({ action: 'start' })).toMatchObject(allowed);
  });

  it('has its digest and its user in the plan, and is refused for another architecture', async () => {
    const world = fakeServices();
    const text = paintAll(deployPlanLines(await world.plan(world.upload('1', image))), false);
    expect(text).toMatch(/image: registry.test\/shop:1@sha256:d1 \(x64\)\n.* app \(1000\) instead of root/);
    world.host('h3').info = arm;
    expect((await world.plan(world.upload('1', image))).refusals).toMatchObject([
      { code: 'architecture', nodeId: 'h3' },
    ]);
  });

  it('is not started on a host whose probe fails, but can be stopped or replaced by a directory', async () => {
    const world = await runningShop(image);
    await world.deploy('2', image);
    world.host('h2').runsImages = false;
    for (const request of [world.upload('3', image), { action: 'rollback' }, { action: 'restart' }] as const)
      expect((await world.plan(request)).refusals).toMatchObject([{ code: 'image', next: 'on h2, allow them' }]);
    for (const request of [world.upload('3'), { action: 'stop' }, { action: 'remove' }] as const)
      expect((await world.plan(request)).refusals).toEqual([]);
  });

  it('reaches a host that joins once its probe passes', async () => {
    const world = await runningShop(image);
    world.host('h4').runsImages = false;
    await world.clock.pass(60_000);
    expect(world.runs()).toBe('1 1 1 absent');
    expect((await world.control.show('shop')).notes?.join()).toContain('`claudecluster start shop` names the obstacle');
    expect((await world.plan({ action: 'start' })).refusals).toMatchObject([{ code: 'image', nodeId: 'h4' }]);
    world.host('h4').runsImages = true;
    await world.clock.pass(60_000);
    expect(world.runs()).toBe('1 1 1 1');
  });
});
