/** The leader's part in retention: which snapshots a host may delete, and what lower settings would delete. Pure. */
import type { NodeInfo } from '../../ports/membership.ts';
import { defaultRetention, type Retention, type SnapshotInfo } from '../../ports/snapshots.ts';
import { protocol6Needs } from '../../release/service-spec.ts';
import { hostOf, keepAllMs, keptOf, newestBy } from '../../services/snapshots/retention.ts';
import type { Definition } from '../model/definition.ts';
import type { SnapshotSettings } from './api.ts';
import { defaultTimeOf } from './due.ts';
import { refuseOutdated } from './rules.ts';

/** Returns undefined for a host that has the current rules. */
export function pruneProblemOf(node: NodeInfo): string | undefined {
  const [outdated] = refuseOutdated([node], protocol6Needs, 'the current retention');
  return outdated && `${outdated.seen}, so old snapshots may pile up; ${outdated.next}`;
}

/**
 * Whether the rules of 0.6.0 keep all snapshots of the last 48 hours after one more. They keep one scheduled snapshot
 * for each day, and 48 hours touch three days.
 */
export function oldRulesSuffice(own: SnapshotInfo[], keep: Retention, now: string): boolean {
  const recent = own.filter(({ at }) => Date.parse(now) - Date.parse(at) < keepAllMs);
  const scheduled = recent.filter(({ reason }) => reason === 'schedule');
  const days = [now, ...scheduled.map(({ at }) => at)].map((at) => at.slice(0, 10));
  const keepsOthers = keep.days >= 2 || scheduled.length === recent.length;
  return keepsOthers && days.length <= keep.daily && new Set(days).size === days.length;
}

export const longerOf = (one: Retention, other: Retention): Retention => ({
  daily: Math.max(one.daily, other.daily),
  weekly: Math.max(one.weekly, other.weekly),
  monthly: Math.max(one.monthly, other.monthly),
  days: Math.max(one.days, other.days),
});

export type Policy = Pick<SnapshotSettings, 'at' | 'keep'>;

export const knownSettings = (definition: Definition): Definition['snapshotsOff'] =>
  definition.snapshots ?? definition.snapshotsOff ?? definition.formerSnapshots;

/** What a setup begins with. `saved` comes from a repository that is new to this cluster. */
export function policyBefore(definition: Definition, saved?: Policy): Policy {
  const { at = defaultTimeOf(definition.name), keep = defaultRetention } = knownSettings(definition) ?? saved ?? {};
  return { at, keep: longerOf(keep, saved?.keep ?? keep) };
}

/** Returns those that only `before` keeps after a scheduled snapshot at `nextMs`. Both lists are newest first. */
export function expiringOf(all: SnapshotInfo[], before: Retention, after: Retention, nextMs: number): SnapshotInfo[] {
  const at = new Date(nextMs).toISOString();
  const next = [...newestBy(all, hostOf).values()].map((one): SnapshotInfo => ({ ...one, at, reason: 'schedule' }));
  const [kept, stays] = [keptOf([...next, ...all], before, nextMs), keptOf([...next, ...all], after, nextMs)];
  return all.filter((one) => kept.has(one) && !stays.has(one));
}
