/** Runs the databases of a service in claudecluster-postgres@NAME.service and claudecluster-redis@NAME.service. */

import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { DatabaseRunner } from '../../services/database-access.ts';
import { type Engine, unitOf, usedEngines } from '../../services/databases.ts';
import { readDatabaseCredentials } from '../../systemd/credentials.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';

interface DatabaseHost {
  paths: ServicePaths;
  systemctl: Systemctl;
}

export const databaseUnit = (engine: Engine, { name }: ServicePaths): string => `${unitOf(engine, name)}.service`;

export function createSystemdDatabase({ paths, systemctl }: DatabaseHost, engine: Engine): DatabaseRunner {
  const unit = databaseUnit(engine, paths);
  const control = (verb: string) => async (): Promise<void> => {
    await systemctl([verb, unit]).catch((cause: unknown) => {
      const next = `see journalctl -u ${unit}`;
      throw new ClusterError('service-manager', `the ${engine.noun} of ${paths.name} did not ${verb}`, { next }, cause);
    });
  };
  return {
    start: control('start'),
    stop: control('stop'),
    access: () => readDatabaseCredentials(paths.secrets)[engine.kind],
  };
}

/** For a release that is about to run. systemd holds its units back until its databases are ready. Never rejects. */
export async function requestDatabase({ paths, systemctl }: DatabaseHost, spec: ServiceSpec): Promise<void> {
  for (const engine of usedEngines(paths, spec)) {
    const unit = databaseUnit(engine, paths);
    // A request for a running database would run its guard, and every start would wait for that.
    const seen = await showUnit(systemctl, unit, ['ActiveState', 'Job']).catch(() => null);
    if (seen?.ActiveState === 'active' && seen.Job === '') continue;
    await systemctl(['start', '--no-block', unit]).catch(() => '');
  }
}
