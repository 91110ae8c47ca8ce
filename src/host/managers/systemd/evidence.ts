/**
 * What the daemon last said, out of the journal, where the guard looks for it (trial/evidence.ts): on an installed host nobody
 * writes a log of its own. And how it ended, as systemd tells who is run after it.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { type Disk, quietly, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readStart } from './marker.ts';
import { daemonUnit, type HostPlaces } from './places.ts';

/** More lines than the rollback evidence keeps. */
const lines = 300;

/**
 * Copies the daemon's recent output from the journal to the file that the guard reads (trial/evidence.ts), because an
 * installed host has no log file. Never throws: a rollback works without it.
 */
export function takeLog(base: string, disk: Disk): void {
  quietly(() => {
    // Select only the output of the unit's processes. --unit would add systemd's own messages.
    const argv = [
      `_SYSTEMD_UNIT=${daemonUnit}`,
      '--output',
      'cat',
      '--lines',
      String(lines),
      '--quiet',
      '--no-pager',
      '--boot',
    ];
    const text = execFileSync('journalctl', argv, { timeout: 5_000, maxBuffer: 16 << 20, encoding: 'utf8' });
    const { log, daemonLog } = nodePaths(base);
    disk.mkdir(log);
    const next = join(log, `.daemon.log.${process.pid}`);
    disk.create(next, text.slice(-65_536), 0o644);
    disk.rename(next, daemonLog);
  });
}

/**
 * Records how the daemon exited. `env` is the environment of ExecStopPost; `outside` is true if the stop was requested
 * through systemd. Never throws.
 */
export function noteEnd(
  { base, run }: Pick<HostPlaces, 'base' | 'run'>,
  env: NodeJS.ProcessEnv,
  { at, outside }: { at: string; outside: boolean },
  disk: Disk,
): void {
  quietly(() => {
    const { EXIT_CODE: how, EXIT_STATUS: status = '' } = env;
    const release = readStart(run)?.release ?? null;
    const exit =
      how === 'exited' ? { exitCode: Number(status), signal: null } : { exitCode: null, signal: `SIG${status}` };
    writeJsonAtomic(nodePaths(base).lastExit, { release, ...exit, at, ...(outside && { outside }) }, disk);
  });
}
