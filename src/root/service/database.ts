/** Runs the database of a service in claudecluster-postgres@NAME.service. */

import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { type DatabaseRunner, usesDatabase } from '../../services/postgres.ts';
import { readDatabaseCredential } from '../../systemd/credentials.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';

interface DatabaseHost {
  paths: ServicePaths;
  systemctl: Systemctl;
}

export const databaseUnit = ({ name }: ServicePaths): string => `claudecluster-postgres@${name}.service`;

export function createSystemdDatabase({ paths, systemctl }: DatabaseHost): DatabaseRunner {
  const control = (verb: string) => async (): Promise<void> => {
    await systemctl([verb, databaseUnit(paths)]).catch((cause: unknown) => {
      const next = `see journalctl -u ${databaseUnit(paths)}`;
      throw new ClusterError('service-manager', `the database of ${paths.name} did not ${verb}`, { next }, cause);
    });
  };
  return { start: control('start'), stop: control('stop'), access: () => readDatabaseCredential(paths.secrets) };
}

/** For a release that is about to run. systemd holds its units back until the database is ready. Never rejects. */
export async function requestDatabase({ paths, systemctl }: DatabaseHost, spec: ServiceSpec): Promise<void> {
  if (!usesDatabase(paths, spec)) return;
  // A request for a running database would run its guard, and every start would wait for that.
  const seen = await showUnit(systemctl, databaseUnit(paths), ['ActiveState', 'Job']).catch(() => null);
  if (seen?.ActiveState === 'active' && seen.Job === '') return;
  await systemctl(['start', '--no-block', databaseUnit(paths)]).catch(() => '');
}
