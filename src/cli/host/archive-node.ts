/** Decommissions this host's node: stops the daemon and archives its data under another name. */
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { isServiceName } from '../../base/service-names.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { daemonUnit, type HostPaths } from '../../systemd/host-paths.ts';
import { readyUnit, servicePaths, servicesOf } from '../../systemd/service-paths.ts';
import { showUnit, systemctl } from '../../systemd/systemctl.ts';

/** Allows time for a daemon that stops without a quorum. */
const stopMs = 60_000;

/** Stops the daemon through systemd and waits for it. Without a quorum, its shutdown is slow. */
export async function stopDaemon(clock: Pick<Clock, 'nowMs' | 'sleep'>): Promise<void> {
  const until = clock.nowMs() + stopMs;
  await systemctl(['stop', '--no-block', daemonUnit]);
  for (;;) {
    const { ActiveState: state } = await showUnit(systemctl, daemonUnit, ['ActiveState']);
    if (state === 'inactive' || state === 'failed') return;
    if (clock.nowMs() >= until) {
      throw new ClusterError('service-manager', `${daemonUnit} did not stop in time`, {
        seen: state,
        next: 'run the command again',
      });
    }
    await clock.sleep(200);
  }
}

/** Starts the daemon without waiting for it. */
export async function startDaemon(): Promise<void> {
  await systemctl(['start', '--no-block', daemonUnit]);
}

/** Removes the files of an unfinished `init`, so that the host is no longer a node. */
export async function undoInit(paths: HostPaths, clock: Clock): Promise<void> {
  rmSync(await archiveNode(paths, clock, 'unmade'), { recursive: true, force: true });
  rmSync(dirname(paths.operatorConfig), { recursive: true, force: true });
}

/** Returns a timestamp for use in file names. */
export const stampOf = (clock: Pick<Clock, 'wallIso'>): string =>
  clock
    .wallIso()
    .replace(/[^0-9]/g, '')
    .slice(0, 14);

/** Stops the daemon, archives its data, and returns the archive's path. @param why becomes part of that path */
export async function archiveNode(paths: HostPaths, clock: Clock, why: string): Promise<string> {
  await stopDaemon(clock);
  await systemctl(['disable', '--quiet', daemonUnit]);
  const archiveDir = `${paths.own}.${why}-${stampOf(clock)}`;
  renameSync(paths.own, archiveDir);
  rmSync(paths.nodeConfig, { force: true });
  await promisify(execFile)('systemd-tmpfiles', ['--create', 'claudecluster.conf']);
  // The readiness server would keep answering from the archive.
  await systemctl(['stop', readyUnit]).catch(() => '');
  return archiveDir;
}

/**
 * Moves the releases of the host's stopped services into the archive. Otherwise a service that was stopped by hand would
 * start at the next boot, with no cluster to manage it. State directories and environment files stay.
 */
export async function archiveServices(
  paths: HostPaths,
  archiveDir: string,
  run: (program: string, argv: string[]) => Promise<unknown> = promisify(execFile),
): Promise<void> {
  const dir = servicesOf(paths.base);
  const names = existsSync(dir) ? readdirSync(dir).filter(isServiceName) : [];
  if (names.length === 0) return;
  renameSync(dir, join(archiveDir, 'deployed-services'));
  await run('systemd-tmpfiles', ['--create', 'claudecluster.conf']);
  await run(join(paths.package, 'service-units'), ['close', '*']);
  for (const name of names) {
    const { events, runDir } = servicePaths(paths, name);
    for (const path of [events, runDir]) rmSync(path, { recursive: true, force: true });
  }
}
