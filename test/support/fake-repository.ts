/** Gives the hosts of fake clusters data, and one repository. Data is a list of numbered writes. */
import { createHash } from 'node:crypto';
import { keys } from '../../src/base/store-keys.ts';
import type { SnapshotContents, SnapshotInfo, SnapshotTask, TaskStatus } from '../../src/ports/snapshots.ts';
import type { ServiceRelease } from '../../src/services/messages.ts';
import { keptOf } from '../../src/services/snapshots/retention.ts';
import { fakeServices, intercept, type World } from './fake-services.ts';

export interface Saved extends SnapshotInfo {
  data: number[];
  contents: SnapshotContents;
}

export class FakeDisk {
  live: number[] = [];
  /** `restored` is the list that counts as the restored one, as a host knows it by its inode. */
  readonly asides = new Map<string, { data: number[]; restored: number[] }>();

  swap({ aside: id, to, asItIs }: SnapshotTask & { does: 'swap' }): { path: string | null } {
    const aside = this.asides.get(id);
    if (aside === undefined) throw new Error(`there is no directory ${id}`);
    if (asItIs || aside.restored !== aside.data) aside.restored = this.live;
    if ((this.live === aside.restored) !== (to === 'restored')) [this.live, aside.data] = [aside.data, this.live];
    return { path: aside.data.length > 0 ? id : null };
  }
}

export class FakeRepository {
  /** Newest first. */
  snapshots: Saved[] = [];
  /** The wall clock of all its clusters. */
  nowMs = Date.UTC(2026, 0, 1);
  isFull = false;
  /** undefined for hosts with the package of 0.8.0. */
  id: string | undefined = 'a'.repeat(64);
  onExpiry = (_: Saved): void => {};

  /** Returns a cluster whose hosts h2 and h3 have a disk for the service "shop". */
  addCluster(clusterId: string): { world: World; disks: Map<string, FakeDisk> } {
    const world = fakeServices();
    world.memory.put(keys.cluster, JSON.stringify({ v: 1, clusterId }));
    world.clock.wallIso = () => new Date(++this.nowMs).toISOString();
    const disks = new Map(['h2', 'h3'].map((nodeId) => [nodeId, new FakeDisk()]));
    for (const [nodeId, disk] of disks) {
      const host = world.host(nodeId);
      host.answer = (task, id) =>
        task.does === 'save' && this.isFull
          ? { state: 'failed', why: 'the bucket is full', next: '' }
          : ({ state: 'succeeded', result: this.perform(host, disk, task, id) } as TaskStatus);
      intercept(world, nodeId, 'facts', () => Object.assign(host.facts, { data: disk.live.length > 0 ? ['/db'] : [] }));
      intercept(world, nodeId, 'remove', (request) => {
        if (!(request as { keepData?: boolean }).keepData) disk.live.length = 0;
      });
    }
    return { world, disks };
  }

  private perform(host: ReturnType<World['host']>, disk: FakeDisk, task: SnapshotTask, id: string): object {
    const named = this.snapshots.find((one) => 'snapshot' in task && one.id === task.snapshot) as Saved;
    switch (task.does) {
      case 'open':
        return { created: false };
      case 'list':
        return {
          snapshots: this.snapshots,
          ...(task.identify && this.id && { identity: { id: this.id } }),
        };
      case 'save-local':
      case 'fetch-local':
      case 'rehearse':
      case 'survey':
      case 'send':
      case 'receive':
      case 'set-aside':
      case 'discard-database':
        throw new Error(`the task '${task.does}' needs no repository`);
      case 'test':
        return { snapshot: this.snapshots[0], started: true, why: '' };
      case 'describe':
        return { contents: named.contents, neededBytes: 1, spareBytes: 1 };
      case 'compare-secrets':
        return { contents: this.snapshots.find(({ id }) => id === task.later)?.contents, secrets: [], variables: [] };
      case 'fetch': {
        const data = [...named.data];
        disk.asides.set(id, { data, restored: data });
        if (named.contents.release) host.instance('shop').staged.add(named.contents.release.version.buildHash);
        return { secrets: [], certificates: [], notes: [] };
      }
      case 'swap':
        return disk.swap(task);
      case 'run-at':
      case 'start-rounds':
      case 'end-rounds':
        return {};
      case 'discard':
        disk.asides.delete(task.aside);
        return {};
      case 'save': {
        const release = task.final?.release ?? host.instance('shop').installed;
        return this.save(
          task,
          [...disk.live],
          host.commands('shop').inspect({ release }) as ServiceRelease | undefined,
        );
      }
    }
  }

  private save(task: SnapshotTask & { does: 'save' }, data: number[], release: ServiceRelease | null = null): object {
    const { cluster, nodeId, reason, settings, platform, prune, final } = task;
    const at = new Date(++this.nowMs).toISOString();
    const id = createHash('sha256').update(at).digest('hex');
    const snapshot: SnapshotInfo = {
      id,
      at,
      cluster,
      nodeId,
      reason,
      version: '1',
      bytes: 1,
      ...(final && { final: true }),
    };
    const rest = { secrets: [], variables: [], dumps: { sqlite: [] } };
    this.snapshots.unshift({
      ...snapshot,
      data,
      contents: { v: 1, service: 'shop', release, platform, settings, ...rest },
    });
    const judged = this.snapshots.filter(
      (one) => prune === 'all' || (prune === 'own' && one.cluster === cluster && one.nodeId === nodeId),
    );
    const kept = keptOf(judged, settings.keep, this.nowMs);
    const expired = judged.filter((one) => !kept.has(one));
    this.snapshots = this.snapshots.filter((one) => !expired.includes(one));
    for (const one of expired) this.onExpiry(one);
    return { snapshot, notes: [], ...(this.id && { repositoryId: this.id }) };
  }
}
