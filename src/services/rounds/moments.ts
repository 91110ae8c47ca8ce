/** Which moments a list of rounds can restore, and from which of them. Pure. All lists may have any order. */
import type { Round, RoundBase, RoundLog, RoundPart, Span, Unchanged } from '../../ports/rounds.ts';

export type BaseRound = Round & { base: RoundBase };
export type LogRound = Round & { log: RoundLog };

/** The rounds of one restore. Several fields may name the same round. */
export interface Moment {
  at: string;
  /** The last round up to the moment. It names the release that ran, and its `meta/` has the settings of that time. */
  ran: Round;
  /** It has that release, or an earlier one if that upload has not ended. */
  release?: Round;
  postgres?: {
    base: BaseRound;
    log: LogRound;
    /** PostgreSQL refuses a time after the last commit, so the mark stands for those. */
    target: { kind: 'time'; at: string } | { kind: 'mark'; lsn: string };
  };
  files?: Round;
  sqlite?: Round;
  redis?: Round;
}

export type Choice =
  | { kind: 'covered'; moment: Moment }
  /** With the nearest moments that are covered. */
  | { kind: 'uncovered'; before: string | null; after: string | null };

/** Its rounds are oldest first, and there is at least one. */
export interface Chain {
  rounds: Round[];
  /** Its last round, or the later time until which its host has seen no change. */
  end: string;
  unchangedUntil: string;
  keptFrom: string;
}

interface Replay extends Span {
  base: BaseRound;
  log: LogRound;
}

/** Files of a round this soon after the moment win, because they have the upload of every restored row. */
const soonAfterMs = 120_000;

const compare = (one: string, other: string): number => Number(one > other) - Number(one < other);
const later = (one: string, other: string): string => (one > other ? one : other);
const earlier = (one: string, other: string): string => (one < other ? one : other);
const contains = ({ from, to }: Span, at: string): boolean => from <= at && at <= to;
const distanceMs = (from: string, to: string): number => Date.parse(to) - Date.parse(from);
const isBase = (round: Round): round is BaseRound => round.base !== undefined;
const isLog = (round: Round): round is LogRound => round.log !== undefined;

export const withPart = (rounds: Round[], part: RoundPart): Round[] =>
  rounds.filter(({ parts }) => parts.includes(part));

/** The one that began last comes last. */
export function chainsOf(rounds: Round[], unchanged?: Unchanged): Chain[] {
  const sorted = rounds.toSorted((one, other) => compare(one.at, other.at) || compare(one.id, other.id));
  return [...Map.groupBy(sorted, ({ chain }) => chain)].map(([name, own]) => {
    const unchangedUntil = unchanged?.chain === name ? unchanged.until : '';
    const { at = '', keptFrom = '' } = own.at(-1) ?? {};
    return { rounds: own, end: later(at, unchangedUntil), unchangedUntil, keptFrom };
  });
}

/** Each base with the newest log that continues it, oldest first. */
export function replaysOf({ rounds, unchangedUntil }: Chain): Replay[] {
  const logs = rounds.filter(isLog);
  return rounds.filter(isBase).flatMap((base) => {
    const log = logs.findLast((one) => one.log.bases.includes(base.base.name));
    if (log === undefined) return [];
    const to = log === logs.at(-1) ? later(log.log.until, unchangedUntil) : log.log.until;
    return base.at <= to ? [{ base, log, from: base.at, to }] : [];
  });
}

/** Joins those that touch or overlap. */
function merge(spans: Span[]): Span[] {
  const merged: Span[] = [];
  for (const { from, to } of spans.toSorted((one, other) => compare(one.from, other.from))) {
    const last = merged.at(-1);
    if (last !== undefined && distanceMs(last.to, from) <= 1) last.to = later(last.to, to);
    else merged.push({ from, to });
  }
  return merged;
}

export function spansOfChain(chain: Chain): Span[] {
  const { rounds, end, keptFrom } = chain;
  const replays = replaysOf(chain);
  const saved = new Set(rounds.flatMap(({ parts }) => parts));
  const spans = rounds.flatMap(({ at, needs }, index): Span[] => {
    if (needs.length === 0 || !saved.has('release') || !needs.every((part) => saved.has(part))) return [];
    const next = rounds[index + 1];
    const to = next === undefined ? end : new Date(Date.parse(next.at) - 1).toISOString();
    const own = { from: later(at, keptFrom), to };
    if (!needs.includes('log')) return [own];
    return replays.map((replay) => ({ from: later(replay.from, own.from), to: earlier(replay.to, own.to) }));
  });
  return merge(spans.filter(({ from, to }) => from <= to));
}

/** The moments that `chooseMoment` covers, oldest first. */
export const coveredSpans = (rounds: Round[], unchanged?: Unchanged): Span[] =>
  merge(chainsOf(rounds, unchanged).flatMap(spansOfChain));

/** A later copy of a database would have the very mistake that the user wants to undo. */
const lastUpTo = (rounds: Round[], at: string): Round | undefined =>
  rounds.findLast((one) => one.at <= at) ?? rounds[0];

/** The files that suit a PostgreSQL of exactly this moment. */
function nearestFiles(rounds: Round[], at: string): Round | undefined {
  const before = rounds.findLast((one) => one.at <= at);
  const after = rounds.find((one) => one.at > at);
  if (before === undefined || after === undefined) return before ?? after;
  const knownUntil = after.quiet && after.quiet.from <= before.at ? later(after.quiet.to, before.at) : before.at;
  if (at <= knownUntil) return before;
  return distanceMs(at, after.at) <= Math.max(soonAfterMs, distanceMs(knownUntil, at)) ? after : before;
}

/** The chain covers `at`. The release is the one that ran at `ranAt`, and the copies are those near `copiesAt`. */
function momentOf(chain: Chain, at: string, ranAt = at, copiesAt = at): Moment | null {
  const { rounds } = chain;
  const ran = rounds.findLast((one) => one.at <= ranAt && one.needs.length > 0);
  if (ran === undefined) return null;
  const moment: Moment = { at, ran };
  const releases = withPart(rounds, 'release');
  const release = releases.findLast((one) => one.release === ran.release) ?? lastUpTo(releases, ranAt);
  if (release !== undefined) moment.release = release;
  const replay = ran.needs.includes('log') ? replaysOf(chain).findLast((one) => contains(one, at)) : undefined;
  if (replay !== undefined) {
    const { base, log } = replay;
    const isBeforeMark = at < log.log.markAt;
    moment.postgres = { base, log, target: isBeforeMark ? { kind: 'time', at } : { kind: 'mark', lsn: log.log.mark } };
  }
  for (const part of ran.needs.filter((one) => one !== 'log')) {
    const choose = part === 'files' && replay !== undefined ? nearestFiles : lastUpTo;
    const round = choose(withPart(rounds, part), copiesAt);
    if (round !== undefined) moment[part] = round;
  }
  return moment;
}

/** `at` has the form of `Date.toISOString`. If several chains cover it, the one that began last wins. */
export function chooseMoment(rounds: Round[], at: string, unchanged?: Unchanged): Choice {
  const chain = chainsOf(rounds, unchanged).findLast((one) => spansOfChain(one).some((span) => contains(span, at)));
  const moment = chain && momentOf(chain, at);
  if (moment) return { kind: 'covered', moment };
  const spans = coveredSpans(rounds, unchanged);
  const before = spans.findLast(({ to }) => to < at)?.to ?? null;
  return { kind: 'uncovered', before, after: spans.find(({ from }) => from > at)?.from ?? null };
}

/** The last covered moment, with the newest of every part. Returns null if no moment is covered. */
export function lastMoment(rounds: Round[], unchanged?: Unchanged): Moment | null {
  const ends = chainsOf(rounds, unchanged).map((chain) => ({ chain, at: spansOfChain(chain).at(-1)?.to ?? '' }));
  const last = ends.toSorted((one, other) => compare(one.at, other.at)).at(-1);
  if (last === undefined || last.at === '') return null;
  // The round with the last log is a little later than its mark.
  const log = replaysOf(last.chain).findLast((one) => contains(one, last.at))?.log;
  return momentOf(last.chain, last.at, later(last.at, log?.at ?? ''), last.chain.end);
}
