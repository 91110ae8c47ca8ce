/**
 * Chooses the rounds to forget. Pure. It never takes a moment from a chain that stays, and never changes the release or
 * the secrets of one. Only its files, SQLite and Redis may then come from a round that is further away.
 */
import type { Round } from '../../ports/rounds.ts';
import { dayMs, hostOf } from '../snapshots/retention.ts';
import { type Chain, chainsOf, replaysOf, spansOfChain, withPart } from './moments.ts';

export interface Thinning {
  days: number;
  nowMs: number;
  /** The `hostOf` a host whose rounds are off, so that its last chain expires too. */
  ended?: string | undefined;
}

const hourMs = 3_600_000;

/** Rounds of one period displace each other. The periods grow with the age, and the short ones nest in the long ones. */
function periodOf({ at }: Round, nowMs: number): string {
  const atMs = Date.parse(at);
  const lengthMs = nowMs - atMs < dayMs ? hourMs : 6 * hourMs;
  return `${lengthMs} ${Math.floor(atMs / lengthMs)}`;
}

/** Those after `from`, and the one that stands for `from` itself. */
function since(rounds: Round[], from: string): Round[] {
  const first = rounds.findLastIndex(({ at }) => at <= from);
  return rounds.slice(Math.max(0, first));
}

const stateOf = (round: Round | undefined): string => `${round?.release} ${round?.secrets} ${round?.needs}`;

function keptOfChain(chain: Chain, nowMs: number): Round[] {
  const { rounds, keptFrom } = chain;
  const current = since(rounds, keptFrom);
  const changes = current.filter((round, index) => stateOf(round) !== stateOf(current[index - 1]));
  const copies = (['files', 'sqlite', 'redis'] as const).flatMap((part) => {
    const all = withPart(rounds, part);
    const own = since(all, keptFrom);
    const newestOfPeriod = new Map(own.map((round) => [periodOf(round, nowMs), round]));
    return [...own.slice(0, 1), ...newestOfPeriod.values()];
  });
  const releases = withPart(rounds, 'release');
  const ofChanges = changes.flatMap(({ release }) => releases.findLast((one) => one.release === release) ?? []);
  const replays = replaysOf(chain).filter(({ to }, index, all) => to >= keptFrom || index === all.length - 1);
  return [
    // A restore may be about to read them.
    ...rounds.filter(({ at }) => nowMs - Date.parse(at) < hourMs),
    ...changes,
    ...copies,
    ...since(releases, keptFrom),
    ...ofChanges,
    ...replays.flatMap(({ base, log }) => [base, log]),
    ...withPart(rounds, 'log').slice(-1),
    // The first log of these bases may be on its way.
    ...withPart(rounds, 'base').filter(({ at }) => at > (replays.at(-1)?.from ?? '')),
    ...rounds.slice(-1),
  ];
}

/** An idle host sends no round, so its last chain must outlive `days`. So must that of a lost server, until its restore. */
function lastChains(chains: Chain[], ended: string | undefined): Set<Chain> {
  const firstOf = ({ rounds }: Chain): Round => rounds[0] as Round;
  const isCovered = (chain: Chain): boolean => spansOfChain(chain).length > 0;
  const hasSuccessor = (chain: Chain): boolean =>
    chains.some((other) => {
      const [own, next] = [firstOf(chain), firstOf(other)];
      if (other === chain || other.end <= chain.end || !isCovered(other)) return false;
      return hostOf(next) === hostOf(own) || next.cluster !== own.cluster || chain.rounds.at(-1)?.closes === true;
    });
  return new Set(chains.filter((chain) => hostOf(firstOf(chain)) !== ended && !hasSuccessor(chain)));
}

export function expiredRounds(rounds: Round[], { days, nowMs, ended }: Thinning): Round[] {
  const chains = chainsOf(rounds);
  const last = lastChains(chains, ended);
  const staying = chains.filter((chain) => last.has(chain) || nowMs - Date.parse(chain.end) <= days * dayMs);
  const kept = new Set(staying.flatMap((chain) => keptOfChain(chain, nowMs)));
  return rounds.filter((round) => !kept.has(round));
}
