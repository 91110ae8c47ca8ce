/**
 * A worker's link to its cluster (design/membership.md): a stream of reports to one voter, and to another when that
 * stream ends.
 */

import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { whenAborted, withSignals } from '../../base/signals.ts';
import { within } from '../../base/within.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import {
  askVoters,
  exchangeWithVoters,
  type QueryConnection,
  type VoterExchange,
  type VoterList,
} from './ask-voters.ts';
import { clockDifference } from './clock-skew.ts';
import type { News, Reply } from './news.ts';
import type { NodeRecord } from './records.ts';

/** Initial and maximum backoff in ms after no voter accepted the stream. Jitter shortens it by up to half. */
const pauses = { first: 200, most: 2_000 };

export interface LinkDeps {
  clock: Clock;
  logger: Logger;
  book: VoterList;
  /** The stream is closed if a report is not acknowledged within this time. */
  leaseMs: number;
  dial(address: string): VoterConnection;
  /** Called after each new connection, which needs a report immediately. */
  onConnected(): void;
}

export interface Link {
  /** Maintains a connection until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** Resolves when the report is recorded. Throws ClusterError 'unavailable' while there is no connection. */
  report(record: NodeRecord): Promise<void>;
  queries: ClusterQueries;
  /** For requests other than the queries of node commands. */
  voters: VoterExchange;
  /** The latest cluster state from a voter, or null if none has arrived. */
  news(): News | null;
  /** Calls the listener whenever the cluster state changes. */
  onNews(listener: (news: News) => void): void;
  /** How far this node's clock is ahead of its voter's; undefined before the first reply. */
  clockAheadMs(): number | undefined;
  /** Closes the link gracefully after the last report. Never rejects. */
  goodbye(): Promise<void>;
}

/** Holds reports back until a voter has accepted the stream or all voters have been tried once. */
function createGate(): { opened: Promise<void>; open(): void } {
  let open = (): void => undefined;
  const opened = new Promise<void>((done) => {
    open = done;
  });
  return { opened, open: () => open() };
}

export function createLink(deps: LinkDeps): Link {
  const { clock, book, dial } = deps;
  const asked = createGate();
  const dialer = createVoterDialer(deps, () => {
    asked.open();
    deps.onConnected();
  });
  const listeners: ((news: News) => void)[] = [];
  let known: News | null = null;
  let aheadMs: number | undefined;

  const toAsk = { addresses: () => book.dialOrder(), dial, warm: dialer.voter };

  const applyReply = ({ news, wall }: Reply): void => {
    aheadMs = clockDifference(clock.wallIso(), wall);
    if (news === undefined) return;
    known = news;
    book.learn(news.voters, news.voterIds);
    for (const listener of listeners) listener(news);
  };
  const pause = async (failed: number, signal: AbortSignal): Promise<void> => {
    const { first, most } = pauses;
    const jitter = Number.parseInt(clock.randomId(4), 16) / 2 ** 32;
    const longMs = Math.min(most, first * 2 ** Math.min(failed, 16)) * (1 - jitter / 2);
    await clock.sleep(longMs, signal);
  };

  return {
    async run(signal) {
      let last: string | undefined;
      for (let failed = 0; !signal.aborted;) {
        const servedBy = await dialer.follow(last, signal);
        asked.open();
        if (signal.aborted) return;
        last = servedBy ?? last;
        if (servedBy !== null) {
          failed = 0;
          continue;
        }
        await pause(failed, signal);
        failed += 1;
      }
    },
    async report(record) {
      await asked.opened;
      if (dialer.voter() === null) {
        const next = 'check that the voters are running and are listed under `voters` in config.yaml';
        throw new ClusterError('unavailable', 'this node is not connected to a voter', {
          seen: dialer.problem(),
          next,
        });
      }
      applyReply(await dialer.report(record));
    },
    queries: askVoters(toAsk),
    voters: exchangeWithVoters(toAsk),
    news: () => known,
    onNews: (listener) => void listeners.push(listener),
    clockAheadMs: () => aheadMs,
    goodbye: dialer.goodbye,
  };
}

/** How long to wait for a voter to accept the stream. */
const attachMs = 1_500;
/**
 * A stream that ends sooner counts as a failure. Otherwise two daemons with one name would displace each other in a
 * tight loop.
 */
const steadyMs = 1_000;

/**
 * A stream lasts between half of this time and all of it, so workers that gathered on one voter gradually spread out
 * again.
 */
const maxLifeMs = 24 * 3_600_000;

/** A stream that a voter has accepted. */
export interface VoterStream {
  /** Resolves when the report is recorded. Throws ClusterError, which ends the stream. */
  report(record: NodeRecord): Promise<Reply>;
  /** Announces a shutdown, so that the node goes offline immediately. Never rejects. */
  goodbye(): Promise<void>;
  /** Aborts, with a ClusterError as its reason. */
  ended: AbortSignal;
}

export interface VoterConnection extends QueryConnection {
  /** Opens a stream for at most `lifeMs`. Throws ClusterError unless the voter accepts it within `timeoutMs`. */
  attach(timeoutMs: number, lifeMs: number): Promise<VoterStream>;
}

interface ActiveStream {
  voter: VoterConnection;
  stream: VoterStream;
  /** When the first report was acknowledged, or null. */
  provedMs: number | null;
}

/** @param onTaken called when a voter accepts the stream, which needs a report immediately */
function createVoterDialer({ clock, logger, book, leaseMs, dial }: LinkDeps, onTaken: () => void) {
  let active: ActiveStream | null = null;
  let problem = 'no voter is known';

  /** Holds a stream until it ends. Returns false if it failed or ended too soon. */
  const hold = async (address: string, signal: AbortSignal): Promise<boolean> => {
    const voter = dial(address);
    const lifeMs = Math.round(maxLifeMs * (1 - Number.parseInt(clock.randomId(4), 16) / 2 ** 33));
    try {
      const now: ActiveStream = { voter, stream: await voter.attach(attachMs, lifeMs), provedMs: null };
      if (signal.aborted) return false;
      active = now;
      onTaken();
      await withSignals([now.stream.ended, signal], whenAborted);
      if (signal.aborted) return true; // The last report is still to come.
      active = null;
      problem = asClusterError(now.stream.ended.reason).message;
      logger.info({ voter: address, error: problem }, 'disconnected from voter');
      return now.provedMs !== null && clock.nowMs() - now.provedMs >= steadyMs;
    } catch (thrown) {
      problem = asClusterError(thrown).message;
      return false;
    } finally {
      if (active?.voter !== voter) voter.close();
    }
  };

  return {
    /**
     * Tries each voter until one provides a working stream, and returns its address when that stream ends. Returns null
     * if every voter failed. Never rejects.
     */
    async follow(last: string | undefined, signal: AbortSignal): Promise<string | null> {
      for (const address of book.dialOrder(last)) {
        if (!signal.aborted && (await hold(address, signal))) return address;
      }
      return null;
    },
    /** Returns the connection of the current stream, or null. */
    voter: () => active?.voter ?? null,
    /** Throws ClusterError if the report may not have been recorded. */
    async report(record: NodeRecord): Promise<Reply> {
      const now = active;
      if (now === null)
        throw new ClusterError('unavailable', 'this node is not connected to a voter', { seen: problem });
      const reply = await within(clock, leaseMs, now.stream.report(record));
      if (reply === null) {
        now.voter.close();
        throw new ClusterError('unavailable', `${now.voter.address} did not acknowledge a report within ${leaseMs} ms`);
      }
      if (now.provedMs === null) logger.info({ voter: now.voter.address }, 'connected to voter');
      now.provedMs ??= clock.nowMs();
      return reply;
    },
    /** Describes the last connection failure. */
    problem: () => problem,
    /** Closes the current stream gracefully. Never rejects. */
    async goodbye(): Promise<void> {
      await active?.stream.goodbye();
      active?.voter.close();
    },
  };
}
