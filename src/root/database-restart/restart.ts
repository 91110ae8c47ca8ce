/**
 * Restarts the databases whose code a package has replaced, one at a time (design/snapshots.md). Each round starts from
 * the processes, the units and the records, so the program may itself be restarted at any moment.
 * - outdated.ts: finds those databases
 * - obstacles.ts: what a restart waits for
 * - host.ts: the services that it disturbs
 * - ../../guard/service/data/database-restart.ts: the records, and what the guard and the daemon conclude from them
 */
import { rmSync, writeFileSync } from 'node:fs';
import { quietly } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import {
  type OutdatedRecord,
  type RestartRecord,
  readOutdated,
  readRestart,
} from '../../guard/service/data/database-restart.ts';
import { runFile, writeRunFile } from '../../guard/service/files.ts';
import { databaseRestartMarkOf, hostPaths } from '../../systemd/host-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { filesOf, type RestartHost, readDependents, servicesOn } from './host.ts';
import { findHostObstacle, type Obstacle, readWork, waitingForUnit } from './obstacles.ts';
import { findOutdated, type Outdated } from './outdated.ts';

const roundMs = 2_000;
/** Work counts for this long after its end, because a deployment or a restore pauses between its steps. */
const quietMs = 6_000;

/** By the database's unit. */
type RecentWork = Map<string, { work: Obstacle; seenMs: number }>;
type Waiting = { database: Outdated; obstacle: Obstacle };

/** Returns when every database runs the code on the disk. Throws ClusterError 'service-manager' and errno errors. */
export async function restartOutdated(host: RestartHost): Promise<void> {
  const recentWork: RecentWork = new Map();
  for (;;) {
    const unfinished = await followRestarts(host);
    const restarting = unfinished.find(({ state }) => state === 'restarting')?.unit;
    const outdated = findOutdated(host.root).filter(({ unit }) => unit !== restarting);
    recordWaiting(host, await restartFirstFree(host, outdated, restarting, recentWork));
    if (outdated.length === 0 && unfinished.length === 0) return;
    await host.clock.sleep(roundMs);
  }
}

/** Returns the databases that still wait. @param underWay the unit that is restarting already */
async function restartFirstFree(
  host: RestartHost,
  outdated: Outdated[],
  underWay: string | undefined,
  recentWork: RecentWork,
): Promise<Waiting[]> {
  if (outdated.length === 0) return [];
  const dependentsOf = readDependents(host);
  const findWork = await readWork(host);
  const findRecentWork = (database: Outdated): Obstacle | null => {
    const work = findWork(database, dependentsOf(database.service));
    if (work !== null) recentWork.set(database.unit, { work, seenMs: host.clock.nowMs() });
    const last = recentWork.get(database.unit);
    return last !== undefined && host.clock.nowMs() - last.seenMs < quietMs ? last.work : null;
  };
  const waiting: Waiting[] = [];
  let restarting = underWay;
  for (const database of outdated) {
    let obstacle = findRecentWork(database);
    if (restarting !== undefined) obstacle ??= waitingForUnit(database, restarting);
    obstacle ??= await findHostObstacle(host, database);
    obstacle ??= await beginRestart(host, database, dependentsOf(database.service));
    if (obstacle === null) restarting = database.unit;
    else waiting.push({ database, obstacle });
  }
  return waiting;
}

/** Returns null if systemd has accepted the restart. */
async function beginRestart(host: RestartHost, database: Outdated, dependents: string[]): Promise<Obstacle | null> {
  const { unit, files } = database;
  const earlier = dependents.map((service) => ({ service, record: readRestart(filesOf(host, service)) }));
  // A queue reads the record before it starts work. So either it waits, or the second check finds it.
  for (const service of dependents)
    recordRestart(host, service, { unit, state: 'restarting', atMs: host.clock.nowMs() });
  const findWork = await readWork(host);
  const obstacle = findWork(database, dependents) ?? (await requestRestart(host, unit));
  if (obstacle === null) host.log(`restarting ${unit}, because a package has replaced ${[...files].join(', ')}`);
  else for (const { service, record } of earlier) recordRestart(host, service, record);
  return obstacle;
}

async function requestRestart({ systemctl }: RestartHost, unit: string): Promise<Obstacle | null> {
  try {
    // A database that somebody has just stopped stays stopped.
    await systemctl(['try-restart', '--no-block', unit]);
    return null;
  } catch (thrown) {
    return { obstacle: asClusterError(thrown).message, next: `run \`systemctl restart ${unit}\`` };
  }
}

function recordRestart(host: RestartHost, service: string, record: RestartRecord | null): void {
  const files = filesOf(host, service);
  if (record === null) rmSync(runFile(files, 'database-restart.json'), { force: true });
  else writeRunFile(files, 'database-restart.json', record);
}

/** Renews the records of restarts, and returns those that have not ended. */
async function followRestarts(host: RestartHost): Promise<RestartRecord[]> {
  const unfinished: RestartRecord[] = [];
  for (const service of servicesOn(host)) {
    const before = readRestart(filesOf(host, service));
    if (before === null || before.state === 'ended') continue;
    const record = { unit: before.unit, state: await readState(host, before), atMs: host.clock.nowMs() };
    recordRestart(host, service, record);
    if (record.state !== 'ended') unfinished.push(record);
    if (record.state === before.state) continue;
    host.log(`${service}: the restart of ${record.unit} has ${record.state}`);
    quietly(() => writeFileSync(databaseRestartMarkOf(hostPaths(host.root).run), record.unit));
  }
  return unfinished;
}

async function readState({ systemctl }: RestartHost, { unit, state }: RestartRecord): Promise<RestartRecord['state']> {
  const { ActiveState, Job } = await showUnit(systemctl, unit, ['ActiveState', 'Job']);
  if (Job !== '') return state;
  return ActiveState === 'active' || ActiveState === 'inactive' ? 'ended' : 'failed';
}

/** A service with two such databases reports the first. */
function recordWaiting(host: RestartHost, waiting: Waiting[]): void {
  for (const service of servicesOn(host)) {
    const files = filesOf(host, service);
    const first = waiting.find(({ database }) => database.service === service);
    if (first === undefined) {
      rmSync(runFile(files, 'database-outdated.json'), { force: true });
      continue;
    }
    const { database, obstacle } = first;
    const before = readOutdated(files);
    const atMs = host.clock.nowMs();
    const record: OutdatedRecord = { kind: database.kind, ...obstacle, sinceMs: before?.sinceMs ?? atMs, atMs };
    writeRunFile(files, 'database-outdated.json', record);
    if (record.obstacle !== before?.obstacle) host.log(`${database.unit} runs replaced code: ${record.obstacle}`);
  }
}
