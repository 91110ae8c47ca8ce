/**
 * A worker *recycles* when it exits with 0 after some work, and expects to be started again. Its successor continues its
 * incarnation, so the trial, the soak and the count of crashes do not notice the change (design/instances.md).
 */
import type { ServiceProcess } from '../../../services/service-host.ts';
import { specOf } from '../files.ts';

/** A process that ends sooner has done no work, or has forked into the background. */
export const minWorkMs = 5_000;

/** Whether this exit recycles the process. A worker is a replica, or a `web` that has neither a port nor a quorum. */
export function isRecycling(
  base: string,
  { port, release, restartId }: ServiceProcess,
  { how, exitCode, why, ranMs = 0 }: { how: string; exitCode: number | null; why?: string; ranMs?: number },
): boolean {
  if (how !== 'itself' || exitCode !== 0 || why !== undefined || ranMs < minWorkMs || port !== null) return false;
  const isReplica = restartId !== undefined;
  return isReplica || specOf(base, release)?.quorum === undefined;
}

/** The field that makes a start the successor of a process that has recycled, if nothing else has changed. */
export function successionOf(previous: ServiceProcess | null, next: ServiceProcess): Pick<ServiceProcess, 'first'> {
  if (!previous?.recycled || next.state !== 'running') return {};
  if ((['release', 'secrets', 'series', 'restartId'] as const).some((key) => previous[key] !== next[key])) return {};
  const { incarnation, startedAtMs } = previous.first ?? previous;
  return { first: { incarnation, startedAtMs } };
}

/** Presents a worker and its successors as one process that runs throughout. `latest` keeps the actual start. */
export function asOneProcess<T extends ServiceProcess>(record: T): T {
  const { first, recycled, incarnation, startedAtMs } = record;
  if (first === undefined && !recycled) return record;
  return { ...record, ...first, latest: { incarnation, startedAtMs }, ...(recycled && { state: 'running', why: '' }) };
}
