/** A worker's stream to one voter at a time: found among all of them, followed while it lasts, and given reports. */
import { withSignals } from '../base/signals.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Asked } from './ask-voters.ts';
import type { Reply } from './news.ts';
import type { NodeRecord } from './records.ts';
import type { VoterBook } from './voter-book.ts';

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
const mostLifeMs = 24 * 3_600_000;

/** A stream that a voter has accepted. */
export interface VoterStream {
  /** Resolves when the report is recorded. Throws ClusterError, which ends the stream. */
  report(record: NodeRecord): Promise<Reply>;
  /** Announces a shutdown, so that the node goes offline immediately. Never rejects. */
  goodbye(): Promise<void>;
  /** Aborts, with a ClusterError as its reason. */
  ended: AbortSignal;
}

export interface VoterConnection extends Asked {
  /** Opens a stream for at most `lifeMs`. Throws ClusterError unless the voter accepts it within `timeoutMs`. */
  attach(timeoutMs: number, lifeMs: number): Promise<VoterStream>;
}

export interface VoterWayDeps {
  clock: Clock;
  logger: Logger;
  book: Pick<VoterBook, 'turn'>;
  /** The stream is closed if a report is not acknowledged within this time. */
  leaseMs: number;
  dial(address: string): VoterConnection;
  /** Called when a voter accepts the stream, which needs a report immediately. */
  onTaken(): void;
}

export interface VoterWay {
  /**
   * Tries each voter until one provides a working stream, and returns its address when that stream ends. Returns null
   * if every voter failed. Never rejects.
   */
  follow(last: string | undefined, signal: AbortSignal): Promise<string | null>;
  /** Returns the connection of the current stream, or null. */
  voter(): VoterConnection | null;
  /** Throws ClusterError if the report may not have been recorded. */
  report(record: NodeRecord): Promise<Reply>;
  /** Describes the last connection failure. */
  problem(): string;
  /** Closes the current stream gracefully. Never rejects. */
  goodbye(): Promise<void>;
}

interface Taken {
  voter: VoterConnection;
  stream: VoterStream;
  /** When the first report was acknowledged, or null. */
  provedMs: number | null;
}

export function createVoterWay({ clock, logger, book, leaseMs, dial, onTaken }: VoterWayDeps): VoterWay {
  let taken: Taken | null = null;
  let problem = 'no voter is known';

  /** Holds a stream until it ends. Returns false if it failed or ended too soon. */
  const hold = async (address: string, signal: AbortSignal): Promise<boolean> => {
    const voter = dial(address);
    const lifeMs = Math.round(mostLifeMs * (1 - Number.parseInt(clock.randomId(4), 16) / 2 ** 33));
    try {
      const now: Taken = { voter, stream: await voter.attach(attachMs, lifeMs), provedMs: null };
      if (signal.aborted) return false;
      taken = now;
      onTaken();
      await withSignals([now.stream.ended, signal], aborted);
      if (signal.aborted) return true; // The last report is still to come.
      taken = null;
      problem = asClusterError(now.stream.ended.reason).message;
      logger.info({ voter: address, error: problem }, 'disconnected from voter');
      return now.provedMs !== null && clock.nowMs() - now.provedMs >= steadyMs;
    } catch (thrown) {
      problem = asClusterError(thrown).message;
      return false;
    } finally {
      if (taken?.voter !== voter) voter.close();
    }
  };

  return {
    async follow(last, signal) {
      for (const address of book.turn(last)) {
        if (!signal.aborted && (await hold(address, signal))) return address;
      }
      return null;
    },
    voter: () => taken?.voter ?? null,
    async report(record) {
      const now = taken;
      if (now === null)
        throw new ClusterError('unavailable', 'this node is not connected to a voter', { seen: problem });
      const answered = new AbortController();
      const tooLate = clock.sleep(leaseMs, answered.signal).then(() => null);
      const reply = await Promise.race([now.stream.report(record), tooLate]).finally(() => answered.abort());
      if (reply === null) {
        now.voter.close();
        throw new ClusterError('unavailable', `${now.voter.address} did not acknowledge a report within ${leaseMs} ms`);
      }
      if (now.provedMs === null) logger.info({ voter: now.voter.address }, 'connected to voter');
      now.provedMs ??= clock.nowMs();
      return reply;
    },
    problem: () => problem,
    async goodbye() {
      await taken?.stream.goodbye();
      taken?.voter.close();
    },
  };
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((done) => {
    if (signal.aborted) done();
    signal.addEventListener('abort', () => done(), { once: true });
  });
}
