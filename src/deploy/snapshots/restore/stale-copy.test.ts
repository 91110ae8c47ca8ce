/** The real leader restores from repositories that lack its newest snapshot. */
import { describe, expect, it } from 'vitest';
import { FakeRepository, type Saved } from '../../../../test/support/fake-repository.ts';
import { keys as storeKeys } from '../../../base/store-keys.ts';
import { readDefinition } from '../../model/definition.ts';
import { hourMs } from '../due.ts';
import { isRestoring } from './state.ts';

const shop = { service: 'shop', by: 'ann' };
const otherId = 'b'.repeat(64);
const short = (snapshot: Saved | undefined): string => snapshot?.id.slice(0, 8) ?? expect.unreachable();

/** The service runs on h2. `copy` is the repository after the first of two snapshots. */
async function setUp(hosts: Partial<Pick<FakeRepository, 'id'>> = {}) {
  const repository = Object.assign(new FakeRepository(), hosts);
  const { world } = repository.addCluster('own');
  const { control } = world;
  const hostKeys = ['h2', 'h3'].map((one) => world.host(one).commands('shop').hostKey({}) as { publicKey: string });
  const wrapped = Object.fromEntries(hostKeys.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
  const accessTo = (path: string) => ({ repository: path, keys: { name: 'keys', box: 'b'.repeat(64), keys: wrapped } });
  let count = 0;
  const newId = (): string => (++count).toString(16).padStart(16, 'f');
  const useRepository = (path: string) => control.snapshots({ ...shop, action: 'setup', access: accessTo(path) });
  const save = async (): Promise<void> => {
    const { tasks } = await control.snapshots({ ...shop, action: 'save', id: newId() });
    for (const task of tasks) await control.snapshots({ ...shop, action: 'task', ...task });
  };
  const from = (nodeId: string) => ({ ...shop, nodeId, access: accessTo('/mnt/elsewhere') });
  const plan = (nodeId = 'h2', snapshot?: string) =>
    control.snapshots({ ...from(nodeId), action: 'planRestore', ...(snapshot && { snapshot }) });
  const moveTo = async (nodeId: string): Promise<void> => {
    await world.run({ action: 'remove' });
    await control.snapshots({
      ...from(nodeId),
      action: 'restore',
      snapshot: short(repository.snapshots[0]),
      id: newId(),
    });
    while (isRestoring((await readDefinition(world.memory.store, 'shop')).definition)) await world.clock.pass(400);
  };
  /** Gives the repository that content, and expects a refusal that names its former newest snapshot. */
  const expectRefusal = async (content: Saved[], nodeId?: string): Promise<void> => {
    const seen = expect.stringContaining(`lacks snapshot ${short(repository.snapshots[0])}`);
    repository.snapshots = content;
    const next = expect.stringContaining(`add the ID ${short(content[0])}`);
    expect((await plan(nodeId)).refusals).toMatchObject([{ code: 'snapshots', seen, next }]);
  };
  await world.deploy('1', { hosts: { names: ['h2'], roles: [] }, data: ['db'], soakMs: 0 });
  await useRepository('/mnt/backup');
  await save();
  const copy = [...repository.snapshots];
  await save();
  return { repository, world, copy, useRepository, save, plan, moveTo, expectRefusal };
}

describe('a restore without an ID from an outdated copy of the repository is refused', () => {
  it('and names the snapshot of the removal, also after a new deployment', async () => {
    const { repository, world, copy, expectRefusal } = await setUp();
    await world.run({ action: 'remove' });
    const original = repository.snapshots;
    expect(original[0]?.final).toBe(true);
    await expectRefusal(copy, 'h3');
    repository.snapshots = original;
    await world.deploy('1', { hosts: { names: ['h3'], roles: [] }, data: ['db'], soakMs: 0 });
    await expectRefusal(copy, 'h3');
  });

  it('after `snapshots off`', async () => {
    const { world, copy, expectRefusal } = await setUp();
    await world.control.snapshots({ ...shop, action: 'off' });
    await expectRefusal(copy);
  });

  it('after the repository has moved to another path', async () => {
    const { repository, useRepository, save, expectRefusal } = await setUp();
    const leftBehind = [...repository.snapshots];
    await useRepository('/mnt/larger');
    await save();
    await expectRefusal(leftBehind);
  });

  it('when the service returns to a host that has the repository from before the first move', async () => {
    const { repository, world, moveTo, expectRefusal } = await setUp();
    await moveTo('h3');
    const leftBehind = [...repository.snapshots];
    await world.run({ action: 'remove' });
    await expectRefusal(leftBehind);
  });

  it('if `restic copy` has made it, with other ids', async () => {
    const { repository, copy, expectRefusal } = await setUp();
    repository.id = otherId;
    await expectRefusal(copy.map((one) => ({ ...one, id: 'c'.repeat(64) })));
  });

  it('if a leader and a host of 0.8.0 have saved', async () => {
    const { world, copy, expectRefusal } = await setUp({ id: undefined });
    await world.memory.store.txn([], [{ removeAll: storeKeys.lastSavesOf('shop') }]);
    await expectRefusal(copy);
  });

  it('if the copy has no snapshot at all', async () => {
    const { repository, plan } = await setUp();
    const [newest] = repository.snapshots.splice(0);
    await expect(plan()).rejects.toThrow(`lacks snapshot ${short(newest)}`);
  });
});

describe('a restore is not refused', () => {
  it('with an ID, and its plan names the missing snapshot', async () => {
    const { repository, copy, plan } = await setUp();
    const newest = short(repository.snapshots[0]);
    repository.snapshots = copy;
    const { refusals, notes } = await plan('h2', short(copy[0]));
    expect([refusals, notes.join()]).toEqual([[], expect.stringContaining(`lacks snapshot ${newest}`)]);
  });

  it('after the retention has deleted snapshots', async () => {
    const { repository, world, copy, plan } = await setUp();
    repository.nowMs += 40 * 24 * hourMs;
    await world.clock.pass(20_000);
    expect(repository.snapshots).not.toContain(copy[0]);
    expect((await plan()).refusals).toEqual([]);
  });

  it('from a complete copy with other ids', async () => {
    const { repository, plan } = await setUp();
    repository.id = otherId;
    repository.snapshots = repository.snapshots.map((one, at) => ({ ...one, id: String(at).repeat(64) }));
    expect((await plan()).refusals).toEqual([]);
  });

  it.each([
    ['at another path', '/mnt/new', otherId],
    ['at the same path', '/mnt/backup', otherId],
    ['on a host of 0.8.0', '/mnt/new', undefined],
  ])('from a former repository, after saves to a new one %s', async (_, path, id) => {
    const { repository, useRepository, save, plan } = await setUp(id ? {} : { id });
    const former = { id: repository.id, snapshots: repository.snapshots };
    Object.assign(repository, { id, snapshots: [] });
    await useRepository(path);
    await save();
    Object.assign(repository, former);
    expect((await plan()).refusals).toEqual([]);
  });
});
