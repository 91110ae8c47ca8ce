/** Finds out why an outdated database must not restart now, and what an operator can do about it. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readBeside } from '../../guard/service/slots/slots.ts';
import { openTrial } from '../../guard/trial/trial-view.ts';
import type { OutdatedDatabase } from '../../ports/conditions.ts';
import { isEnding } from '../../services/slot-transitions.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { isDpkgLocked, listUnits, readPermission, workOnData } from '../interruptions.ts';
import { filesOf, type RestartHost } from './host.ts';
import type { Outdated } from './outdated.ts';

export type Obstacle = Omit<OutdatedDatabase, 'kind'>;

const restartCommand = ({ unit }: Outdated): string => `\`systemctl restart ${unit.replace(/\.service$/, '')}\``;

/** @param remedy removes the obstacle */
export const waitingFor = (database: Outdated, what: string, remedy: string): Obstacle => ({
  obstacle: `the restart waits for ${what}`,
  next: `${remedy}, or restart now with ${restartCommand(database)}`,
});

/** Throws errno errors. */
export async function findHostObstacle(host: RestartHost, database: Outdated): Promise<Obstacle | null> {
  const { root } = host;
  const { nodeConfig } = hostPaths(root);
  if (isDpkgLocked(root)) return waitingFor(database, 'dpkg', 'let apt or dpkg finish');
  // A database that runs with some failures is better than one that cannot start.
  const removed = [...database.files].find((path) => !existsSync(join(root, path)));
  if (removed !== undefined) {
    const next = `install its package again; if the database does not need that file, run ${restartCommand(database)}`;
    return { obstacle: `${removed} was removed, so it might not start again`, next };
  }
  const permission = readPermission(nodeConfig, 'restartDatabases');
  if (permission === 'invalid') return waitingFor(database, `a valid ${nodeConfig}`, 'repair that file');
  if (permission === 'forbidden')
    return {
      obstacle: `\`restartDatabases\` in ${nodeConfig} forbids an automatic restart`,
      next: `run ${restartCommand(database)}`,
    };
  if (await host.isRunnable(database.server)) return null;
  return { obstacle: `the new ${database.server} does not run`, next: 'run `apt-get --fix-broken install`' };
}

/**
 * Returns a function that finds the work which a restart would disturb. `dependents` includes the database's service.
 * Throws ClusterError 'service-manager'.
 */
export async function readWork(
  host: RestartHost,
): Promise<(database: Outdated, dependents: string[]) => Obstacle | null> {
  // A queue ends only after it has started its work. So the units are read in one call, and before the files.
  const units = await listUnits(host.systemctl, ['claudecluster-']);
  return (database, dependents) => {
    for (const service of dependents) {
      const files = filesOf(host, service);
      const beside = readBeside(files);
      if (openTrial(files.base) === null && (beside === null || isEnding(beside))) continue;
      return waitingFor(
        database,
        `a trial of ${service}`,
        `end it with \`claudecluster deployments abort ${service}\``,
      );
    }
    for (const [prefix, what] of Object.entries(workOnData)) {
      const work = units.find(({ unit, service }) => service === database.service && unit.startsWith(prefix));
      if (work !== undefined) return waitingFor(database, what, `end it with \`systemctl stop ${work.unit}\``);
    }
    const busy = units.find(({ unit, service, state }) =>
      unit === database.unit
        ? state !== 'active'
        : unit.startsWith('claudecluster-queue@') && dependents.includes(service),
    );
    return busy === undefined ? null : waitingForUnit(database, busy.unit);
  };
}

export const waitingForUnit = (database: Outdated, unit: string): Obstacle =>
  waitingFor(database, unit, `read \`journalctl -u ${unit}\``);
