/**
 * Has the releases of services flattened for a daemon that knows no layers. A failure never stops that daemon, because
 * its start may be a rollback (P3). The package still mounts the layers, and the unit retries until it succeeds.
 */
import { orElse } from '../../base/files.ts';
import { tryLock } from '../../base/lock.ts';
import { asClusterError } from '../../errors.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { daemonKnowsLayers, downgradeLockOf } from './gate.ts';

export interface OlderDaemonDeps {
  base: string;
  run: string;
  systemctl: Systemctl;
  log: RootLog;
}

const flattenUnit = 'claudecluster-flatten.service';

/** Runs `activate`. For an older `release`, it first waits for the flattening, as long as `systemctl` may take. */
export async function flattenBefore<T>(deps: OlderDaemonDeps, release: string, activate: () => Promise<T>): Promise<T> {
  if (daemonKnowsLayers(deps.base, release)) return activate();
  // The lock keeps imports flat until the trial does.
  const lock = orElse(() => tryLock(downgradeLockOf(deps.run), `activation of ${release}`), null);
  try {
    // A mere start would join a run that has missed the latest import, or wait for the next retry.
    await requestFlattening(deps, ['restart']);
    return await activate();
  } finally {
    if (lock?.held) lock.release();
  }
}

/** The guard may start an older release in place of a damaged one. That start does not wait. Never rejects. */
export async function flattenBesideStart(deps: OlderDaemonDeps, release: string): Promise<void> {
  if (!daemonKnowsLayers(deps.base, release)) await requestFlattening(deps, ['start', '--no-block']);
}

async function requestFlattening({ systemctl, log }: OlderDaemonDeps, command: string[]): Promise<void> {
  try {
    await systemctl([...command, flattenUnit]);
  } catch (thrown) {
    const { message } = asClusterError(thrown);
    log(`an older daemon starts before all releases are flat (${message}); see journalctl -u ${flattenUnit}`);
  }
}
