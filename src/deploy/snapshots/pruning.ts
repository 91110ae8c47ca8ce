import { defaultRetention, type Retention, type SnapshotInfo } from '../../ports/snapshots.ts';
import { hostOf, keptOf, newestBy } from '../../services/snapshots/retention.ts';
import type { Definition } from '../model/definition.ts';
import type { SnapshotSettings } from './api.ts';
import { defaultTimeOf } from './due.ts';

export const longerOf = (one: Retention, other: Retention): Retention => ({
  daily: Math.max(one.daily, other.daily),
  weekly: Math.max(one.weekly, other.weekly),
  monthly: Math.max(one.monthly, other.monthly),
  days: Math.max(one.days, other.days),
});

export type Policy = Pick<SnapshotSettings, 'at' | 'keep' | 'rounds'>;

export const policyOf = ({ at, keep, rounds }: Policy): Policy => ({ at, keep, ...(rounds && { rounds }) });

export const knownSettings = (definition: Definition): Definition['snapshotsOff'] =>
  definition.snapshots ?? definition.snapshotsOff ?? definition.formerSnapshots;

/** What a setup begins with. `saved` comes from a repository that is new to this cluster. */
export function policyBefore(definition: Definition, saved?: Policy): Policy {
  const known: Partial<Policy> = knownSettings(definition) ?? saved ?? {};
  const { at = defaultTimeOf(definition.name), keep = defaultRetention, rounds = saved?.rounds } = known;
  const longer = rounds && { rounds: { ...rounds, days: Math.max(rounds.days, saved?.rounds?.days ?? 0) } };
  return { at, keep: longerOf(keep, saved?.keep ?? keep), ...longer };
}

/** Returns those that only `before` keeps after a scheduled snapshot at `nextMs`. Both lists are newest first. */
export function expiringOf(all: SnapshotInfo[], before: Retention, after: Retention, nextMs: number): SnapshotInfo[] {
  const at = new Date(nextMs).toISOString();
  const next = [...newestBy(all, hostOf).values()].map((one): SnapshotInfo => ({ ...one, at, reason: 'schedule' }));
  const [kept, stays] = [keptOf([...next, ...all], before, nextMs), keptOf([...next, ...all], after, nextMs)];
  return all.filter((one) => kept.has(one) && !stays.has(one));
}
