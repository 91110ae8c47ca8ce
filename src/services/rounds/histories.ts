/** Finds a moment in the rounds of each host that has written some. Pure. */
import type { FoundMoment, History, MomentListing, MomentQuery, PartSource } from '../../ports/moments.ts';
import type { Round, Unchanged } from '../../ports/rounds.ts';
import type { SnapshotInfo } from '../../ports/snapshots.ts';
import { hostOf } from '../snapshots/retention.ts';
import { chooseMoment, coveredSpans, lastMoment, type Moment } from './moments.ts';
import { historiesMax, spansMax } from './sources-format.ts';
import { unloggedMax } from './unlogged.ts';

interface Saved {
  rounds: Round[];
  /** Newest first. */
  snapshots: SnapshotInfo[];
  unchanged: Unchanged | undefined;
}

const copiedParts = ['files', 'sqlite', 'redis'] as const;

/** Rounds save some parts seldom, so a snapshot from before the moment may have a newer copy. */
function sourceOf(round: Round, snapshot: SnapshotInfo | undefined): PartSource {
  const { id, at } = snapshot !== undefined && snapshot.at > round.at ? snapshot : round;
  return { id, at };
}

/** `rounds` has the oldest first. */
function runsSince(ran: Round, rounds: Round[]): string {
  const earlier = rounds.filter(({ chain, at }) => chain === ran.chain && at <= ran.at);
  return earlier[earlier.findLastIndex(({ release }) => release !== ran.release) + 1]?.at ?? ran.at;
}

/** A table may have been created or dropped between the rounds around the moment. `rounds` has the oldest first. */
function unloggedAt({ at, ran }: Moment, rounds: Round[]): { unlogged?: string[] } {
  const logs = rounds.flatMap(({ chain, log }) => (chain === ran.chain && log ? log : []));
  const before = logs.findLast(({ markAt }) => markAt <= at);
  const after = before !== undefined && at <= before.until ? undefined : logs.find(({ markAt }) => markAt > at);
  const names = new Set([before, after].flatMap((log) => log?.unlogged ?? []));
  return names.size === 0 ? {} : { unlogged: [...names].slice(0, unloggedMax) };
}

function describeMoment(moment: Moment, { rounds, snapshots }: Saved): FoundMoment {
  const { at, ran, release, postgres } = moment;
  const snapshot = snapshots.find((one) => one.at <= at);
  const sources: FoundMoment['sources'] = { at, bytes: 0 };
  for (const part of copiedParts) {
    const round = moment[part];
    if (round === undefined) continue;
    sources[part] = sourceOf(round, snapshot);
    sources.bytes += round.bytes[part] ?? 0;
  }
  if (release)
    sources.release = { id: release.id, at: release.release === ran.release ? runsSince(ran, rounds) : release.at };
  if (postgres) {
    const { base, log, target } = postgres;
    const sizes = { bytes: base.base.bytes, logBytes: log.log.bytes };
    const system = { major: base.base.major, arch: base.arch };
    sources.postgres = {
      kind: 'replay',
      at,
      base: base.id,
      log: log.id,
      target,
      ...system,
      ...sizes,
      ...unloggedAt(moment, rounds),
    };
  }
  const { id, cluster, nodeId } = ran;
  const { version } = release ?? ran;
  return { snapshot: { id, at, cluster, nodeId, reason: 'schedule', version, bytes: sources.bytes }, sources };
}

function findMoment({ rounds, unchanged }: Saved, at: string | null): Moment | null {
  if (at === null) return lastMoment(rounds, unchanged);
  const choice = chooseMoment(rounds, at, unchanged);
  return choice.kind === 'covered' ? choice.moment : null;
}

function timeOf({ when }: MomentQuery, now: string): string | null {
  if (when.kind === 'latest') return null;
  return when.kind === 'time' ? when.at : new Date(Date.parse(now) - when.ageMs).toISOString();
}

/** The history with the newest round comes first. */
export function listMoments(saved: Omit<Saved, 'unchanged'>, query: MomentQuery, now: string): MomentListing {
  const at = timeOf(query, now);
  const { named } = query;
  const newestFirst = saved.rounds.toSorted((one, other) => Date.parse(other.at) - Date.parse(one.at));
  const histories = [...Map.groupBy(newestFirst, hostOf)].slice(0, historiesMax).map(([host, all]): History => {
    const snapshots = saved.snapshots.filter((one) => hostOf(one) === host);
    const last = all[0] as Round;
    const unchanged = query.unchanged?.find(({ chain }) => chain === last.chain);
    const own = { rounds: all.toReversed(), snapshots, unchanged };
    const moment = findMoment(own, at);
    return {
      cluster: last.cluster,
      nodeId: last.nodeId,
      spans: coveredSpans(all, unchanged).slice(-spansMax),
      lastRound: { id: last.id, at: last.at },
      ...(moment && { moment: describeMoment(moment, own) }),
      ...(named !== undefined && all.some(({ id }) => id.startsWith(named)) && { isNamed: true }),
    };
  });
  return { now, at, histories };
}
