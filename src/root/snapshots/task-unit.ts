/**
 * Runs each task of a snapshot in claudecluster-snapshot@NAME:ID.service, so the service's queue never waits for one.
 * - ../programs/service-snapshot.ts: the unit's program, which runs the conductor (../../guard/snapshots/)
 * - run-step.ts, sandboxes.ts: the units of its steps
 * - service-units.ts: the service's own units, for a move
 * - store.ts: the directory with replaced data and local copies
 * - repository-directory.ts: the directories that may be a repository
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SnapshotRunner } from '../../guard/service/ports.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import type { SystemdGuard } from '../service/unit.ts';

/** The rounds of a service are like a task with this id. Their unit holds up neither a reboot nor an update of a database. */
export const roundsId = 'rounds';

export const taskUnit = ({ name }: ServicePaths, id: string): string =>
  id === roundsId ? `claudecluster-rounds@${name}.service` : `claudecluster-snapshot@${name}:${id}.service`;
/** It is in memory, and only root can reach it. The script `service-task` deletes it, however the task ends. */
export const taskDirectory = ({ secrets }: ServicePaths, id: string): string => join(secrets, `task-${id}`);

export function withSnapshots(guard: SystemdGuard): SystemdGuard {
  const { paths, systemctl } = guard;
  const snapshots: SnapshotRunner = {
    async start({ id, task }) {
      mkdirSync(taskDirectory(paths, id), { recursive: true, mode: 0o700 });
      writeFileSync(join(taskDirectory(paths, id), 'task.json'), JSON.stringify(task), { mode: 0o600 });
      await systemctl(['start', '--no-block', taskUnit(paths, id)]);
    },
    stop: async (id) => void (await systemctl(['stop', '--no-block', taskUnit(paths, id)])),
    async isRunning(id) {
      const { ActiveState, Job } = await showUnit(systemctl, taskUnit(paths, id), ['ActiveState', 'Job']);
      return Job !== '' || !['failed', 'inactive'].includes(ActiveState);
    },
  };
  const takeBaseline = async (): Promise<void> => {
    await systemctl(['start', `claudecluster-query-baseline@${paths.name}.service`]);
  };
  return { ...guard, unit: { ...guard.unit, snapshots, takeBaseline } };
}
