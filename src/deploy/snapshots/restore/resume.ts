/** `snapshots resume` ends the waits that a restore has begun. Afterwards the leader watches for the old server. */
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import { bestEffort } from '../../../rollout/attempt.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { amendDefinition } from '../../5-record/amend-definition.ts';
import type { Definition } from '../../model/definition.ts';
import type { SnapshotRequest } from '../api.ts';
import { listSaves } from '../control.ts';
import { hourMs } from '../due.ts';
import { throwFirst } from '../rules.ts';
import { readClusterId } from '../tasks.ts';
import { snapshotText } from './choose.ts';
import { backgroundWorkOf } from './copied-data.ts';
import { existing } from './gather.ts';
import { findNewSave, newestByCluster, recordNewSave, watchedClusters } from './other-clusters.ts';
import {
  awaitsResume,
  isReplacingData,
  type OtherClusters,
  pruningWaits,
  type Restores,
  refuseDuringRestore,
  resumeCommand,
  workersWait,
} from './state.ts';

/** Throws ClusterError, and 'refused' while the old server may be alive. */
export async function resume(
  deps: GatherDeps,
  { service, acceptLoss }: SnapshotRequest<'resume'>,
  epoch: number,
): Promise<{ resumed: string[] }> {
  const definition = await existing(deps, service);
  throwFirst(refuseDuringRestore(definition));
  if (definition.restore === undefined) return { resumed: [] };
  const otherClusters = await checkOtherClusters(deps, definition, epoch, acceptLoss === true);
  const ended: Partial<Restores> = {
    ...(pruningWaits(definition) && { pruning: 'all' }),
    ...(workersWait(definition) && { copied: undefined, resumedAt: deps.clock.wallIso() }),
    ...(otherClusters && { otherClusters }),
  };
  if (Object.keys(ended).length === 0) return { resumed: [] };
  await amendDefinition(deps, service, epoch, ({ restore, ...stored }) => {
    // The repository takes time to read, and another restore begins its own waits.
    if (restore === undefined || restore.latest.id !== definition.restore?.latest.id)
      throw new ClusterError('conflict', `${service} has just changed`, { next: 'run the command again' });
    return { definition: { ...stored, restore: { ...restore, ...ended } } };
  });
  const work = workersWait(definition) ? backgroundWorkOf(definition) : [];
  return { resumed: [...work, ...(pruningWaits(definition) ? ['pruning'] : [])] };
}

/** Returns the snapshots that count as known from now on, or undefined if that does not change. */
async function checkOtherClusters(
  deps: GatherDeps,
  definition: Definition,
  epoch: number,
  isAccepted: boolean,
): Promise<OtherClusters | undefined> {
  const { name: service, restore, snapshots } = definition;
  const isWaiting = pruningWaits(definition);
  // A restore of 0.9.0 has recorded only its own time.
  const others =
    restore?.otherClusters ?? (restore && isWaiting ? { since: restore.latest.startedAt, known: {} } : null);
  if (others === null || !(isWaiting || others.saved || isAccepted)) return undefined;
  const since = deps.clock.wallIso();
  const all = await (snapshots === undefined ? [] : listSaves(deps, epoch, definition).catch(asClusterError));
  if (all instanceof ClusterError) {
    if (isAccepted) return { since, known: {} };
    throw refuseUnreadable(service, all);
  }
  const saved = findNewSave(others, all, await readClusterId(deps)) ?? others.saved;
  if (saved && !isAccepted) throw refuseNewSave(definition, saved);
  return { since, known: newestByCluster(all) };
}

function refuseUnreadable(service: string, cause: ClusterError): ClusterError {
  const overrule = `if the old server is off, run ${resumeCommand(service, '--accept-loss')}`;
  const detail = { seen: cause.message, next: [cause.detail.next, overrule].filter(Boolean).join('; or ') };
  return new ClusterError('refused', `cannot check whether another cluster still saves ${service}`, detail, cause);
}

function refuseNewSave(definition: Definition, saved: SnapshotInfo): ClusterError {
  const { name: service } = definition;
  const risk = awaitsResume(definition) && !saved.final ? 'jobs could run twice, and ' : '';
  const restore = `\`claudecluster snapshots restore ${service} ${saved.id.slice(0, 8)}\``;
  return new ClusterError('refused', `another cluster has saved ${service} since its restore began`, {
    seen: `snapshot ${snapshotText(saved)}, so ${risk}that server may have newer data`,
    next: `make sure that ${service} is off there. Then take that data with ${restore} and repeat this command, or keep this cluster's data with ${resumeCommand(service, '--accept-loss')}`,
  });
}

/** An old server most likely returns soon, so the pause between two checks grows with the time since the resume, ms. */
const pauseMsAfter = (ageMs: number): number => Math.min(hourMs, Math.max(30_000, ageMs / 10));

/** The function reads the repositories of resumed services in the background, one at a time, and no others (P12). */
export function createClusterWatch(deps: GatherDeps): (definitions: Definition[], epoch: number) => void {
  const { clock } = deps;
  /** By the monotonic clock. */
  const checkedMs = new Map<string, number>();
  let isBusy = false;
  const isDue = (definition: Definition): boolean => {
    const others = watchedClusters(definition);
    if (others === undefined) checkedMs.delete(definition.name);
    if (others === undefined || isReplacingData(definition)) return false;
    const lastMs = checkedMs.getOrInsertComputed(definition.name, () => clock.nowMs());
    return clock.nowMs() - lastMs >= pauseMsAfter(Date.parse(clock.wallIso()) - Date.parse(others.since));
  };
  const check = async (definition: Definition, epoch: number): Promise<void> => {
    const { name: service } = definition;
    isBusy = true;
    // The service's own snapshots report a repository that cannot be read.
    await bestEffort(() => recordNewSave(deps, definition, epoch, () => listSaves(deps, epoch, definition)));
    checkedMs.set(service, clock.nowMs());
    isBusy = false;
  };
  return (definitions, epoch) => {
    const [due] = definitions.filter(isDue);
    if (due !== undefined && !isBusy) void check(due, epoch);
  };
}
