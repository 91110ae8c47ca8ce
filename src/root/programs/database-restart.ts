/** `database-restart.js` runs as root after an update of PostgreSQL or Redis, until it has restarted their databases. */
import { readBootId } from '../../base/boot.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk, createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { runUnitProgram, systemctl } from '../../systemd/systemctl.ts';
import { restartOutdated } from '../database-restart/restart.ts';

const log = createRootLog(hostPaths().nodeConfig, rootClock.wallIso);

const isRunnable = (program: string): Promise<boolean> =>
  runUnitProgram(program, ['--version']).then(
    () => true,
    () => false,
  );

async function main(): Promise<number> {
  const disk = createHostDisk();
  await restartOutdated({ root: '/', bootId: readBootId(), clock: rootClock, disk, systemctl, isRunnable, log });
  return 0;
}

exitWith(main(), (thrown) => log(`cannot restart the databases, retrying: ${String(thrown)}`));
