/** Recognises an outdated copy of a repository: it lacks a snapshot that this cluster has saved in it. Pure. */
import { type Refusal, refusal } from '../../../base/refusal.ts';
import type { RepositoryIdentity, SnapshotInfo } from '../../../ports/snapshots.ts';
import { hostOf } from '../../../services/snapshots/retention.ts';
import type { LastSave } from '../stored.ts';
import { snapshotText } from './choose.ts';

const msOf = ({ at }: SnapshotInfo): number => Date.parse(at);

/** Ids do not count, because `restic copy` changes them. */
const reaches = (all: SnapshotInfo[], snapshot: SnapshotInfo): boolean =>
  all.some((one) => hostOf(one) === hostOf(snapshot) && msOf(one) >= msOf(snapshot));

/** Returns the saves, in any repository, that are newer than `chosen` and not listed. The newest is first. */
export const unlistedSaves = (
  saves: LastSave[],
  listed: SnapshotInfo[],
  chosen: SnapshotInfo | undefined,
): LastSave[] =>
  saves
    .filter(({ snapshot }) => (chosen === undefined || msOf(snapshot) > msOf(chosen)) && !reaches(listed, snapshot))
    .sort((one, two) => msOf(two.snapshot) - msOf(one.snapshot));

export interface Listing {
  snapshots: SnapshotInfo[];
  identity: RepositoryIdentity | undefined;
}

/** Returns the newest snapshot after `chosen` that the repository should have. Retention keeps each host's newest. */
export function findLacking(
  saves: LastSave[],
  { snapshots, identity }: Listing,
  chosen: SnapshotInfo | undefined,
): SnapshotInfo | undefined {
  const isKnown = identity !== undefined && saves.some(({ repositoryId }) => repositoryId === identity.id);
  const wentHere = ({ repositoryId, since, snapshot }: LastSave): boolean => {
    if (isKnown && repositoryId !== undefined) return repositoryId === identity.id;
    // A save from before 0.9.0 has no id, and the target of `restic copy` has its own. An earlier save to the original tells then.
    return snapshots.some((one) => hostOf(one) === hostOf(snapshot) && msOf(one) >= Date.parse(since));
  };
  return unlistedSaves(saves, snapshots, chosen).find(wentHere)?.snapshot;
}

export const lackingText = (lacking: SnapshotInfo): string =>
  `the repository lacks snapshot ${snapshotText(lacking)}, which this cluster has saved in it`;

export const copyAgain = ({ nodeId }: SnapshotInfo): string =>
  `if it is a copy, copy the repository that ${nodeId} used once more, and repeat the command`;

export function refuseStaleCopy(nodeId: string, lacking: SnapshotInfo, chosen: SnapshotInfo): Refusal {
  const next = `${copyAgain(lacking)}. To restore the older snapshot ${snapshotText(chosen)} instead, add the ID ${chosen.id.slice(0, 8)}`;
  return refusal('snapshots', nodeId, lackingText(lacking), 'a repository with the newest snapshot', next);
}
