/** Root's answers to the daemon about a reboot. A request is one word, and root checks for itself what it can. */
import { existsSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { orElse, quietly } from '../../base/files.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { readUserTextOrNull } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import { drainProxy } from '../../guard/proxy/leave.ts';
import { type RebootFacts, rebootHoldMs } from '../../ports/reboots.ts';
import { hostPaths, rebootMarkOf, rebootNeedOf } from '../../systemd/host-paths.ts';
import { installedProxy } from '../../systemd/proxy.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { findNeed } from './need.ts';

export interface RebootRequestDeps {
  /** The root directory. */
  root: string;
  systemctl: Systemctl;
  /** By the wall clock. */
  bootedAtMs(): number;
}

/** Throws ClusterError and errno errors. */
export async function answerRebootRequest(deps: RebootRequestDeps, request: unknown): Promise<object> {
  const verb = isRecord(request) && Object.keys(request).length === 1 && request.verb;
  if (verb === 'need') return scan(deps);
  if (verb === 'inspect') return inspect(deps);
  if (verb === 'drain') await drainProxy(installedProxy(hostPaths(deps.root)), rebootHoldMs);
  else if (verb === 'reboot') await reboot(deps);
  else throw new ClusterError('usage', 'invalid request about a reboot');
  return {};
}

function scan({ root, bootedAtMs }: RebootRequestDeps): { need: string } {
  const need = findNeed(root, bootedAtMs());
  quietly(() => writeFileSync(rebootNeedOf(hostPaths(root).run), need));
  return { need };
}

async function reboot(deps: RebootRequestDeps): Promise<void> {
  const mark = rebootMarkOf(hostPaths(deps.root).run);
  if (existsSync(mark)) return;
  const { forbidden, busy } = await inspect(deps);
  if (forbidden) throw new ClusterError('refused', 'this host does not reboot on request', forbidden);
  if (busy) throw new ClusterError('unavailable', `this host is busy with ${busy}`);
  writeFileSync(mark, '');
  try {
    await deps.systemctl(['reboot']);
  } catch (thrown) {
    // The shutdown itself may have cut the answer off.
    const state = await deps.systemctl(['show', '--value', '--property=SystemState']).catch(() => '');
    if (state.trim() === 'stopping') return;
    rmSync(mark);
    throw thrown;
  }
}

async function inspect({ root, systemctl }: RebootRequestDeps): Promise<Pick<RebootFacts, 'forbidden' | 'busy'>> {
  const { nodeConfig } = hostPaths(root);
  const config = orElse((): unknown => parse(readUserTextOrNull(nodeConfig) ?? ''), null);
  if (!isRecord(config)) return { forbidden: { seen: `${nodeConfig} is invalid`, next: 'repair that file' } };
  if (config.reboot !== undefined && config.reboot !== true) {
    const next = 'reboot that host yourself and name only the others, or remove the setting';
    return { forbidden: { seen: `\`reboot\` in ${nodeConfig} forbids it`, next } };
  }
  const busy = (await runningWork(systemctl)) ?? (isDpkgLocked(root) && 'dpkg');
  return busy ? { busy } : {};
}

/** By the unit's name. An import of a database is a one-off command. */
const workOfUnits = {
  'claudecluster-job@': 'a migration',
  'claudecluster-snapshot@': 'a snapshot, restore or rehearsal',
  'claudecluster-run-': 'a job or one-off command',
  'claudecluster-build-': 'a build',
};

async function runningWork(systemctl: Systemctl): Promise<string | undefined> {
  const patterns = Object.keys(workOfUnits).map((prefix) => `${prefix}*.service`);
  // It lists the units that are active, have failed, or wait for their start.
  const rows = (await systemctl(['list-units', '--plain', '--no-legend', '--full', ...patterns])).split('\n');
  for (const [prefix, what] of Object.entries(workOfUnits)) {
    const row = rows.find((one) => one.startsWith(prefix) && one.split(/\s+/)[2] !== 'failed');
    if (row !== undefined) return `${what} of ${/@([a-z0-9-]+)/.exec(row)?.[1]}`;
  }
  return undefined;
}

/** Taking a lock to test it could make apt fail. apt holds the first one between its runs of dpkg. */
function isDpkgLocked(root: string): boolean {
  const locks = [...readFileSync(join(root, 'proc/locks'), 'utf8').matchAll(/ (\d+) \w+:\w+:(\d+) /g)];
  const openFiles = (dir: string): string[] =>
    orElse(() => readdirSync(dir), []).map((fd) => orElse(() => readlinkSync(join(dir, fd)), ''));
  return ['/dpkg/lock-frontend', '/dpkg/lock'].some((file) => {
    const inode = orElse(() => String(statSync(join(root, 'var/lib', file), { bigint: true }).ino), '');
    // On btrfs and overlayfs, the table names another device than stat does.
    return locks.some(
      ([, pid = '', locked]) =>
        locked === inode && openFiles(join(root, 'proc', pid, 'fd')).some((path) => path.endsWith(file)),
    );
  });
}
