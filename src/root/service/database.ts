/** Runs the databases of a service in claudecluster-postgres@NAME.service and claudecluster-redis@NAME.service. */

import { createDisk } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { type DatabaseRunner, passwordsOf, storedPassword, storePassword } from '../../services/database-access.ts';
import { type Engine, unitOf, usedEngines } from '../../services/databases.ts';
import { claimedPort } from '../../services/port-claims.ts';
import { readDatabaseCredentials, writeDatabaseCredential } from '../../systemd/credentials.ts';
import { sendPasswords } from '../../systemd/database-control.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { databaseRuntimeOf, hostKeyFile, portClaimsBeside, type ServicePaths } from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';
import { assignGivenPort } from './assigned-ports.ts';

interface DatabaseHost {
  paths: ServicePaths;
  systemctl: Systemctl;
}

export const databaseUnit = (engine: Engine, { name }: ServicePaths): string => `${unitOf(engine, name)}.service`;

export const portOwner = ({ field }: Engine, { name }: ServicePaths): string => `${name}:${field}`;

export function createSystemdDatabase(
  host: HostPaths,
  { paths, systemctl }: DatabaseHost,
  engine: Engine,
): DatabaseRunner {
  const unit = databaseUnit(engine, paths);
  const control = (verb: string) => async (): Promise<void> => {
    await systemctl([verb, unit]).catch((cause: unknown) => {
      const next = `see journalctl -u ${unit}`;
      throw new ClusterError('service-manager', `the ${engine.noun} of ${paths.name} did not ${verb}`, { next }, cause);
    });
  };
  const [claims, owner] = [portClaimsBeside(paths), portOwner(engine, paths)];
  const explainSilence = async (cause: unknown): Promise<void> => {
    if (cause instanceof ClusterError) throw cause;
    const { ActiveState: state } = await showUnit(systemctl, unit, ['ActiveState']);
    // Its next start reads the credential.
    if (state === 'inactive' || state === 'failed') return;
    // A database that the package of 0.9.0 has started lacks the socket.
    const next =
      state === 'active' ? `run \`systemctl restart ${unit}\` on its host once` : `see journalctl -u ${unit}`;
    const message = `the running ${engine.noun} of ${paths.name} cannot change its passwords`;
    throw new ClusterError('refused', message, { seen: `its unit is ${state}, and does not answer`, next }, cause);
  };
  return {
    start: control('start'),
    stop: control('stop'),
    access: () => readDatabaseCredentials(paths.secrets)[engine.kind],
    async changeAccess(access) {
      const { name: service, base } = paths;
      storePassword(engine, base, access.password);
      writeDatabaseCredential({ paths, service, base, keyFile: hostKeyFile(host) }, engine, access);
      await sendPasswords(databaseRuntimeOf(host, engine.kind, service), passwordsOf(access)).catch(explainSilence);
    },
    storedAccess() {
      const [port, password] = [claimedPort(claims, owner), storedPassword(engine, paths.base)];
      return port === null || password === undefined ? undefined : { port, password };
    },
    adopt({ port, password }) {
      // With another port, the service might send this password to the program that has its old one.
      if (!assignGivenPort(claims, owner, port)) return;
      createDisk().fsyncDir(claims);
      storePassword(engine, paths.base, password);
    },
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
