/**
 * `guard start|ended|watch`, which runs as root on an installed host. With `--base BASE` it acts like a release's own
 * guard, for rehearsals. Exit codes: 0 success, 1 failure (the reason is logged), 2 usage.
 */
import { guardCommand } from '../../../../trial/guard-command.ts';
import { setDropIn } from '../drop-in.ts';
import { createHostDisk } from '../host-disk.ts';
import { afterEnd, beforeStart, type HostGuardDeps, openUpdate, watchTrial } from '../host-guard.ts';
import { createSystemdManager, endIsOrdered } from '../manager.ts';
import { ownerNamed } from '../owner-of.ts';
import { daemonUser, hostPlaces } from '../places.ts';
import { createRootLog } from '../root-log.ts';
import { systemctl } from '../systemctl.ts';
import { rootClock } from './root-clock.ts';

const { base, own, run, dropIns, nodeConfig } = hostPlaces();
const log = createRootLog(nodeConfig, rootClock.wallIso);

async function main(args: string[]): Promise<number> {
  if (args.includes('--base')) return guardCommand(args);
  const [verb, ...rest] = args;
  if (rest.length > 0 || verb === undefined || !['start', 'ended', 'watch'].includes(verb)) {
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
    owner: ownerNamed(daemonUser),
    disk: createHostDisk(),
    clock: rootClock,
    log,
    restart: () => manager.requestRestart('the guard rolled back the node'),
  };
  if (verb === 'start') {
    const release = beforeStart(deps).run;
    const told = { ...deps, log: (msg: string) => log(msg, openUpdate(base)) };
    await setDropIn({ ...told, dropIns, reload: () => systemctl(['daemon-reload']) }, release);
    return release === null ? 1 : 0;
  }
  if (verb === 'ended') {
    // Record the exit before querying systemd, which may be busy while this step has little time.
    afterEnd(deps, process.env);
    if (await endIsOrdered()) afterEnd(deps, process.env, true);
  } else await watchTrial(deps);
  return 0;
}

main(process.argv.slice(2)).then(
  (code) => {
    process.exitCode = code;
  },
  (thrown: unknown) => {
    log(`the guard failed: ${thrown instanceof Error ? thrown.message : String(thrown)}`, openUpdate(base));
    process.exitCode = 1;
  },
);
