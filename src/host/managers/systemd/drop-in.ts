/**
 * A release's own limits, variables and timeouts for the daemon's unit (unit-conf.ts). They are set right before each start, by
 * who decides what is started: so they come with a release and go back with it, whoever took it back, and after a power cut.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Disk, errno, readTextOrNull, removeDurable } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { readSmall } from './as-owner.ts';
import { dropInOf, unitConfBytesMax, unitConfFile } from './unit-conf.ts';

/** Sorts before override.conf, so that an operator's `systemctl edit` takes precedence. */
const dropInFile = '10-release.conf';
/** Exists until systemd has reloaded the drop-in. systemd ignores it, because it does not end in .conf. */
const unreadFile = '.unread';

/** The drop-in of the release in `dir`; '' when it has none. Throws ClusterError 'refused'. */
function dropInIn(dir: string): string {
  const us = { uid: process.geteuid?.() ?? 0, gid: process.getegid?.() ?? 0 };
  let text: string;
  try {
    text = readSmall(join(dir, unitConfFile), us, unitConfBytesMax);
  } catch (cause) {
    if (errno(cause) === 'ENOENT') return '';
    throw new ClusterError('refused', `the release's ${unitConfFile} cannot be read`, { seen: String(cause) }, cause);
  }
  return dropInOf(text);
}

/** Throws ClusterError 'refused' if this host does not accept the `unit.conf` of the release in `dir`. */
export async function needAllowedUnit(dir: string, verify = verifyUnit): Promise<void> {
  const text = dropInIn(dir);
  if (text === '') return;
  const why = await verify(text);
  if (why === '') return;
  const next = "remove the settings that this host's systemd does not support, and rebuild the release";
  throw new ClusterError('refused', `this host's systemd rejects the release's ${unitConfFile}`, {
    seen: why,
    next,
  });
}

/** Returns systemd's first warning about a unit with these settings, or ''. */
function verifyUnit(text: string): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'claudecluster-unit-'));
  const name = 'claudecluster-release.service';
  const unit = join(dir, name);
  writeFileSync(unit, `${text}ExecStart=/bin/true\n`);
  const argv = ['verify', '--man=no', unit];
  return new Promise((resolve) => {
    execFile('systemd-analyze', argv, { timeout: 20_000, env: { PATH: '/usr/bin:/bin' } }, (error, _, stderr) => {
      rmSync(dir, { recursive: true, force: true });
      // An ignored setting does not fail the command, so read its warnings. Skip those about other units.
      resolve(stderr.split('\n').find((line) => line.includes(name)) ?? error?.message ?? '');
    });
  });
}

export interface DropInDeps {
  /** The runtime drop-in directory of the daemon's unit. */
  dropIns: string;
  disk: Disk;
  /** Makes systemd reload its units. */
  reload(): Promise<unknown>;
  log(text: string): void;
}

/**
 * Applies the settings of the release in `dir` (null: none) to the unit's next process, replacing earlier ones. Never
 * rejects, because the daemon must start in any case. A failure is retried before the next start.
 */
export async function setDropIn({ dropIns, disk, reload, log }: DropInDeps, dir: string | null): Promise<void> {
  try {
    const wanted = dir === null ? '' : takenOrNone(dir, log);
    const [path, unread] = [join(dropIns, dropInFile), join(dropIns, unreadFile)];
    if ((readTextOrNull(path) ?? '') === wanted && readTextOrNull(unread) === null) return;
    disk.mkdir(dropIns);
    if (readTextOrNull(unread) === null) disk.create(unread, '', 0o644);
    removeDurable(path, disk);
    if (wanted !== '') disk.create(path, wanted, 0o644);
    await reload();
    removeDurable(unread, disk);
  } catch (thrown) {
    log(`the release's ${unitConfFile} was not applied: ${String(thrown)}`);
  }
}

/** An earlier package may have imported the release under looser rules. The release must still be able to start. */
function takenOrNone(dir: string, log: DropInDeps['log']): string {
  try {
    return dropInIn(dir);
  } catch (thrown) {
    log(String(thrown));
    return '';
  }
}
