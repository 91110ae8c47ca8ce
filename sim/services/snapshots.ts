/** A model of the hosts' snapshot tasks, for the leader's real code. It checks that one precedes each migration. */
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
  /** The deployment that ran when it began. */
  during: string | undefined;
}

export class SimSnapshots implements Snapshots {
  private readonly world: World;
  /** By instance and id. */
  private readonly tasks = new Map<string, Task>();
  /** The instances and deployments with a complete snapshot, and the services whose user saw the setup succeed. */
  private readonly saved = new Set<string>();
  private readonly services = new Set<string>();

  constructor(world: World) {
    this.world = world;
  }

  setUp(service: string): Promise<void> {
    return atLeader(this.world, `snapshots setup ${service}`, async ({ deployments: { control } }) => {
      const publicKeys = (await control.recipients(service)).map(({ publicKey }) => publicKey);
      const access = { repository: 's3:bucket', keys: sealSecret(service, 'keys', '{}', publicKeys.slice(0, 2)) };
      await control.snapshots({ action: 'setup', service, by: 'user', access });
      this.services.add(service);
    });
  }

  serve({ name, host, service }: Instance, command: string, request: object): unknown {
    const { random, sched } = this.world;
    const { id, task, keys } = request as { id: string; task: SnapshotTask; keys: SealedSecret };
    if (command === 'shareSnapshotKeys') return { key: Object.values(keys.keys)[0] };
    const known = this.tasks.get(`${name} ${id}`);
    if (command === 'startSnapshotTask' && known === undefined) {
      const saves = task.does === 'save';
      const endsMs = sched.now() + (saves ? random.pick([100, 900, 4_000]) : 0);
      const during = this.world.definition(service)?.running?.id;
      this.tasks.set(`${name} ${id}`, {
        task,
        bootId: host.bootId,
        endsMs,
        fails: saves && !this.world.hasNoFaults && random.chance(0.06),
        during,
      });
    }
    if (command !== 'snapshotTask') return null;
    if (known === undefined) return { state: 'none' };
    const status = this.statusOf(known, host);
    if (status.state === 'succeeded') this.saved.add(`${name} ${known.during}`);
    return status;
  }

  migrates({ name, service, checker }: Instance, updateId: string): void {
    const { world } = this;
    if (!this.services.has(service) || !world.definition(service)?.snapshots || checker.committed === emptyRelease)
      return;
    world.count('migration after a snapshot');
    if (!this.saved.has(`${name} ${updateId}`)) world.violate('job order', `${name} migrates without a snapshot`);
  }

  private statusOf({ task, bootId, endsMs, fails }: Task, host: Instance['host']): TaskStatus {
    if (bootId !== host.bootId) return { state: 'unknown', why: 'the host has rebooted', next: '' };
    if (this.world.sched.now() < endsMs) return { state: 'running' };
    if (fails) return { state: 'failed', why: 'the bucket is unreachable', next: '' };
    if (task.does !== 'save') return { state: 'succeeded', result: { created: true } };
    const { cluster, nodeId, reason } = task;
    const snapshot = { id: 'a'.repeat(64), at: '2026-01-01T00:00:00Z', cluster, nodeId, reason, version: '', bytes: 1 };
    return { state: 'succeeded', result: { snapshot, notes: [] } };
  }
}
