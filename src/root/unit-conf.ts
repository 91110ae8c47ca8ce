/**
 * Turns a release's `unit.conf` (limits, variables and timeouts as `Key=value` below `[Service]`) into a drop-in for
 * the daemon's unit. systemd applies it as root, so the file is untrusted: only listed keys are allowed, and the
 * drop-in is regenerated. The guard sets it before each start, so it follows every update, rollback and power failure.
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Disk, errno, readTextOrNull, removeDurable } from '../base/files.ts';
import { describeTimeout, programLimitMs } from '../base/program-limit.ts';
import { ClusterError } from '../errors.ts';
import { afterTimeout } from '../systemd/systemctl.ts';
import { readSmall } from './as-owner.ts';

/** Relative to the release. */
export const unitConfFile = 'unit.conf';

/** The maximum file size, in bytes. */
export const unitConfBytesMax = 4_000;

interface Allowed {
  /** Describes the allowed values. */
  wanted: string;
  holds(value: string): boolean;
}

const between = (min: number, max: number, unit = ''): Allowed => ({
  wanted: `a whole number${unit} from ${min} to ${max}`,
  holds: (value) => /^\d{1,7}$/.test(value) && Number(value) >= min && Number(value) <= max,
});

/** The limit must leave enough memory for the guard and the daemon's start, or a rollback could not run. */
const memory: Allowed = {
  wanted: 'a size of at least 256M, in M or G',
  holds(value) {
    const [, number, unit] = /^(\d{1,6})([MG])$/.exec(value) ?? [];
    return number !== undefined && Number(number) * (unit === 'G' ? 1024 : 1) >= 256;
  },
};

/**
 * This is an allowlist because the guard runs as root with the unit's environment. Too many variables make the loader,
 * the shell, Node.js or OpenSSL load code or write files for a denylist to be safe.
 */
const variable: Allowed = {
  wanted:
    'NAME=value without spaces or quotes, where NAME is RELEASE_…, GOGC, GOMEMLIMIT, GOMAXPROCS, UV_THREADPOOL_SIZE or MALLOC_ARENA_MAX',
  holds: (value) =>
    /^(RELEASE_[A-Z0-9_]{1,60}|GOGC|GOMEMLIMIT|GOMAXPROCS|UV_THREADPOOL_SIZE|MALLOC_ARENA_MAX)=[A-Za-z0-9_.,:/@+=-]{0,200}$/.test(
      value,
    ),
};

const keys = new Map<string, Allowed>([
  ['LimitNOFILE', between(1_024, 1_048_576)],
  ['TasksMax', between(256, 100_000)],
  ['MemoryHigh', memory],
  ['MemoryMax', memory],
  ['CPUWeight', between(10, 10_000)],
  ['IOWeight', between(10, 10_000)],
  // The guard retries a restart for 100 s before it gives up.
  ['TimeoutStopSec', between(5, 60, ' of seconds')],
  // A busy host must not lose several voters at once.
  ['WatchdogSec', between(60, 3_600, ' of seconds')],
  ['Environment', variable],
]);

/** Returns the equivalent drop-in, or '' if there are no settings. Throws ClusterError 'refused', naming the key. */
export function dropInOf(text: string): string {
  const settings: string[] = [];
  const names = new Set<string>();
  let section = '';
  for (const [at, raw] of text.split('\n').entries()) {
    const line = raw.trim();
    if (line === '' || line.startsWith('#') || line.startsWith(';')) continue;
    const refuse = (why: string, wanted: string): ClusterError =>
      new ClusterError('refused', `the release's ${unitConfFile} ${why}`, {
        seen: `line ${at + 1}: ${JSON.stringify(line.slice(0, 80))}`,
        wanted,
        next: `remove it from ${unitConfFile} and rebuild the release; for host-specific settings, use \`systemctl edit claudecluster\``,
      });
    if (line.startsWith('[')) {
      if (line !== '[Service]') throw refuse('has a section that is not allowed', '[Service]');
      section = line;
      continue;
    }
    const [, key = '', value = ''] = /^([A-Za-z]{1,40})=(.*)$/.exec(line) ?? [];
    const allowed = keys.get(key);
    if (allowed === undefined) {
      const what = key === '' ? 'has a line that is not a setting' : `sets ${key}, which is not allowed`;
      throw refuse(what, `one of ${[...keys.keys()].join(', ')}`);
    }
    if (section === '') throw refuse(`sets ${key} outside of a section`, '[Service] before it');
    if (!allowed.holds(value)) throw refuse(`sets ${key} to a value that is not allowed`, allowed.wanted);
    const name = key === 'Environment' ? `${key}=${value.slice(0, value.indexOf('='))}` : key;
    if (names.has(name)) throw refuse(`sets ${name} twice`, 'once');
    names.add(name);
    settings.push(`${key}=${value}`);
  }
  return settings.length === 0 ? '' : `[Service]\n${settings.join('\n')}\n`;
}

/** Sorts before override.conf, so that an operator's `systemctl edit` takes precedence. */
const dropInFile = '10-release.conf';
/** Exists until systemd has reloaded the drop-in. systemd ignores it, because it does not end in .conf. */
const unreadFile = '.unread';

/** The drop-in of the release in `dir`; '' when it has none. Throws ClusterError 'refused'. */
function readDropIn(dir: string): string {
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
export async function requireAllowedUnit(dir: string, verify = verifyUnit): Promise<void> {
  const text = readDropIn(dir);
  if (text === '') return;
  const why = await verify(text);
  if (why === '') return;
  const next = "remove the settings that this host's systemd does not support, and rebuild the release";
  throw new ClusterError('refused', `this host's systemd rejects the release's ${unitConfFile}`, {
    seen: why,
    next,
  });
}

/** Returns systemd's first warning about a unit with these settings, or ''. Throws ClusterError 'service-manager'. */
function verifyUnit(text: string): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'claudecluster-unit-'));
  const name = 'claudecluster-release.service';
  const unit = join(dir, name);
  writeFileSync(unit, `${text}ExecStart=/bin/true\n`);
  const argv = ['verify', '--man=no', unit];
  return new Promise((resolve, reject) => {
    execFile(
      'systemd-analyze',
      argv,
      { timeout: programLimitMs, env: { PATH: '/usr/bin:/bin' } },
      (error, _, stderr) => {
        rmSync(dir, { recursive: true, force: true });
        const timeout = describeTimeout(error);
        if (timeout)
          return reject(new ClusterError('service-manager', `systemd-analyze ${timeout}`, { next: afterTimeout }));
        // An ignored setting does not fail the command, so read its warnings. Skip those about other units.
        resolve(stderr.split('\n').find((line) => line.includes(name)) ?? error?.message ?? '');
      },
    );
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
    const wanted = dir === null ? '' : readDropInOrEmpty(dir, log);
    await writeDropIn({ dropIns, disk, reload }, wanted);
  } catch (thrown) {
    log(`the release's ${unitConfFile} was not applied: ${String(thrown)}`);
  }
}

/** Makes `wanted` the unit's drop-in ('' removes it), and reloads systemd unless it has read that text. */
export async function writeDropIn({ dropIns, disk, reload }: Omit<DropInDeps, 'log'>, wanted: string): Promise<void> {
  const [path, unread] = [join(dropIns, dropInFile), join(dropIns, unreadFile)];
  if ((readTextOrNull(path) ?? '') === wanted && readTextOrNull(unread) === null) return;
  disk.mkdir(dropIns);
  if (readTextOrNull(unread) === null) disk.create(unread, '', 0o644);
  removeDurable(path, disk);
  if (wanted !== '') disk.create(path, wanted, 0o644);
  await reload();
  removeDurable(unread, disk);
}

/** An earlier package may have imported the release under looser rules. The release must still be able to start. */
function readDropInOrEmpty(dir: string, log: DropInDeps['log']): string {
  try {
    return readDropIn(dir);
  } catch (thrown) {
    log(String(thrown));
    return '';
  }
}
