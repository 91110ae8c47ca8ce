/**
 * Collects the daemon's state in root's directories, where the guard reads it: its last start and exit, its health
 * marker, its recent log, and its list of release holders.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { type Disk, quietly, readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { isCount, readFields } from '../../base/strict-fields.ts';
import { holdersFile, parseHolders, writeHolders } from '../../guard/trial/holders-file.ts';
import { parseLastExit, parseMarker } from '../../guard/trial/trial-file.ts';
import { daemonUnit, type HostPaths } from '../../systemd/host-paths.ts';
import { type Owner, readSmall } from '../as-owner.ts';

/** The size limit of a health marker, in bytes. */
const markerBytesMax = 1_000;

/** Records the daemon's last start. It is in the runtime directory, so a full disk does not affect it. */
const startedFile = (run: string): string => join(run, 'started.json');

export interface StartRecord {
  bootId: string;
  /** CLOCK_MONOTONIC, ms. */
  atMs: number;
  /** The buildHash, or null for a directory that is not a release. */
  release: string | null;
}

/** `run` is the host's runtime directory. Throws errno errors. */
export function recordDaemonStart(run: string, startRecord: StartRecord, disk: Disk): void {
  disk.mkdir(run);
  writeJsonAtomic(startedFile(run), startRecord, disk);
}

/** Returns null if no start is recorded. Never throws. */
export function readStart(run: string): StartRecord | null {
  const { bootId, atMs, release } = readFields(startedFile(run));
  if (typeof bootId !== 'string' || !isCount(atMs)) return null;
  return { bootId, atMs, release: typeof release === 'string' ? release : null };
}

/**
 * Copies the daemon's `run/healthy.json` if it belongs to the current start. Never throws: without the marker the
 * daemon counts as unhealthy.
 */
export function copyHealthMarker(
  { base, own, run }: Pick<HostPaths, 'base' | 'own' | 'run'>,
  owner: Owner,
  disk: Disk,
): void {
  quietly(() => {
    const marker = parseMarker(readSmall(nodePaths(own).healthy, owner, markerBytesMax));
    const started = readStart(run);
    if (marker === null || started === null) return;
    if (marker.bootId !== started.bootId || marker.atMs < started.atMs || marker.release !== started.release) return;
    const text = `${JSON.stringify(marker)}\n`;
    const { healthy } = nodePaths(base);
    if (readTextOrNull(healthy) !== text) writeJsonAtomic(healthy, marker, disk);
  });
}

/** More lines than the rollback evidence keeps. */
const journalLines = 300;

/**
 * Copies the daemon's recent output from the journal to the file that the guard reads (guard/trial/evidence.ts), because an
 * installed host has no log file. Never throws: a rollback works without it.
 */
export function copyJournal(base: string, disk: Disk): void {
  quietly(() => {
    // Select only the output of the unit's processes. --unit would add systemd's own messages.
    const argv = [
      `_SYSTEMD_UNIT=${daemonUnit}`,
      '--output',
      'cat',
      '--lines',
      String(journalLines),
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
export function recordDaemonExit(
  { base, run }: Pick<HostPaths, 'base' | 'run'>,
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

/** Whether the daemon last ended with an error or by a signal. Throws errno errors. */
export function lastExitFailed(base: string): boolean {
  const exit = parseLastExit(readTextOrNull(nodePaths(base).lastExit) ?? '');
  return exit !== null && exit.exitCode !== 0;
}

/** Enough for a cluster of several thousand nodes, in bytes. */
const holdersBytesMax = 1 << 20;

/**
 * Copies the daemon's list of which node has which release, so that the guard can name a source when nothing can start.
 * Never throws: the guard then uses the previous list.
 */
export function copyHolders({ base, own }: Pick<HostPaths, 'base' | 'own'>, owner: Owner, disk: Disk): void {
  quietly(() => {
    const holders = parseHolders(readSmall(join(own, holdersFile), owner, holdersBytesMax));
    if (holders.length > 0) writeHolders(base, holders, disk);
  });
}
