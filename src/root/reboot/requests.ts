/** Root's answers to the daemon about a reboot. A request is one word, and root checks for itself what it can. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { quietly } from '../../base/files.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { drainProxy } from '../../guard/proxy/leave.ts';
import { type RebootFacts, rebootHoldMs } from '../../ports/reboots.ts';
import { hostPaths, rebootMarkOf, rebootNeedOf } from '../../systemd/host-paths.ts';
import { installedProxy } from '../../systemd/proxy.ts';
import { databaseRestartUnit } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { findOutdated } from '../database-restart/outdated.ts';
import { isDpkgLocked, listUnits, readPermission, workOnData } from '../interruptions.ts';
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

async function scan({ root, systemctl, bootedAtMs }: RebootRequestDeps): Promise<{ need: string }> {
  const need = findNeed(root, bootedAtMs());
  quietly(() => writeFileSync(rebootNeedOf(hostPaths(root).run), need));
  // The tarball has no trigger, and a failed run of apt leaves that of the package pending.
  if (findOutdated(root).length > 0) await systemctl(['start', '--no-block', databaseRestartUnit]).catch(() => '');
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
  const permission = readPermission(nodeConfig, 'reboot');
  if (permission === 'invalid') return { forbidden: { seen: `${nodeConfig} is invalid`, next: 'repair that file' } };
  if (permission === 'forbidden') {
    const next = 'reboot that host yourself and name only the others, or remove the setting';
    return { forbidden: { seen: `\`reboot\` in ${nodeConfig} forbids it`, next } };
  }
  const busy = (await runningWork(systemctl)) ?? (isDpkgLocked(root) && 'dpkg');
  return busy ? { busy } : {};
}

const workOfUnits = { ...workOnData, 'claudecluster-build-': 'a build' };

async function runningWork(systemctl: Systemctl): Promise<string | undefined> {
  const units = await listUnits(systemctl, Object.keys(workOfUnits));
  for (const [prefix, what] of Object.entries(workOfUnits)) {
    const found = units.find(({ unit }) => unit.startsWith(prefix));
    if (found !== undefined) return `${what} of ${found.service}`;
  }
  return undefined;
}
