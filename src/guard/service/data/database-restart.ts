/**
 * What root tells the guard and the daemon about the restart of a database after an update of its package
 * (root/database-restart/). Root renews both records while they apply, so they expire if its program is stopped.
 */
import { existsSync } from 'node:fs';
import { type Fields, isCount, isText, readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import type { InstanceFindings, OutdatedDatabase } from '../../../ports/conditions.ts';
import { engines } from '../../../services/databases.ts';
import { runFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import type { QueueRequest } from '../requests/host-request.ts';

/** After 'failed', systemd keeps trying to start the database. */
const restartStates = ['restarting', 'failed', 'ended'] as const;

/** `database-restart.json`, for the database's service and for those that use it. Times are monotonic. */
export interface RestartRecord {
  unit: string;
  state: (typeof restartStates)[number];
  atMs: number;
}

/** `database-outdated.json`: the restart has been due since `sinceMs`. */
export interface OutdatedRecord extends OutdatedDatabase {
  sinceMs: number;
  atMs: number;
}

/** A pool notices a lost connection only when it uses it, and a process that has crashed must start again. */
const reconnectMs = 30_000;
/** A restart that has waited this long becomes a condition. */
export const overdueMs = 600_000;
const outdatedExpiresMs = 120_000;
const requestWaitMs = 60_000;
const requestPollMs = 200;

/** The daemon asks in each round, and a missing file costs less this way than as an error. */
const readRareFile = (path: string): Fields => (existsSync(path) ? readFields(path) : {});

/** Never throws. */
export function readRestart(files: InstanceFiles): RestartRecord | null {
  const { unit, state: given, atMs } = readRareFile(runFile(files, 'database-restart.json'));
  const state = restartStates.find((one) => one === given);
  return state !== undefined && isText(unit) && isCount(atMs) ? { unit, state, atMs } : null;
}

/** Never throws. */
export function readOutdated(files: InstanceFiles): OutdatedRecord | null {
  const { kind, obstacle, next, sinceMs, atMs } = readRareFile(runFile(files, 'database-outdated.json'));
  const engine = engines.find((one) => one.kind === kind);
  if (engine === undefined || !isText(obstacle) || !isText(next, 400)) return null;
  return isCount(sinceMs) && isCount(atMs) ? { kind: engine.kind, obstacle, next, sinceMs, atMs } : null;
}

/** Whether a restart explains crashes and failed requests at some time since `sinceMs` (P10). Never throws. */
export function isDisturbedByRestart(files: InstanceFiles, sinceMs: number): boolean {
  const restart = readRestart(files);
  return restart !== null && sinceMs < restart.atMs + reconnectMs;
}

/** Never throws. */
export function summariseOutdated(files: InstanceFiles, nowMs: number): Pick<InstanceFindings, 'databaseOutdated'> {
  const record = readOutdated(files);
  if (record === null) return {};
  const { sinceMs, atMs, ...databaseOutdated } = record;
  return atMs - sinceMs >= overdueMs && nowMs - atMs < outdatedExpiresMs ? { databaseOutdated } : {};
}

/** A deployment begins with 'import', and then requests the pages of the running release. */
const startingVerbs: QueueRequest['verb'][] = [
  'import',
  'start-beside',
  'activate',
  'start',
  'restart',
  'start-job',
  'start-run',
  'start-one-off',
  'start-snapshot-task',
  'query-baseline',
  'add-passwords',
];

/** Delays a request that starts work until the database is back. Throws ClusterError 'unavailable' after a minute. */
export async function awaitDatabaseRestart(
  deps: InstanceFiles & Pick<ServiceGuardDeps, 'clock'>,
  verb: QueueRequest['verb'],
): Promise<void> {
  if (!startingVerbs.includes(verb)) return;
  const { clock } = deps;
  for (const untilMs = clock.nowMs() + requestWaitMs; ; await clock.sleep(requestPollMs)) {
    const restart = readRestart(deps);
    if (restart?.state !== 'restarting' || !isDisturbedByRestart(deps, clock.nowMs())) return;
    if (clock.nowMs() < untilMs) continue;
    const next = `try again when it is back; see journalctl -u ${restart.unit} on that host`;
    throw new ClusterError('unavailable', 'a database is restarting after an update of its package', { next });
  }
}
