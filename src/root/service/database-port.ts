/**
 * Runs before each start of a service's database: systemd holds its port, and the service's units get its
 * credential. They load it after the database has started, so a process gets only a URL that works.
 */

import { rmSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { readOrEmpty, writeTextAtomic } from '../../base/files.ts';
import { recordDatabase } from '../../guard/service/data/database-record.ts';
import { isDatabaseMissing } from '../../guard/service/data/missing-data.ts';
import { recordedReplicas } from '../../guard/service/replicas.ts';
import { recordedSlots } from '../../guard/service/slots/slots.ts';
import { databaseAddress, openAccess, resumeAccess } from '../../services/database-access.ts';
import type { Engine } from '../../services/databases.ts';
import { missingDatabaseMark } from '../../services/known-data.ts';
import { releasePort } from '../../services/port-claims.ts';
import { listeningSockets } from '../../services/sockets.ts';
import { credentialFile, readDatabaseCredentials, writeDatabaseCredential } from '../../systemd/credentials.ts';
import { readUnitStart } from '../../systemd/events.ts';
import { hostNet } from '../../systemd/listeners.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import { eventsOf } from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';
import { writeDropIn } from '../unit-conf.ts';
import { assignPort } from './assigned-ports.ts';
import { databaseUnit, portOwner } from './database.ts';
import { unitFile } from './derived-unit.ts';
import type { SystemdGuard } from './unit.ts';
import { admitMounts } from './volumes.ts';

/** `claims` is the directory of the host's assigned ports. After a failure, the database has no port. */
export async function prepareDatabaseStart(
  guard: SystemdGuard,
  engine: Engine,
  claims: string,
  log: RootLog,
): Promise<void> {
  const { paths, clock } = guard;
  const mark = missingDatabaseMark(paths.events, engine.kind);
  if (isDatabaseMissing(guard, engine)) writeTextAtomic(mark, '', guard.disk);
  else rmSync(mark, { force: true });
  const { MainPID: pid } = await showUnit(guard.systemctl, databaseUnit(engine, paths), ['MainPID']);
  // `systemctl start` and an upgrade of the package run this for a running database too. Only 0.6.0 makes PostgreSQL
  // the main process.
  if (Number(pid) > 0)
    return readOrEmpty(`/proc/${pid}/comm`)?.trim() === 'postgres' ? withdraw(guard, engine) : undefined;
  await admitMounts(guard);
  const owner = portOwner(engine, paths);
  try {
    const opened = await openAccess(engine, paths.base, {
      claim: () => assignPort(claims, owner, clock),
      release: (port) => releasePort(claims, port),
      hold: (port) => hold(guard, engine, port),
      log,
    });
    const before = readDatabaseCredentials(paths.secrets)[engine.kind];
    const access = resumeAccess(opened, before);
    if (isDeepStrictEqual(access, before)) return;
    writeDatabaseCredential(guard, engine, access);
    recordDatabase(guard, engine, { port: access.port, outdated: runningProcesses(guard) });
  } catch (thrown) {
    log(`the ${engine.noun} starts without its TCP port: ${String(thrown)}`);
    withdraw(guard, engine);
  }
}

function withdraw(guard: SystemdGuard, engine: Engine): void {
  rmSync(credentialFile(guard.paths, engine.field), { force: true });
  recordDatabase(guard, engine, { port: null, outdated: {} });
}

async function hold({ paths, disk, systemctl }: SystemdGuard, engine: Engine, port: number): Promise<boolean> {
  const name = `claudecluster-${engine.kind}-port@${paths.name}`;
  const socket = `${name}.socket`;
  const write = (unit: string, text: string, reload: () => Promise<unknown>): Promise<void> =>
    writeDropIn({ dropIns: unitFile(paths, `${unit}.d`), disk, reload }, text);
  // One reload serves both. In the template, this line would log an error for each service without a database.
  await write(databaseUnit(engine, paths), `[Service]\nSockets=${socket}\n${networkSetting()}`, async () => {});
  await write(socket, `[Socket]\nListenStream=${databaseAddress}:${port}\n`, () => systemctl(['daemon-reload']));
  const isListening = (): boolean => listeningSockets(hostNet).some((one) => one.port === port && one.uid === 0);
  return openSocket(systemctl, name, isListening);
}

const stopsTried = 5;

/** `name` is that of the socket and of its placeholder. Returns false if another program has the port. Throws ClusterError. */
export async function openSocket(systemctl: Systemctl, name: string, isListening: () => boolean): Promise<boolean> {
  const socket = `${name}.socket`;
  const stateOf = async (): Promise<string> => (await showUnit(systemctl, socket, ['ActiveState'])).ActiveState;
  for (let attempt = 1; ; attempt += 1) {
    // The unit stays active without its port if its address has changed, or if the package of 0.6.0 has removed its file.
    if (isListening() && (await stateOf()) === 'active') return true;
    try {
      // systemd refuses to open a socket whose placeholder is still active.
      await systemctl(['stop', socket, `${name}.service`]);
      break;
    } catch (thrown) {
      // Each process that requests the database meanwhile starts the socket, which cancels the stop.
      if (attempt === stopsTried) throw thrown;
    }
  }
  try {
    await systemctl(['start', socket]);
    return true;
  } catch (thrown) {
    if ((await stateOf()) === 'failed') return false;
    throw thrown;
  }
}

const capNetAdmin = 1n << 12n;

/**
 * In a container without CAP_NET_ADMIN, systemd 257 ignores PrivateNetwork. systemd 252 creates a namespace whose
 * loopback stays down, where the relay cannot reach PostgreSQL.
 */
function networkSetting(): string {
  const [, effective] = /^CapEff:\s*([0-9a-f]+)$/m.exec(readOrEmpty('/proc/1/status') ?? '') ?? [];
  return effective !== undefined && (BigInt(`0x${effective}`) & capNetAdmin) === 0n ? 'PrivateNetwork=no\n' : '';
}

/** A process that waits for the database has the guard's record, but not yet that of its unit. */
function runningProcesses(guard: SystemdGuard): Record<string, string> {
  const running = ['', ...recordedSlots(guard), ...recordedReplicas(guard)].flatMap((name) => {
    const start = readUnitStart(eventsOf(guard.paths, name));
    return start?.exit === null ? [[name, start.incarnation]] : [];
  });
  return Object.fromEntries(running);
}
