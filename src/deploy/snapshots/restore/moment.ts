/** Decides whether a restore takes a moment of the rounds or a snapshot, and whose. Pure. */
import { ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { FoundMoment, History, MomentListing, MomentSources, MomentTimes, When } from '../../../ports/moments.ts';
import type { Span, Unchanged } from '../../../ports/rounds.ts';
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import { historiesMax, isUnchanged } from '../../../services/rounds/sources-format.ts';
import { hostOf } from '../../../services/snapshots/retention.ts';
import { summaryOf } from '../../hosts.ts';

export interface Listing {
  /** Newest first. */
  snapshots: SnapshotInfo[];
  /** Not from a host of 0.9.0. */
  moments?: MomentListing | undefined;
}

export interface Question {
  /** The service that wrote the repository. */
  service: string;
  when: When | undefined;
  /** The beginning of the ID that the user has named. */
  prefix: string | undefined;
  /** This cluster, and the host that gets the data. */
  cluster: string;
  nodeId: string;
  /** The hosts on which the service has data now, if it is deployed. */
  serving: string[];
}

/** The arguments of `chooseSnapshot`, in which a moment stands as a snapshot. */
export interface Offer {
  all: SnapshotInfo[];
  prefix: string | undefined;
}

export const secondOf = (iso: string): string => iso.slice(0, 19).replace('T', ' ');

/** An idle service sends no rounds, so only its hosts know that its last one is still current. */
export const reportedUnchanged = (service: string, members: NodeInfo[]): Unchanged[] =>
  members
    .flatMap((node) => summaryOf(node, service)?.rounds?.unchanged ?? [])
    .filter(isUnchanged)
    .slice(0, historiesMax);

const newestFirst = (all: SnapshotInfo[]): SnapshotInfo[] =>
  all.toSorted((one, other) => Date.parse(other.at) - Date.parse(one.at));
const standInsOf = (histories: History[]): SnapshotInfo[] => histories.flatMap(({ moment }) => moment?.snapshot ?? []);

/** The user may paste it, so it is rounded into its span. */
function edgeText({ from, to }: Span, edge: 'from' | 'to'): string {
  const round = edge === 'from' ? Math.ceil : Math.floor;
  const exact = edge === 'from' ? from : to;
  const rounded = new Date(round(Date.parse(exact) / 1000) * 1000).toISOString();
  return from <= rounded && rounded <= to ? secondOf(rounded) : exact.slice(0, 23).replace('T', ' ');
}

function noRounds(service: string, snapshots: SnapshotInfo[]): ClusterError {
  const ofSnapshots = snapshots.length > 0 ? ` Without --at, \`snapshots restore\` takes a snapshot` : '';
  return new ClusterError('refused', `${service} has no rounds that can be restored`, {
    next: `\`claudecluster snapshots status ${service}\` says whether rounds are on.${ofSnapshots}`.replace(/\.$/, ''),
  });
}

/** `snapshots` has the newest first. */
function uncovered(
  service: string,
  { at, now }: MomentListing,
  spans: Span[],
  snapshots: SnapshotInfo[],
): ClusterError {
  if (at === null || spans.length === 0) return noRounds(service, snapshots);
  const before = spans
    .filter(({ to }) => to < at)
    .sort((one, other) => one.to.localeCompare(other.to))
    .at(-1);
  const after = spans.filter(({ from }) => from > at).sort((one, other) => one.from.localeCompare(other.from))[0];
  const nearest = [before && edgeText(before, 'to'), after && edgeText(after, 'from')].filter(Boolean);
  const snapshot = snapshots.find((one) => one.at <= at && one.at > (before?.to ?? ''));
  const ofSnapshot = snapshot && `, or restore the snapshot ${snapshot.id.slice(0, 8)} of ${secondOf(snapshot.at)} UTC`;
  const reasons: [boolean, string][] = [
    [at > now, `it is in the future: it is now ${secondOf(now)} UTC, and a time without a zone is UTC`],
    [after === undefined, 'it is after the last round'],
    [before === undefined, 'it is before the first round that is kept'],
  ];
  return new ClusterError('refused', `no round of ${service} covers ${secondOf(at)} UTC`, {
    seen: reasons.find(([holds]) => holds)?.[1] ?? 'the rounds have a gap there',
    next: `take the nearest moment that is covered: ${nearest.map((one) => `--at '${one}'`).join(' or ')}${ofSnapshot ?? ''}`,
  });
}

/** Returns the moments of all hosts that cover it. Throws ClusterError 'refused' if there is none. */
export function requireCovered({ snapshots, moments }: Listing, question: Question): FoundMoment[] {
  const { service, cluster, nodeId, serving } = question;
  if (moments === undefined) throw noRounds(service, snapshots);
  // Each host of a service has its own data, so another one's fills no gap.
  const isServing = (one: History): boolean => one.cluster === cluster && serving.includes(one.nodeId);
  const hasOwn = moments.histories.some((one) => hostOf(one) === hostOf(question));
  const histories = moments.histories.filter((one) => !hasOwn || one.nodeId === nodeId || !isServing(one));
  const covering = histories.flatMap(({ moment }) => moment ?? []);
  if (covering.length > 0) return covering;
  throw uncovered(
    service,
    moments,
    histories.flatMap(({ spans }) => spans),
    snapshots,
  );
}

/** Narrows the listing to the host that wrote the round or the snapshot with this ID. Throws ClusterError 'not-found'. */
function ofNamedHost({ snapshots, moments }: Listing, { service, prefix = '' }: Question): Listing {
  const named = snapshots.find(({ id }) => id.startsWith(prefix)) ?? moments?.histories.find(({ isNamed }) => isNamed);
  if (named === undefined)
    throw new ClusterError('not-found', `${service} has no snapshot or round ${prefix}`, { next: 'leave out the ID' });
  const isOwn = (one: History | SnapshotInfo): boolean => hostOf(one) === hostOf(named);
  return {
    snapshots: snapshots.filter(isOwn),
    moments: moments && { ...moments, histories: moments.histories.filter(isOwn) },
  };
}

/**
 * Without --at, a host that has the service's data returns to its snapshot, because its last round would only repeat the
 * present. The data of any other host comes up to its last round. Throws like `requireCovered` and `ofNamedHost`.
 */
export function offerOf(listing: Listing, question: Question): Offer {
  const { when, prefix, nodeId, serving } = question;
  const { histories = [] } = listing.moments ?? {};
  const namesRound =
    histories.some(({ isNamed }) => isNamed) && !listing.snapshots.some(({ id }) => id.startsWith(prefix ?? ''));
  if (when === undefined && !namesRound) {
    const offered = histories.filter((one) => hostOf(one) !== hostOf(question) || !serving.includes(nodeId));
    const others = prefix === undefined ? offered : offered.filter(({ isNamed }) => !isNamed);
    return { all: newestFirst([...listing.snapshots, ...standInsOf(others)]), prefix };
  }
  const narrowed = prefix === undefined ? listing : ofNamedHost(listing, question);
  if (when === undefined || when.kind === 'latest')
    return {
      all: newestFirst([...narrowed.snapshots, ...standInsOf(narrowed.moments?.histories ?? [])]),
      prefix: undefined,
    };
  return { all: requireCovered(narrowed, question).map(({ snapshot }) => snapshot), prefix: undefined };
}

/** Returns undefined for a real snapshot. */
export const sourcesOf = ({ moments }: Listing, chosen: SnapshotInfo): MomentSources | undefined =>
  moments?.histories.find(({ moment }) => moment?.snapshot === chosen)?.moment?.sources;

/** The last moment that the host of this snapshot has saved since, if there is one. */
export function laterMomentOf({ moments }: Listing, snapshot: SnapshotInfo): string | undefined {
  const last = moments?.histories.find((one) => hostOf(one) === hostOf(snapshot))?.moment?.sources;
  const hasNewer = [last?.postgres, last?.files, last?.sqlite, last?.redis].some((one) => one && one.at > snapshot.at);
  return hasNewer ? last?.at : undefined;
}

export function timesOf({ at, bytes: _bytes, ...parts }: MomentSources): MomentTimes {
  return { at, ...Object.fromEntries(Object.entries(parts).map(([name, part]) => [name, part.at])) };
}
