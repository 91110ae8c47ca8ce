/** Runs the database of a service in claudecluster-postgres@NAME.service. */
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { type DatabaseRunner, usesDatabase } from '../../services/postgres.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';

interface DatabaseHost {
  paths: ServicePaths;
  systemctl: Systemctl;
}

const unitOf = ({ name }: ServicePaths): string => `claudecluster-postgres@${name}.service`;

export function createSystemdDatabase({ paths, systemctl }: DatabaseHost): DatabaseRunner {
  const control = (verb: string) => async (): Promise<void> => {
    await systemctl([verb, unitOf(paths)]).catch((cause: unknown) => {
      const next = `see journalctl -u ${unitOf(paths)}`;
      throw new ClusterError('service-manager', `the database of ${paths.name} did not ${verb}`, { next }, cause);
    });
  };
  return { start: control('start'), stop: control('stop') };
}

/** For a release that is about to run. systemd holds its units back until the database is ready. Never rejects. */
export async function requestDatabase({ paths, systemctl }: DatabaseHost, spec: ServiceSpec): Promise<void> {
  if (usesDatabase(paths, spec)) await systemctl(['start', '--no-block', unitOf(paths)]).catch(() => '');
}
