/** Gives the process beside a share of the clients, and takes it away if that process fails (design/traffic.md). */
import { existsSync } from 'node:fs';
import { removeDurable } from '../../../base/files.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import type { HostRequest } from '../../../services/service-host.ts';
import { allows } from '../../../services/slot-transitions.ts';
import { saveEpoch } from '../../epoch.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { readProcess, runFile, specOf, writeRunFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { requireNotForbidden } from '../start/start-plan.ts';
import { beginCounting } from '../verdict/counting.ts';
import { findErrors, isAbout, readCounted } from '../verdict/counts.ts';
import { findUnhealthy, recordBesideFailure } from '../verdict/run.ts';
import { endBeside, notBesideError, writeOrder } from './slot-requests.ts';
import type { BesideOrder } from './slot-states.ts';
import { readBeside, readOpenOrder, readShare, recordOf, type Share } from './slots.ts';
import { asCanary } from './stored-slots.ts';
import { drain, routeTraffic, tryRouting } from './traffic.ts';

/** See the command `share`. Throws ClusterError, and errno errors. */
export async function setShare(deps: ServiceGuardDeps, request: HostRequest & { verb: 'share' }): Promise<void> {
  const { base, disk, service, bootId } = deps;
  const { updateId, incarnation, percent } = request;
  saveEpoch({ base, disk, nodeId: 'this node' }, request.epoch);
  await deps.unit.refresh?.().catch(() => {});
  const trial = openTrial(base);
  // A late duplicate finds that the traffic has moved.
  if (trial?.updateId === updateId || readProcess(deps)?.incarnation === incarnation) return;
  // The watcher is about to report that failure.
  if (findShareFailure(deps) !== undefined) return deps.unit.watch();
  const order = readOpenOrder(deps);
  if (percent === 0) {
    if (order?.updateId === updateId) removeDurable(runFile(deps, 'share.json'), disk);
    return routeTraffic(deps);
  }
  const beside = readBeside(deps);
  const runs = beside?.state === 'running' && beside.incarnation === incarnation && allows(beside.slotState, 'share');
  if (trial !== null || order?.updateId !== updateId || !runs)
    throw notBesideError(service, beside, `incarnation ${incarnation}`);
  requireNotForbidden(deps, order.release);
  if (beside.slotState !== 'canary') writeOrder(deps, asCanary(order));
  const counted = readCounted(deps);
  if (counted?.counts?.incarnation !== incarnation || !isAbout(counted, order))
    await beginCounting(deps, { ...request, release: order.release, isShare: true }, beside);
  const share: Share = { orderId: order.id, incarnation, percent, crashes: recordOf(deps, order)?.crashes ?? 0 };
  writeRunFile(deps, 'share.json', { ...share, bootId });
  if (readShare(deps) === null) {
    const next = 'free up disk space or make the disk writable';
    throw new ClusterError('disk', `cannot record the share of ${service}`, { next });
  }
  await deps.unit.watch();
  await routeTraffic(deps);
}

/** Why the process that was given a share must lose it. Never throws. */
function findShareFailure(deps: ServiceGuardDeps): Omit<NonNullable<Share['failure']>, 'atMs'> | undefined {
  const share = readShare(deps);
  if (share === null || share.failure !== undefined) return share?.failure;
  const { order, incarnation } = share;
  const record = recordOf(deps, order);
  if (record?.state === 'running' && record.incarnation === incarnation)
    return findUnhealthy(deps, incarnation) ?? findErrors(deps, order);
  const hasCrashed = record !== null && record.crashes > share.crashes;
  const how = record?.why || (hasCrashed && record.recentCrashes?.why);
  return { cause: hasCrashed ? 'boots' : 'operator', why: `it ended after it got the traffic${how ? `: ${how}` : ''}` };
}

/** Throws ClusterError 'refused' if the process beside has failed with its share, even if the watcher has not acted yet. */
export function requireSoundShare(deps: ServiceGuardDeps): void {
  const { why } = findShareFailure(deps) ?? {};
  if (why === undefined) return;
  throw new ClusterError('refused', `the new process of ${deps.service} has failed with its share of the clients`, {
    seen: why,
    next: `see its output: claudecluster logs ${deps.service}`,
  });
}

/**
 * For each poll of the watcher. Returns true while share.json exists, which makes systemd run the watcher. A watcher
 * that dies leaves each step to the next one. Throws ClusterError, and errno errors.
 */
export async function followShare(deps: ServiceGuardDeps, log: (line: string) => void): Promise<boolean> {
  const file = runFile(deps, 'share.json');
  if (!existsSync(file)) return false;
  // The trial judges the process now, and its deadlines must not wait for the proxy.
  if (openTrial(deps.base) !== null) return true;
  const share = readShare(deps);
  if (share === null) {
    await routeTraffic(deps);
    if (readShare(deps) === null) removeDurable(file, deps.disk);
    return existsSync(file);
  }
  const found = findShareFailure(deps);
  if (found === undefined) return true;
  const { order, ...stored } = share;
  const failure = { atMs: deps.clock.nowMs(), ...found };
  if (share.failure === undefined) {
    writeRunFile(deps, 'share.json', { ...stored, failure });
    log(`taking the share of the clients from releases/${order.release}: ${failure.why}`);
  }
  await endFailed(deps, order, failure);
  return true;
}

/** The clients return first. Then the evidence is collected, and the process finishes its requests and stops. */
async function endFailed(
  deps: ServiceGuardDeps,
  order: BesideOrder,
  { cause, why, atMs }: NonNullable<Share['failure']>,
): Promise<void> {
  if (readFields(runFile(deps, 'last-beside.json')).trialId !== order.id) {
    await tryRouting(deps);
    await recordBesideFailure(deps, order, { updateId: order.updateId, cause, why });
  }
  await routeTraffic(deps);
  const isDrained = await drain(deps, order.slot, 0);
  if (!isDrained && deps.clock.nowMs() - atMs < (specOf(deps.base, order.release)?.stopMs ?? 0)) return;
  // A request may have given the slot to another process meanwhile.
  if (readOpenOrder(deps)?.id === order.id) await endBeside(deps);
}
