/** What root checks before it reboots the host or restarts a database. */
import { readFileSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { namesIn, orElse } from '../base/files.ts';
import { isRecord } from '../base/strict-fields.ts';
import { readUserTextOrNull } from '../base/user-text.ts';
import type { Systemctl } from '../systemd/systemctl.ts';

/** Reads a setting whose default is `true`. Any other value forbids, and 'invalid' is about the file. Never throws. */
export function readPermission(
  nodeConfig: string,
  setting: 'reboot' | 'restartDatabases',
): 'allowed' | 'forbidden' | 'invalid' {
  const config = orElse((): unknown => parse(readUserTextOrNull(nodeConfig) ?? ''), null);
  if (!isRecord(config)) return 'invalid';
  return config[setting] === undefined || config[setting] === true ? 'allowed' : 'forbidden';
}

/** By the beginning of the unit's name. An import of a database is a one-off command. */
export const workOnData = {
  'claudecluster-job@': 'a migration',
  'claudecluster-snapshot@': 'a snapshot, restore or rehearsal',
  'claudecluster-run-': 'a job or one-off command',
};

export interface ListedUnit {
  unit: string;
  /** '' if it belongs to none. */
  service: string;
  /** Its ActiveState. */
  state: string;
}

/** The units with these prefixes that run or wait for their start. Throws ClusterError 'service-manager'. */
export async function listUnits(systemctl: Systemctl, prefixes: string[]): Promise<ListedUnit[]> {
  const patterns = prefixes.map((prefix) => `${prefix}*.service`);
  const rows = (await systemctl(['list-units', '--plain', '--no-legend', '--full', ...patterns])).split('\n');
  return rows.flatMap((row) => {
    const [unit = '', , state = ''] = row.split(/\s+/);
    const service = /@([a-z0-9-]+)/.exec(unit)?.[1] ?? '';
    return unit === '' || state === 'failed' ? [] : { unit, service, state };
  });
}

/** Taking a lock to test it could make apt fail. apt holds the first one between its runs of dpkg. */
export function isDpkgLocked(root: string): boolean {
  const locks = [...readFileSync(join(root, 'proc/locks'), 'utf8').matchAll(/ (\d+) \w+:\w+:(\d+) /g)];
  const openFiles = (dir: string): string[] => namesIn(dir).map((fd) => orElse(() => readlinkSync(join(dir, fd)), ''));
  return ['/dpkg/lock-frontend', '/dpkg/lock'].some((file) => {
    const inode = orElse(() => String(statSync(join(root, 'var/lib', file), { bigint: true }).ino), '');
    // On btrfs and overlayfs, the table names another device than stat does.
    return locks.some(
      ([, pid = '', locked]) =>
        locked === inode && openFiles(join(root, 'proc', pid, 'fd')).some((path) => path.endsWith(file)),
    );
  });
}
