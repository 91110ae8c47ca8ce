/** A model of the hosts' snapshot tasks, for the leader's real code. It checks that one precedes each job and deletion. */
import type { SealedSecret } from '../../src/ports/services.ts';
import type { SnapshotTask, TaskStatus } from '../../src/ports/snapshots.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { sealSecret } from '../../src/services/secrets/seal.ts';
import type { Instance, Snapshots, World } from './types.ts';
import { atLeader } from './user.ts';

interface Task {
  task: SnapshotTask;
  bootId: string;
  endsMs: number;
  fails: boolean;
  /** The deployment that ran when it began, and the release that its host had committed. */
  during: string;
}

export class SimSnapshots implements Snapshots {
  private readonly world: World;
  /** By instance and id. */
  private readonly tasks = new Map<string, Task>();
  /** The instances and deployments with a complete snapshot, and the services whose user saw the setup succeed. */
  private readonly saved = new Set<string>();
  private readonly services = new Set<string>();
  /** The instances that have had a release since the setup, and no snapshot after their last stop. */
  private readonly unsaved = new Set<string>();

  constructor(world: World) {
    this.world = world;
  }

  setUp(service: string): Promise<void> {
    return atLeader(this.world, `snapshots setup ${service}`, async ({ deployments: { control } }) => {
      const publicKeys = (await control.recipients(service)).map(({ publicKey }) => publicKey);
      const access = { repository: 's3:bucket', keys: sealSecret(service, 'keys', '{}', publicKeys.slice(0, 2)) };
      await control.snapshots({ action: 'setup', service, by: 'user', access, rounds: { everyMs: 0 } });
      this.services.add(service);
    });
  }

  /** In any story, a host that has not answered the plan's question is told to make a local copy. */
  serves({ name }: Instance, command: string, request: object): boolean {
    if (!/snapshot/i.test(command)) return false;
    const { id, task } = request as { id?: string; task?: SnapshotTask };
    const isLocal = task?.does === 'save-local' || this.tasks.has(`${name} ${id}`);
    return this.world.features.snapshots || isLocal;
  }

  serve({ name, host, service, checker }: Instance, command: string, request: object): unknown {
    const { random, sched } = this.world;
    const { id, task, keys } = request as { id: string; task: SnapshotTask; keys: SealedSecret };
    if (command === 'shareSnapshotKeys') return { key: Object.values(keys.keys)[0] };
    const known = this.tasks.get(`${name} ${id}`);
    if (command === 'startSnapshotTask' && known === undefined) {
      const saves = task.does === 'save' || (task.does === 'save-local' && this.world.features.localCopies);
      const endsMs = sched.now() + (saves ? random.pick([100, 900, 4_000]) : 0);
      const during = `${this.world.definition(service)?.running?.id} ${checker.committed}`;
      const fails = saves && !this.world.hasNoFaults && random.chance('final' in task ? 0.2 : 0.06);
      if (fails) this.world.impact.hit(host, 'snapshot fails');
      this.tasks.set(`${name} ${id}`, { task, bootId: host.bootId, endsMs, fails, during });
    }
    if (command !== 'snapshotTask') return null;
    if (known === undefined) return { state: 'none' };
    const status = this.statusOf(known, host);
    if (status.state !== 'succeeded') return status;
    this.saved.add(`${name} ${known.during}`);
    if ('final' in known.task && known.during.endsWith(emptyRelease)) this.unsaved.delete(name);
    return status;
  }

  migrates({ name, service, checker }: Instance, updateId: string): void {
    const { world } = this;
    const hasSnapshots = this.services.has(service) && world.definition(service)?.snapshots !== undefined;
    if (!(hasSnapshots || world.features.localCopies) || checker.committed === emptyRelease) return;
    world.count(hasSnapshots ? 'migration after a snapshot' : 'migration after a local copy');
    if (!this.saved.has(`${name} ${updateId} ${checker.committed}`))
      world.violate('job order', `${name} migrates without a snapshot`);
  }

  receives({ name, service, checker }: Instance, command: string, request: object): void {
    const { world } = this;
    const definition = world.definition(service);
    // A new service of the same name has no snapshots, and its removal deletes everything.
    if (definition?.removedAt === null && !definition.snapshots) {
      for (const one of world.instancesOf(service)) this.unsaved.delete(one.name);
      this.services.delete(service);
    }
    if (!this.services.has(service)) return;
    for (const one of world.instancesOf(service))
      if (one.checker.committed !== emptyRelease) this.unsaved.add(one.name);
    if (command !== 'remove' || checker.committed !== emptyRelease) return;
    const keeps = 'keepData' in request && request.keepData;
    world.count(keeps ? 'removal keeps unsaved data' : 'removal after a snapshot');
    if (!keeps && this.unsaved.has(name)) world.violate('last copy', `${name} deletes data that it has not saved`);
  }

  private statusOf({ task, bootId, endsMs, fails }: Task, host: Instance['host']): TaskStatus {
    if (bootId !== host.bootId) return { state: 'unknown', why: 'the host has rebooted', next: '' };
    if (this.world.sched.now() < endsMs) return { state: 'running' };
    if (fails) return { state: 'failed', why: 'the bucket is unreachable', next: '' };
    if (task.does === 'list') return { state: 'succeeded', result: { snapshots: [] } };
    if (task.does === 'save-local' && !this.world.features.localCopies)
      return { state: 'succeeded', result: { snapshot: null, notes: [] } };
    if (task.does !== 'save' && task.does !== 'save-local') return { state: 'succeeded', result: { created: true } };
    const { cluster, nodeId } = task;
    const reason = task.does === 'save' ? task.reason : 'migration';
    const snapshot = { id: 'a'.repeat(64), at: '2026-01-01T00:00:00Z', cluster, nodeId, reason, version: '', bytes: 1 };
    return { state: 'succeeded', result: { snapshot, notes: [] } };
  }
}
