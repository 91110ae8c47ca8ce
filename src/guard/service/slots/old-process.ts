/** Follows the old process of `web` after its deployment has ended: it stops, is killed, or is stuck (design/traffic.md). */
import { existsSync } from 'node:fs';
import { quietly, removeDurable } from '../../../base/files.ts';
import { isCount, readFields } from '../../../base/strict-fields.ts';
import { type OldProcess, stopLimitMs } from '../../../ports/conditions.ts';
import type { Slot } from '../../../ports/services.ts';
import type { BesideProcess } from '../../../services/service-host.ts';
import { runFile, specOf, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import { readSlotStates } from './slots.ts';

/** A kill is reported for this long, or until the next old process stops. */
const killReportedMs = 600_000;

/** Call it when a slot has ended on request. A release that has failed is in the report of its deployment. Never throws. */
export function recordOldExit(deps: ServiceGuardDeps, slot: Slot, end: 'exited' | 'killed'): void {
  const state = readSlotStates(deps)[slot];
  if (state.name !== 'stopping' || state.cause !== 'replaced') return;
  const file = runFile(deps, 'killed.json');
  if (end === 'killed') {
    const stopMs = specOf(deps.base, state.record.release)?.stopMs ?? 0;
    writeRunFile(deps, 'killed.json', { bootId: deps.bootId, atMs: deps.clock.nowMs(), stopMs });
  } else if (existsSync(file)) quietly(() => removeDurable(file, deps.disk));
}

/** Never throws. */
export function findOldProcess(
  files: InstanceFiles,
  beside: BesideProcess | null,
  nowMs: number,
): OldProcess | undefined {
  if (beside?.stoppingSinceMs !== undefined) {
    const stopMs = specOf(files.base, beside.release)?.stopMs ?? 0;
    return { state: nowMs - beside.stoppingSinceMs < stopLimitMs(stopMs) ? 'stopping' : 'stuck', stopMs };
  }
  const file = runFile(files, 'killed.json');
  if (!existsSync(file)) return undefined;
  const { bootId, atMs, stopMs } = readFields(file);
  const isRecent = bootId === files.bootId && isCount(atMs) && nowMs - atMs < killReportedMs;
  return isRecent && isCount(stopMs) ? { state: 'killed', stopMs } : undefined;
}
