/**
 * Stand-ins for what the simulation imports and 0.1.0 lacks. Each behaves as 0.1.0 did: it verified no releases, accepted every
 * epoch, promoted no learners and had no streams from workers. Imports from src/ lead to the code of 0.1.0 (imports.ts).
 */
import { ClusterError } from '../../src/errors.ts';
import { admitEpoch as admitAnyEpoch } from '../../src/guard/epoch.ts';
import { parseProbation } from '../../src/guard/trial/probation-file.ts';
import { completeReleases } from '../../src/guard/trial/release-integrity.ts';
import { parseTrial } from '../../src/guard/trial/trial-file.ts';
import { damagedFile, linkedBy } from '../world/release-trees.ts';
import type { Host } from '../world/types.ts';

const nothing = async (): Promise<void> => undefined;

export const watchDamaged = nothing;
export const runSelfMaintenance = nothing;
export const noteCommitted = (): void => undefined;
export const committedHere = (): string[] => [];
export const readClusterEpoch = async (): Promise<number> => 0;

export const supersedeOlderLeader = nothing;
export const createAttached = (): null => null;
export const agreedProtocol = (): number => 1;
export const startVoterReconcilers = (): void => undefined;
export const workerMayFetch = (): boolean => true;

type Admit = (base: string, epoch: number, nodeId: string) => void;

/** 0.1.0 accepted every epoch that was not older than its stored one. */
export async function admitEpoch({ base, nodeId }: { base: string; nodeId: string }, epoch: number): Promise<void> {
  (admitAnyEpoch as unknown as Admit)(base, epoch, nodeId);
}

/** `damage` is readable but not enumerable, so it stays out of health responses. */
const looked = Object.defineProperty({}, 'damage', { value: [] });

export const createReleaseVerifier = (): object => ({ damaged: () => '', looked: () => looked, run: nothing });

export async function verifyNodeReleases(): Promise<never> {
  throw new ClusterError('usage', '0.1.0 does not verify releases');
}

/** Its supervisor runs the code that it was started with until it ends. */
export const takesOver = false;

/** Returns the release whose guard the supervisor runs, as src/node/supervise-guard.ts of 0.1.0 chose it. */
export function guardOf(host: Host): string | null {
  const { entries } = host.disk.root;
  const file = entries.get('trial.json') ?? entries.get('trial.ending.json');
  const trial = file?.kind === 'file' ? parseTrial(file.text) : null;
  const [dist, bak] = [linkedBy(host, 'dist'), linkedBy(host, 'dist.bak')];
  const suspect = file === undefined ? null : (trial?.release ?? (bak === dist ? null : dist));
  const complete = completeReleases(host.base);
  const counted = entries.get('probation.json') ?? entries.get('probation.ending.json');
  const previous = counted?.kind === 'file' ? (parseProbation(counted.text)?.previous ?? null) : null;
  const named = file === undefined ? [previous, dist, bak] : [bak, trial?.knownGood ?? null];
  const trusted = [...named, ...complete].filter((hash) => hash !== suspect && complete.includes(hash ?? ''));
  return (
    [...new Set(trusted)].slice(0, 3).find((hash) => hash !== null && !damagedFile(host, hash, 'guard.js')) ?? null
  );
}
