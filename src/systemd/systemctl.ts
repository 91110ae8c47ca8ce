/** Controls systemd through `systemctl`. Unit state is read from properties, never from human-readable output. */

import { execFile } from 'node:child_process';
import { basename } from 'node:path';
import { describeTimeout, programLimitMs } from '../base/program-limit.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { ServiceManager } from '../ports/service-manager.ts';
import { daemonUnit, guardUnit, helperUnit } from './host-paths.ts';

/** Runs `systemctl ARGS` and returns its output. Throws ClusterError 'service-manager'. */
export type Systemctl = (args: string[]) => Promise<string>;

/** On its own, systemctl gives up on a busy systemd after 25 s. */
const env = { PATH: '/usr/bin:/bin', SYSTEMD_BUS_TIMEOUT: `${2 * programLimitMs}ms` };

export const systemctl: Systemctl = (args) => runUnitProgram('systemctl', args);

/** Runs systemctl, or a script that calls it, and returns its output. Throws ClusterError 'service-manager'. */
export function runUnitProgram(program: string, args: string[], limitMs: number = programLimitMs): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(program, args, { timeout: limitMs, env }, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      const name = basename(program);
      const timeout = describeTimeout(error, limitMs);
      const detail =
        timeout === null
          ? { seen: stderr.trim().split('\n')[0] || error.message, next: 'see journalctl -xe' }
          : { seen: `${name} ${args.join(' ')} ${timeout}`, next: afterTimeout };
      reject(new ClusterError('service-manager', `${name} ${args[0]} ${timeout ?? 'failed'}`, detail));
    });
  });
}

export const afterTimeout = "check the host's load and systemctl list-jobs, then try again";

/** Returns a unit's properties by name, with '' for a missing one. Throws ClusterError 'service-manager'. */
export async function showUnit<K extends string>(
  run: Systemctl,
  unit: string,
  properties: readonly K[],
): Promise<Record<K, string>> {
  const output = await run(['show', unit, `--property=${properties.join(',')}`]);
  const rows = output.split('\n').map((row) => [row.slice(0, row.indexOf('=')), row.slice(row.indexOf('=') + 1)]);
  const found = Object.fromEntries(rows) as Partial<Record<K, string>>;
  return Object.fromEntries(properties.map((name) => [name, found[name] ?? ''])) as Record<K, string>;
}

/** Implements the ServiceManager port for root. The units come with the package; the guard's unit watches deadlines. */
export function createSystemdManager(run: Systemctl = systemctl): ServiceManager {
  return {
    kind: 'systemd',
    // The path unit starts the guard as soon as the trial is on disk, and again after a power failure (P3).
    armTrial: () => requireActiveUnits(run, [guardUnit]),
    disarmTrial: async () => undefined,
    requestRestart: async () => {
      // A daemon that an operator stopped stays stopped. The guard runs at its next start.
      await run(['try-restart', '--no-block', daemonUnit]);
    },
  };
}

/** Throws ClusterError 'service-manager' unless each of these path units is active. */
async function requireActiveUnits(run: Systemctl, units: readonly string[]): Promise<void> {
  const output = await run(['show', ...units, '--property=ActiveState']);
  const states = output.match(/(?<=^ActiveState=).*/gm) ?? [];
  for (const [at, unit] of units.entries()) {
    const state = states[at];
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
export async function probeSystemd(run: Systemctl = systemctl): Promise<string> {
  await requireActiveUnits(run, [guardUnit, helperUnit]);
  return 'systemd: guard and helper are ready';
}

/**
 * While the daemon exits, returns whether systemd has a job for that (stop, restart or shutdown). A daemon that exits
 * unexpectedly is restarted without such a job. Never rejects.
 */
export async function stopWasRequested(run: Systemctl = systemctl): Promise<boolean> {
  const jobs = await run(['list-jobs', '--no-legend', '--plain', '--full', daemonUnit]).catch(() => '');
  return jobs.split('\n').some((line) => {
    const [, unit, type = ''] = line.trim().split(/\s+/);
    return unit === daemonUnit && ['stop', 'restart', 'try-restart'].includes(type);
  });
}

/** The states of the daemon's unit between an exit and its automatic restart. */
const betweenStarts = ['stop-post', 'final-sigterm', 'final-sigkill', 'auto-restart'];
const wakeUps = { times: 12, everyMs: 25 };

/**
 * An idle systemd serves its timers only every 250 ms, which prolongs RestartSec. Any query wakes it, so this asks for
 * the daemon's state until its restart has begun. Never rejects.
 */
export async function hastenRestart(clock: Pick<Clock, 'sleep'>, run: Systemctl = systemctl): Promise<void> {
  for (let time = 0; time < wakeUps.times; time += 1) {
    await clock.sleep(wakeUps.everyMs);
    const unit = await showUnit(run, daemonUnit, ['SubState']).catch(() => null);
    if (unit === null || !betweenStarts.includes(unit.SubState)) return;
  }
}
