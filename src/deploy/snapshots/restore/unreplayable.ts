/** Only the major version and the architecture that wrote PostgreSQL's log can replay it. Pure. */
import { type Refusal, refusal } from '../../../base/refusal.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { MomentSources } from '../../../ports/moments.ts';
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import { hostOf } from '../../../services/snapshots/retention.ts';
import { secondOf } from './moment.ts';

export interface Unreplayable {
  seen: string;
  /** Completes "to replay it,". */
  remedy: string;
  /** The newest snapshot of the same host before the moment. Any later version loads its dump. */
  snapshot: SnapshotInfo | undefined;
}

/** @param majors those on the host. Without any, the plan is made again after their installation */
export function whyNoReplay(
  { postgres }: MomentSources,
  { nodeId, platform }: NodeInfo,
  majors: number[] = [],
): Omit<Unreplayable, 'snapshot'> | undefined {
  if (postgres?.kind !== 'replay') return undefined;
  const { arch, major } = postgres;
  if (platform !== undefined && platform.arch !== arch)
    return {
      seen: `the log of PostgreSQL is from ${arch}, and ${nodeId} is ${platform.arch}`,
      remedy: `restore on a host with ${arch}`,
    };
  if (majors.length === 0 || majors.includes(major)) return undefined;
  return {
    seen: `the log is from PostgreSQL ${major}, and ${nodeId} has PostgreSQL ${majors.join(' and ')}`,
    remedy: `install postgresql-${major} on ${nodeId} (apt.postgresql.org has every version), or restore on the former distribution`,
  };
}

/** `all` has the newest first. */
export const snapshotBefore = (all: SnapshotInfo[], snapshot: SnapshotInfo): SnapshotInfo | undefined =>
  all.find((one) => hostOf(one) === hostOf(snapshot) && one.at <= snapshot.at);

/** The release belongs to the schema, so it comes from the snapshot too. The other parts lose nothing. */
export function withDumpOf({ id, at }: SnapshotInfo, sources: MomentSources): MomentSources {
  return { ...sources, release: { id, at }, postgres: { kind: 'dump', id, at } };
}

/** Returns undefined unless a dump takes the place of the replay. */
export function lossText(sources: MomentSources | undefined, why: Unreplayable | undefined): string | undefined {
  if (why === undefined || sources?.postgres?.kind !== 'dump') return undefined;
  const lost = `from ${secondOf(sources.postgres.at)} to ${secondOf(sources.at)} UTC`;
  return `PostgreSQL lacks its writes ${lost}, because ${why.seen}. To replay them, ${why.remedy}`;
}

export function refuseReplay(
  nodeId: string,
  sources: MomentSources | undefined,
  why: Unreplayable | undefined,
): Refusal[] {
  if (why === undefined || sources?.postgres?.kind !== 'replay') return [];
  const { seen, remedy, snapshot } = why;
  const instead =
    snapshot &&
    `. Or give the ID ${snapshot.id.slice(0, 8)} without --at, for the snapshot of ${secondOf(snapshot.at)} UTC`;
  return [refusal('snapshots', nodeId, seen, 'a host that can replay that moment', remedy + (instead ?? ''))];
}
