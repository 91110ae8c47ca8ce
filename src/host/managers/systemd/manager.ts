/** The ServiceManager port on systemd, for root: its units are the package's, and the guard's own unit watches deadlines. */
import { ClusterError } from '../../../errors.ts';
import type { ServiceManager } from '../../../ports/service-manager.ts';
import { daemonUnit, guardUnit, helperUnit } from './places.ts';
import { type Systemctl, showUnit, systemctl } from './systemctl.ts';

/** Implements the ServiceManager port for root. The units come with the package; the guard's unit watches deadlines. */
export function createSystemdManager(run: Systemctl = systemctl): ServiceManager {
  return {
    kind: 'systemd',
    // The path unit starts the guard as soon as the trial is on disk, and again after a power failure (P3).
    armTrial: () => needWatching(run, [guardUnit]),
    disarmTrial: async () => undefined,
    requestRestart: async () => {
      // A daemon that an operator stopped stays stopped. The guard runs at its next start.
      await run(['try-restart', '--no-block', daemonUnit]);
    },
  };
}

/** Throws ClusterError 'service-manager' unless each of these path units waits, or its service runs. */
async function needWatching(run: Systemctl, units: readonly string[]): Promise<void> {
  for (const unit of units) {
    const { ActiveState: state } = await showUnit(run, unit, ['ActiveState']);
    if (state === 'active') continue;
    throw new ClusterError('service-manager', `${unit} is not active`, {
      seen: state || 'no such unit',
      wanted: 'active',
      next: `systemctl start ${unit}, and see why it was stopped: journalctl -u ${unit}`,
    });
  }
}

/**
 * Checks that a failed trial could roll back, and returns a status for display. Throws ClusterError 'service-manager'.
 */
export async function systemdAnswers(run: Systemctl = systemctl): Promise<string> {
  await needWatching(run, [guardUnit, helperUnit]);
  return 'systemd: guard and helper are ready';
}

/**
 * While the daemon exits, returns whether systemd has a job for that (stop, restart or shutdown). A daemon that exits
 * unexpectedly is restarted without such a job. Never rejects.
 */
export async function endIsOrdered(run: Systemctl = systemctl): Promise<boolean> {
  const jobs = await run(['list-jobs', '--no-legend', '--plain', '--full', daemonUnit]).catch(() => '');
  return jobs.split('\n').some((line) => {
    const [, unit, type = ''] = line.trim().split(/\s+/);
    return unit === daemonUnit && ['stop', 'restart', 'try-restart'].includes(type);
  });
}
