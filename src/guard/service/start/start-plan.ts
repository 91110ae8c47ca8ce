/** The plan and the record of one start, which `web`, the slots and the replicas share. */

import { quietly, removeDurable } from '../../../base/files.ts';
import { shorten } from '../../../base/shorten.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { ServiceSpec, Slot } from '../../../ports/services.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { type ProcessRecord, processFile, runFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { whyBarred } from './floor.ts';
import { openForApplication } from './registry-logins.ts';
import { whySealed } from './seal.ts';

/** Plain text. */
export type Secrets = Record<string, string>;

export interface StartPlan {
  incarnation: string;
  release: string;
  /**
   * null: run nothing until the next restart. `why` has the reason. `spec` is that of `specOfProcess`. With
   * `isPortTaken`, the service manager fails this start with `takenPortError`, and repeats it as after any crash.
   */
  run: { dir: string; spec: ServiceSpec; port: number | null; secrets: Secrets; isPortTaken?: true } | null;
  /** If the instance runs, but its `web` is in a slot or on other hosts: what the checks need. */
  withoutWeb?: { spec: ServiceSpec; secrets: Secrets };
  why: string;
  /** What the guard did, for the log. */
  notes: string[];
}

/**
 * Returns why no process of the release may start, with the remedy, or ''. The starts of `web`, of a slot and of a replica
 * all ask here, and a process that already runs keeps running. Never throws.
 */
export function whyForbidden(deps: ServiceGuardDeps, release: string): string {
  return whySealed(deps, release) || whyBarred(deps.base, release);
}

/** For the requests that would start a process, a job or a run. Throws ClusterError 'refused'. */
export function requireNotForbidden(deps: ServiceGuardDeps, release: string): void {
  const why = whyForbidden(deps, release);
  if (why !== '') throw new ClusterError('refused', `cannot start ${deps.service}: ${why}`);
}

/**
 * The mark for the record and the plan of a start. The proxy cannot tell who answers on a port, so it would give the
 * visitors' requests to the other program. The process must not run either: nothing would route to it if it got the port
 * later.
 */
export function markTakenPort(
  { unit }: ServiceGuardDeps,
  { spec, port }: { spec: ServiceSpec; port: number | null },
  slot?: Slot,
): { isPortTaken?: true } {
  const isProxied = spec.domain !== undefined || unit.proxy?.hasSite?.() === true;
  return port !== null && isProxied && unit.isPortTaken?.(port, slot) ? { isPortTaken: true } : {};
}

type NextStart = Pick<ProcessRecord, 'release' | 'trialId' | 'why' | 'whyCode'> & { revision: string };

/** The record of a start, with what carries over from the previous one. It runs nothing unless `why` is ''. */
export function nextRecord(
  { clock, bootId }: ServiceGuardDeps,
  previous: ProcessRecord | null,
  { release, revision, trialId, why, whyCode = 'other' }: NextStart,
): ProcessRecord {
  const { crashes, byHand, portWasTaken } =
    trialId !== '' && previous?.trialId === trialId ? previous : { crashes: 0, byHand: false, portWasTaken: false };
  const continues = trialId === '' && previous?.release === release && (previous.secrets ?? '') === revision;
  return {
    incarnation: clock.randomId(16),
    release,
    state: why === '' ? 'running' : 'stopped',
    why,
    whyCode,
    startedAtMs: clock.nowMs(),
    port: null,
    ...(revision === '' ? {} : { secrets: revision }),
    ...(continues && previous.recentCrashes && { recentCrashes: previous.recentCrashes }),
    bootId,
    trialId,
    counted: false,
    crashes,
    byHand,
    portWasTaken,
    ...(crashes > 0 && { outOfMemory: previous?.outOfMemory }),
  };
}

export const runsNothing = (release: string, why: string): StartPlan => ({
  incarnation: '-',
  release,
  run: null,
  why,
  notes: [],
});

export function retire(deps: ServiceGuardDeps, replica: string): StartPlan {
  quietly(() => removeDurable(runFile(deps, processFile(replica)), deps.disk));
  return runsNothing(emptyRelease, `${replica} has ended on this node`);
}

export function decrypt(deps: ServiceGuardDeps, revision: string): { secrets: Secrets; problem: string } {
  try {
    return { secrets: openForApplication(deps, revision), problem: '' };
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return { secrets: {}, problem: shorten([message, detail.next].filter(Boolean).join('; next: '), 500) };
  }
}
