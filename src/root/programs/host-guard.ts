/**
 * `guard start|ended|watch`, which runs as root on an installed host. With `--base BASE` it acts like a release's own
 * guard, for rehearsals. Exit codes: 0 success, 1 failure (the reason is logged), 2 usage.
 */

import { orElse } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import { guardCommand } from '../../guard/trial/guard-command.ts';
import { daemonUser, hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk, createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { createSystemdManager, hastenRestart, stopWasRequested, systemctl } from '../../systemd/systemctl.ts';
import { lookUpUser } from '../as-owner.ts';
import { lastExitFailed } from '../node/daemon-state.ts';
import {
  afterExit,
  beforeStart,
  type HostGuardDeps,
  onDaemonExit,
  openUpdate,
  pauseBeforeRestart,
  watchTrial,
} from '../node/host-guard.ts';
import { setDropIn } from '../unit-conf.ts';

const { base, own, run, dropIns, nodeConfig } = hostPaths();
const log = createRootLog(nodeConfig, rootClock.wallIso);

async function main(args: string[]): Promise<number> {
  if (args.includes('--base')) return guardCommand(args);
  const [command, ...rest] = args;
  if (rest.length > 0 || command === undefined || !['start', 'ended', 'watch'].includes(command)) {
    process.stderr.write('usage: guard start|ended|watch\n');
    return 2;
  }
  process.umask(0o022);
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  const manager = createSystemdManager();
  const deps: HostGuardDeps = {
    base,
    own,
    run,
    owner: lookUpUser(daemonUser),
    disk: createHostDisk(),
    clock: rootClock,
    log,
    restart: () => manager.requestRestart('the guard rolled back the node'),
  };
  if (command === 'start') {
    const { run: dir } = beforeStart(deps);
    const withUpdateLog = { ...deps, log: (msg: string) => log(msg, openUpdate(base)) };
    await setDropIn({ ...withUpdateLog, dropIns, reload: () => systemctl(['daemon-reload']) }, dir);
    return dir === null ? 1 : 0;
  }
  if (command === 'ended') {
    // Record the exit before querying systemd, which may be busy while this step has little time.
    afterExit(deps, process.env);
    if (await stopWasRequested()) afterExit(deps, process.env, true);
    else await pauseBeforeRestart(deps);
    return 0;
  }
  onDaemonExit(base, () => {
    // The restart for an update waits for no timer, and the queries would only slow it down.
    if (orElse(() => lastExitFailed(base), true)) void hastenRestart(rootClock);
  });
  await watchTrial(deps);
  return 0;
}

exitWith(main(process.argv.slice(2)), (thrown) =>
  log(`the guard failed: ${asClusterError(thrown).message}`, openUpdate(base)),
);
