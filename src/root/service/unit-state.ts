/**
 * Reads the state of a slot's unit, or of the instance's, mostly without a call of systemctl. It combines root's events with
 * the links that systemd keeps for running units. Both are below /run, so a reboot deletes them together.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import type { Slot } from '../../ports/services.ts';
import { eventFile, hasInvocation, readUnitStart } from '../../systemd/events.ts';
import { eventsOf, replicaUnit, type ServicePaths, serviceUnit, startUnit } from '../../systemd/service-paths.ts';

/**
 * - idle: nothing has been planned, started or requested since the guard's last run.
 * - running: its process runs, and we have not asked it to stop.
 * - stopping, stopped: the queue has stopped it, and has yet to run its guard.
 * - unknown: only systemd can tell, as after a crash, after a manual stop, or while a guard runs.
 */
export type UnitState = 'idle' | 'running' | 'stopping' | 'stopped' | 'unknown';

export const unitOf = ({ name }: ServicePaths, slot?: Slot): string =>
  slot === undefined ? serviceUnit(name) : replicaUnit(name, slot);

export function readUnitState(paths: ServicePaths, slot?: Slot): UnitState {
  const events = eventsOf(paths, slot);
  // A start goes from the guard's link over the plan to the unit's link, so reading in that order misses none.
  if (hasInvocation(paths, startUnit(paths.name, slot)) || existsSync(eventFile(events, 'plan'))) return 'unknown';
  const isActive = hasInvocation(paths, unitOf(paths, slot));
  if (existsSync(eventFile(events, 'retiring'))) return isActive ? 'stopping' : 'stopped';
  if (existsSync(eventFile(events, 'requested'))) return 'unknown';
  const start = readUnitStart(events);
  if (start === null) return isActive ? 'unknown' : 'idle';
  return isActive && start.exit === null ? 'running' : 'unknown';
}

/** A rollback waits for this answer, so it does without it while systemd is busy. */
const jobTimeoutMs = 1_000;

/** See `ServiceUnit.isBeingStopped`. A unit that ends on its own has no job. */
export function isBeingStopped(paths: ServicePaths, slot?: Slot): boolean {
  if (readUnitState(paths, slot) !== 'running') return false;
  const args = ['list-jobs', '--no-legend', '--plain', '--full', unitOf(paths, slot)];
  const { stdout } = spawnSync('systemctl', args, { encoding: 'utf8', timeout: jobTimeoutMs });
  return / (stop|restart) /.test(stdout ?? '');
}
