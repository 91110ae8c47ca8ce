/** Starts and stops the service supervisor of a node from another process. */
import { spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isSameProcess, readBootId } from '../../base/boot.ts';
import { orElse, quietly } from '../../base/files.ts';
import { lockHolder } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { recordedReplicas } from '../../guard/service/replicas.ts';
import type { Clock } from '../../ports/clock.ts';
import { slots } from '../../ports/services.ts';
import { endFamily, membersOf, scanProcesses } from '../../services/process-tracking.ts';
import { hostContract } from '../../systemd/host-package.ts';
import { supervisorLock } from '../node/ownership.ts';
import { networkVariables } from './builds.ts';
import { familyFiles, recordedFamily, serviceNames, servicePaths, supervisorPaths } from './layout.ts';
import { shutdownGraceMs } from './runner.ts';

export const supervisorArgv = (base: string, program: readonly string[]): string[] => [
  ...program,
  'supervise',
  '--services-of',
  base,
];
/** For a child of the service supervisor, which outlives updates. They remove the release that it was started from. */
export const childArgv = (base: string, program: readonly string[]): string[] =>
  supervisorArgv(
    base,
    existsSync(program.at(-1) ?? '') ? program : [process.execPath, join(nodePaths(base).dist, 'index.js')],
  );
export const keeperArgv = (base: string, program: readonly string[]): string[] => [
  ...childArgv(base, program),
  '--image-network',
];
export const hasNodeSupervisor = (base: string): boolean => lockHolder(supervisorLock(base)) !== null;
export const hasServiceSupervisor = (base: string): boolean => lockHolder(supervisorPaths(base).lock) !== null;

/** The text in its lock. A supervisor stands for a package of that contract. */
export const supervisorActivity = `supervise services with contract ${hostContract}`;

/**
 * Returns the contract of a supervisor that has outlived an update, and undefined for a current or newer one. One that
 * names none has the lowest.
 */
export function olderSupervisorContract(base: string): number | undefined {
  const holder = lockHolder(supervisorPaths(base).lock);
  if (holder === null) return undefined;
  const contract = Number(/ with contract (\d+)$/.exec(holder.what)?.[1] ?? 1);
  return contract < hostContract ? contract : undefined;
}

/** Starts it in a new session, so that it outlives the daemon. If two start at once, one exits. Never throws. */
export function startServiceSupervisor(base: string, program: readonly string[]): void {
  if (hasServiceSupervisor(base) || !hasNodeSupervisor(base)) return;
  const [file = '', ...args] = supervisorArgv(base, program);
  const log = orElse<number | 'ignore'>(() => openSync(supervisorPaths(base).log, 'a', 0o600), 'ignore');
  quietly(() => {
    const child = spawn(file, args, {
      cwd: '/',
      env: { PATH: process.env.PATH, ...networkVariables() },
      detached: true,
      stdio: ['ignore', log, log],
    });
    child.on('error', () => {}).unref();
  });
  if (log !== 'ignore') closeSync(log);
}

/** Ends the service supervisor and all services. Stop the node first. */
export async function stopServiceSupervisor(base: string, clock: Clock): Promise<void> {
  const holder = lockHolder(supervisorPaths(base).lock);
  if (holder !== null) {
    quietly(() => process.kill(holder.pid, 'SIGTERM'));
    const untilMs = clock.nowMs() + shutdownGraceMs + 5_000;
    while (isSameProcess(holder) && clock.nowMs() < untilMs) await clock.sleep(50);
    if (isSameProcess(holder)) quietly(() => process.kill(holder.pid, 'SIGKILL'));
  }
  await endLeftovers(base, clock);
}

/** Ends the services, checks, jobs and proxy of a supervisor that was killed. */
export async function endLeftovers(base: string, clock: Clock): Promise<void> {
  const all = serviceNames(base).map((name) => servicePaths(base, name));
  if (all.length === 0) return;
  const table = scanProcesses();
  const recorded = all.flatMap((paths) => {
    const replicas = orElse(() => recordedReplicas({ base: paths.base, bootId: readBootId() }), []);
    return [undefined, ...slots, ...replicas].map((replica) => ({ paths, replica }));
  });
  const ofProcesses = recorded.map(({ paths, replica }) => {
    const family = recordedFamily(paths, replica);
    // The record may be old, and another session may have had the same id since.
    return { ...family, main: family.main !== null && isSameProcess(family.main) ? family.main : null };
  });
  const marks = new Set(
    table.map(({ mark }) => mark).filter((mark) => all.some(({ base }) => mark.startsWith(`${base}/`))),
  );
  marks.add(supervisorPaths(base).proxyMark).add(supervisorPaths(base).assetsMark);
  const families = [...ofProcesses, ...[...marks].map((mark) => ({ mark, main: null, known: [] }))];
  const alive = families.filter((family) => membersOf(family, table).length > 0);
  await Promise.all(alive.map((family) => endFamily(family, () => 2_000, clock)));
  for (const { paths, replica } of recorded) quietly(() => rmSync(familyFiles(paths, replica).main));
}
