/** What the plan of a restore says about the major version of PostgreSQL. Pure. */
import { type Refusal, refusal } from '../../../base/refusal.ts';
import { ClusterError } from '../../../errors.ts';
import type { HostMajors } from '../../../ports/snapshots.ts';
import { chooseMajor } from '../../../services/postgres-major.ts';
import type { RestorePlan } from '../api.ts';

interface VersionInput extends HostMajors {
  nodeId: string;
  /** Of the dump. Absent without one. */
  saved: number | undefined;
  asked: number | undefined;
}

export interface VersionPlan extends Pick<RestorePlan, 'postgres'> {
  refusals: Refusal[];
}

export function planVersion(input: VersionInput): VersionPlan {
  const { nodeId, saved, asked, postgresMajors: installed = [], currentMajor: current } = input;
  const refuse = (seen: string, next: string): VersionPlan => ({
    refusals: [refusal('snapshots', nodeId, seen, 'a version of PostgreSQL that can load the snapshot', next)],
  });
  if (saved === undefined)
    return asked === undefined ? { refusals: [] } : refuse('the snapshot has no PostgreSQL', 'leave out --postgres');
  // A host of 0.9.0 names none. A host that has none gets a second plan after the installation.
  if (installed.length === 0) return { refusals: [] };
  try {
    const major = chooseMajor(saved, installed, { asked, current });
    const why = major === asked ? 'asked' : major === current ? 'current' : major === saved ? 'saved' : 'newest';
    return { postgres: { major, saved, ...(current && { current }), why }, refusals: [] };
  } catch (thrown) {
    if (!(thrown instanceof ClusterError)) throw thrown;
    return refuse(thrown.message, thrown.detail.next ?? '');
  }
}
