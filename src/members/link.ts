/**
 * A worker's link to its cluster (ADR 19): a stream to any voter, and to another one when that ends (voter-way.ts). Where no
 * voter takes it, for builds up to 0.2.2 know no such call, and the configuration still has a way into the store, that way is
 * used meanwhile.
 */
import { withSignals } from '../base/signals.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { OwnQuestions } from '../host/own-questions.ts';
import { askVoters, type Exchange, exchangeWithVoters } from './ask-voters.ts';
import { clockDifference } from './clocks.ts';
import type { News, Reply } from './news.ts';
import type { NodeRecord } from './records.ts';
import type { VoterBook } from './voter-book.ts';
import { createVoterWay, type VoterWayDeps } from './voter-way.ts';

/** Initial and maximum backoff in ms after no voter accepted the stream. Jitter shortens it by up to half. */
const pauses = { first: 200, most: 2_000 };
/** The backoff in ms while the direct connection to the store is in use, so there is no hurry. */
const calmPauses = { first: 4_000, most: 60_000 };

/** The fallback for voters of 0.1.0: the worker holds its own lease and writes its record to the store. */
export interface DirectWay {
  report(record: NodeRecord): Promise<Reply>;
  questions: OwnQuestions;
  /** Revokes the lease. Never rejects. */
  close(): Promise<void>;
}

export interface LinkDeps extends Omit<VoterWayDeps, 'onTaken'> {
  book: VoterBook;
  /** Opened only if no voter accepts the stream. null if the configuration gives no access to the store. */
  direct: (() => DirectWay) | null;
  /** Called after each new connection, which needs a report immediately. */
  onWay(): void;
}

export interface Link {
  /** Maintains a connection until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** Resolves when the report is recorded. Throws ClusterError 'unavailable' while there is no connection. */
  report(record: NodeRecord): Promise<void>;
  questions: OwnQuestions;
  /** For requests other than the queries of node commands. */
  voters: Exchange;
  /** The latest cluster state from a voter, or null if none has arrived. */
  news(): News | null;
  /** Calls the listener whenever the cluster state changes. */
  onNews(listener: (news: News) => void): void;
  /** How far this node's clock is ahead of its voter's; undefined if the voter does not report its time. */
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

interface Fallback {
  /** Returns null unless the connection is open. */
  way(): DirectWay | null;
  /** Returns true if this call opened the connection. Never throws. */
  open(why: string): boolean;
  /** Never rejects. */
  close(): Promise<void>;
}

/** Manages the direct connection to the store while no voter accepts the stream. */
function createFallback({ direct, logger }: Pick<LinkDeps, 'direct' | 'logger'>): Fallback {
  let way: DirectWay | null = null;
  let told = '';
  return {
    way: () => way,
    open(seen) {
      if (way !== null || direct === null) return false;
      try {
        way = direct();
        logger.info({ seen }, 'no voter accepts the stream; connecting to the store directly');
        return true;
      } catch (thrown) {
        // The etcd certificate may have been removed. Keep trying the voters.
        const { message } = asClusterError(thrown);
        if (message !== told)
          logger.warn(
            { seen, error: message },
            'no voter accepts the stream, and the direct connection to the store failed',
          );
        told = message;
        return false;
      }
    },
    async close() {
      const before = way;
      way = null;
      await before?.close();
    },
  };
}

export function createLink(deps: LinkDeps): Link {
  const { clock, book, dial } = deps;
  const asked = createGate();
  const way = createVoterWay({
    ...deps,
    onTaken: () => {
      asked.open();
      deps.onWay();
    },
  });
  const listeners: ((news: News) => void)[] = [];
  const store = createFallback(deps);
  let known: News | null = null;
  let aheadMs: number | undefined;
  let hinted = new AbortController();

  const toAsk = { addresses: () => book.turn(), dial, warm: way.voter };

  const hear = ({ news, wall }: Reply): void => {
    aheadMs = clockDifference(clock.wallIso(), wall);
    if (news === undefined) return;
    known = news;
    book.learn(news.voters, news.voterIds);
    for (const listener of listeners) listener(news);
    hinted.abort(); // A voter may have been updated to a build that accepts the stream.
  };
  const pause = async (failed: number, signal: AbortSignal): Promise<void> => {
    const { first, most } = store.way() === null ? pauses : calmPauses;
    const lot = Number.parseInt(clock.randomId(4), 16) / 2 ** 32;
    const longMs = Math.min(most, first * 2 ** Math.min(failed, 16)) * (1 - lot / 2);
    hinted = new AbortController();
    await withSignals([signal, hinted.signal], (either) => clock.sleep(longMs, either));
  };

  return {
    async run(signal) {
      let last: string | undefined;
      for (let failed = 0; !signal.aborted; ) {
        const heardBy = await way.follow(last, signal);
        asked.open();
        if (signal.aborted) return;
        last = heardBy ?? last;
        if (heardBy !== null) {
          failed = 0;
          continue;
        }
        if (store.open(way.problem())) deps.onWay();
        await pause(failed, signal);
        failed = hinted.signal.aborted ? 0 : failed + 1;
      }
    },
    async report(record) {
      await asked.opened;
      const direct = way.voter() === null ? store.way() : null;
      if (direct !== null) return hear(await direct.report(record));
      if (way.voter() === null) {
        const next = 'check that the voters are running and are listed under `voters` in config.yaml';
        throw new ClusterError('unavailable', 'this node is not connected to a voter', { seen: way.problem(), next });
      }
      hear(await way.report(record));
      // The worker's own lease had to keep it online until the voter had written its record.
      void store.close();
    },
    questions: askVoters({ ...toAsk, otherwise: () => store.way()?.questions ?? null }),
    voters: exchangeWithVoters(toAsk),
    news: () => known,
    onNews: (listener) => void listeners.push(listener),
    clockAheadMs: () => aheadMs,
    async goodbye() {
      await way.goodbye();
      await store.close();
    },
  };
}
