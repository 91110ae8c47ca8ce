/**
 * No command, and no schedule, destroys or passes over the only copy of recent data, unless its plan has said so.
 * A random user works with the real leaders of two clusters that share a repository. STORIES sets the number of stories.
 */
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { type FakeDisk, FakeRepository } from '../../../test/support/fake-repository.ts';
import { ClusterError } from '../../errors.ts';
import { readDefinition, unlessRemoved } from '../model/definition.ts';
import { hourMs } from './due.ts';
import { isRestoring } from './restore/state.ts';

const shop = { service: 'shop', by: 'ann' };
const specOn = (nodeId: string) => ({ hosts: { names: [nodeId], roles: [] }, data: ['db'], soakMs: 0 });
const pick = <T>(all: T[], choice: number): T => all[choice % all.length] as T;

/** Each command takes a random number for its choices. */
class Story {
  readonly repository = new FakeRepository();
  readonly clusters = ['old', 'new'].map((id) => this.repository.addCluster(id));
  here = pick(this.clusters, 0);
  /** The writes that the current command may destroy. */
  announced: number[] = [];
  /** For each expired snapshot: whether it was old enough, and not from a removal. */
  readonly expiries: boolean[] = [];
  /** The ids of the snapshots that removals took. */
  readonly finals = new Set<string>();
  count = 0;

  constructor() {
    for (const { world, disks } of this.clusters) for (const nodeId of disks.keys()) world.upload('1', specOn(nodeId));
    this.repository.onExpiry = ({ id, at, data }) => {
      this.expiries.push(this.repository.nowMs - Date.parse(at) >= 48 * hourMs && !this.finals.has(id));
      this.announced.push(...data);
    };
  }

  definition = async () => (await readDefinition(this.here.world.memory.store, 'shop')).definition;
  host = async () => unlessRemoved(await this.definition())?.hosts.names[0];
  disk = (nodeId = 'h2') => this.here.disks.get(nodeId) as FakeDisk;
  newId = () => (++this.count).toString(16).padStart(16, 'f');
  status = () => this.here.world.control.snapshots({ ...shop, action: 'restoreStatus' });

  access() {
    const hosts = [...this.here.disks.keys()].map((one) => this.here.world.host(one).commands('shop').hostKey({}));
    const keys = Object.fromEntries(hosts.map((one) => [(one as { publicKey: string }).publicKey, 'k'.repeat(107)]));
    return { repository: 's3:https://s3.example.com/shop', keys: { name: 'keys', box: 'b'.repeat(64), keys } };
  }

  /** Replaced data counts only while a leader knows it. */
  async reachable(): Promise<Set<number>> {
    const copies = this.repository.snapshots.map(({ data }) => data);
    for (const { world, disks } of this.clusters) {
      const { definition } = await readDefinition(world.memory.store, 'shop');
      for (const { id, nodeId } of definition?.restore?.asides ?? [])
        copies.push(disks.get(nodeId)?.asides.get(id)?.data ?? []);
      copies.push(...[...disks.values()].map(({ live }) => live));
    }
    return new Set(copies.flat());
  }

  async finishRestore(nodeId: string, data: number[] = []) {
    for (let step = 0; step < 200 && isRestoring(await this.definition()); step++)
      await this.here.world.clock.pass(400);
    expect(this.disk(nodeId).live, (await this.status())?.why).toEqual(data);
  }

  async write() {
    const nodeId = await this.host();
    if (nodeId && this.here.world.host(nodeId).report('shop').state === 'healthy')
      this.disk(nodeId).live.push(++this.count);
  }

  /** After the application's own mistake, only snapshots have the writes. */
  async erase() {
    this.announced.push(...this.disk(await this.host()).live.splice(0));
  }

  async save() {
    const { control } = this.here.world;
    const { tasks } = await control.snapshots({ ...shop, action: 'save', id: this.newId() });
    for (const task of tasks) await control.snapshots({ ...shop, action: 'task', ...task });
  }

  /** The schedule saves, and applies the retention. */
  async wait(choice: number) {
    this.repository.nowMs += pick([1, 1, 30, 24 * 40], choice) * hourMs;
    // The scheduler rests after a jump of the clock, and a new host first needs its record.
    await this.here.world.clock.pass(20_000);
  }

  /** It may take the service to another host, or create it again. */
  async deploy(choice: number) {
    const { world } = this.here;
    await world.deploy('1', specOn(pick(['h2', 'h2', 'h3'], choice)));
    const keep = { daily: 1, weekly: 0, monthly: 0, days: 0 };
    await world.control.snapshots({ ...shop, action: 'setup', access: this.access(), at: '0 * * * *', keep });
  }

  async restore(choice: number) {
    const { control } = this.here.world;
    const { snapshots } = this.repository;
    const named = choice % 3 === 0 ? pick(snapshots, choice / 3)?.id : undefined;
    const nodeId = (await this.host()) ?? pick(['h2', 'h3'], choice);
    const request = { ...shop, access: this.access(), nodeId };
    const plan = await control.snapshots({ ...request, action: 'planRestore', ...(named && { snapshot: named }) });
    if (plan.refusals.length > 0) throw new ClusterError('refused', 'refused');
    expect(plan.snapshot.id, 'the snapshot of the plan').toBe(named ?? snapshots[0]?.id);
    const isSaved = (write: number): boolean => snapshots.some(({ data }) => data.includes(write));
    if (plan.isNew && this.keptOn.has(this.here))
      for (const kept of this.keptOn.get(this.here) ?? [])
        if (!this.disk(kept).live.every(isSaved)) expect(plan.notes.join()).toMatch(new RegExp(`still has.* ${kept}`));
    const { data } = snapshots.find(({ id }) => id === plan.snapshot.id) ?? {};
    await control.snapshots({ ...request, action: 'restore', snapshot: plan.snapshot.id, id: this.newId() });
    await this.finishRestore(nodeId, data);
  }

  /** The host on which each cluster last removed the service. */
  readonly keptOn = new Map<object, string[]>();

  async move(choice: number) {
    this.here = pick(this.clusters, this.clusters.indexOf(this.here) + 1);
    await this.restore(3 * choice + 1);
    if (choice % 4 < 2) await this.here.world.control.snapshots({ ...shop, action: 'resume' });
  }

  async undo(choice: number) {
    const { control } = this.here.world;
    const nodeId = await this.host();
    const named =
      choice % 3 > 0 && pick((await this.status())?.replacedData?.filter((one) => one.nodeId === nodeId) ?? [], choice);
    const planning = control.snapshots({ ...shop, action: 'planUndo', ...(named && { data: named.id }) });
    if (named) await expect(planning).resolves.toMatchObject({ data: named });
    const { data } = await planning;
    const wanted = [...(this.disk(data.nodeId).asides.get(data.path ?? '')?.data ?? [])];
    await control.snapshots({ ...shop, action: 'undo', id: this.newId(), data: data.id });
    await this.finishRestore(data.nodeId, wanted);
  }

  async discard(choice: number) {
    const chosen = (await this.status())?.replacedData?.slice(choice % 2) ?? [];
    for (const { nodeId, path } of chosen)
      this.announced.push(...(this.disk(nodeId).asides.get(path ?? '')?.data ?? []));
    await this.here.world.control.snapshots({ ...shop, action: 'discard', only: chosen.map(({ id }) => id) });
  }

  async remove(choice: number) {
    const { world } = this.here;
    const kind = pick(['plain', 'plain', 'full', 'skipSnapshot', 'keepData'], choice);
    const request = {
      action: 'remove',
      options: { skipSnapshot: kind === 'skipSnapshot', keepData: kind === 'keepData' },
    } as const;
    const [{ deletes = [] }, nodeId] = [await world.plan(request), await this.host()];
    if (kind === 'skipSnapshot' || (await this.definition())?.snapshots === undefined)
      for (const host of deletes) this.announced.push(...this.disk(host.nodeId).live);
    const before = new Set(this.repository.snapshots);
    this.repository.isFull = kind === 'full';
    const { outcome } = await world.run(request).finally(() => Object.assign(this.repository, { isFull: false }));
    expect(outcome).toBe('committed');
    if (nodeId) this.keptOn.set(this.here, [nodeId]);
    for (const one of this.repository.snapshots)
      if (!before.has(one) && one.reason === 'manual') this.finals.add(one.id);
    await world.clock.pass(2_000);
  }
}

const commands = [
  'erase',
  'save',
  'wait',
  'wait',
  'wait',
  'deploy',
  'restore',
  'restore',
  'restore',
  'undo',
  'undo',
  'discard',
  'remove',
  'move',
] as const;
const steps = fc.array(fc.tuple(fc.constantFrom(...commands), fc.nat(59)), { maxLength: 24, size: 'max' });

/** The random user also tries commands that make no sense at that point. */
function rethrowUnlessRefused(thrown: unknown): void {
  if (!(thrown instanceof ClusterError) || thrown.code === 'internal') throw thrown;
}

it('no sequence of commands loses the only copy of recent data without saying so', async () => {
  const done = new Set<string>();
  const holds = fc.property(steps, async (all) => {
    const story = new Story();
    await story.deploy(0);
    for (const [command, choice] of [['save', 0], ...all] as const) {
      await story.write();
      const before = await story.reachable();
      story.announced = [];
      await story[command](choice).then(() => done.add(command), rethrowUnlessRefused);
      const after = await story.reachable();
      const lost = [...before].filter((write) => !after.has(write) && !story.announced.includes(write));
      expect(lost, `the writes that "${command}" has destroyed`).toEqual([]);
    }
    // The snapshot of a removal could expire only after the service has returned for long.
    if (story.finals.size > 0)
      for (const command of ['deploy', 'wait', 'wait'] as const) await story[command](3).catch(rethrowUnlessRefused);
    expect(story.expiries).not.toContain(false);
    if (story.expiries.length > 0) done.add('retention');
  });
  await fc.assert(holds, { seed: 77, numRuns: Number(process.env.STORIES ?? 40), plugins: [fc.unbiased()] });
  expect(done).toEqual(new Set([...commands, 'retention']));
}, 600_000);
