/**
 * Verifies the node's known-good release soon after the start and then about hourly. A node with a damaged release is
 * unhealthy and does not lead. The leader stages the release again (cluster/reconcilers/damaged-releases.ts) and
 * requests a verification at once.
 */
import {
  damageOf,
  knownGoodOf,
  readLastVerification,
  type UnrecordedDamage,
  whyDamaged,
} from '../guard/commands/verify.ts';
import type { DamageView } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

/** Interval between verifications, in ms. It is below the age that preflight accepts (cluster/observe.ts). */
const intervalMs = 50 * 60_000;
const intervalJitterMs = 8 * 60_000;
/** Delay from a start or a commit to the first verification, in ms. */
const firstMs = 5_000;
const firstJitterMs = 10_000;

export interface ReleaseVerifierDeps {
  base: string;
  /** buildHash that this process runs. */
  running: string;
  /** How often to check whether a verification is due or a damaged node is the leader, in ms. Default 1,000. */
  pollMs?: number;
  clock: Clock;
  logger: Logger;
  /** Damage that the guard found before this start and may not have recorded on disk, or null. */
  damageAtStart: string | null;
  /** Has the root helper verify. Returns null if there is none, or if it gives no result. */
  verifyAsRoot(signal: AbortSignal): Promise<UnrecordedDamage | null>;
  /** Verifies in this process. Hashing yields to the event loop, so heartbeats continue. */
  verifyHere(): Promise<UnrecordedDamage>;
}

export interface ReleaseVerifier {
  /** Describes the damage that makes this node unhealthy, or returns ''. */
  damaged(): string;
  /** Whether any release of this node is damaged. */
  hasDamage(): boolean;
  /** The damaged releases and the age of the last verification, for the health report. */
  lastResult(): { damage: DamageView[]; lastLookMsAgo: number | null };
  /** Runs until `signal` aborts. `stepDown` gives up the leadership; the node may lead again once it is healthy. */
  run(signal: AbortSignal, stepDown: () => Promise<void>): Promise<void>;
}

export function createReleaseVerifier(deps: ReleaseVerifierDeps): ReleaseVerifier {
  const { base, running, clock, logger, pollMs = 1_000 } = deps;
  let unwritten: UnrecordedDamage | null =
    deps.damageAtStart === null
      ? null
      : { damaged: [{ release: running, why: deps.damageAtStart, at: clock.wallIso() }], atMs: clock.nowMs() };
  const damaged = (): string => whyDamaged(base, running, unwritten);

  /** A random time from 0 to `maxMs`. */
  const jitter = (maxMs: number): number => (Number.parseInt(clock.randomId(4), 16) / 2 ** 32) * maxMs;

  const verify = async (signal: AbortSignal): Promise<void> => {
    const answer = (await deps.verifyAsRoot(signal)) ?? (signal.aborted ? null : await deps.verifyHere());
    if (answer === null) return;
    const before = damaged();
    unwritten = answer;
    const now = damaged();
    if (now !== '' && now !== before)
      logger.error({ damaged: answer.damaged }, 'this node is damaged and cannot be the leader');
    if (now === '' && before !== '') logger.info({}, 'the known-good release is intact again');
  };

  let due = { release: '', atMs: 0 };
  /** When the next verification is due. */
  const dueAtMs = (): number => {
    const last = readLastVerification(base);
    if (last !== null) return last.atMs + intervalMs + jitter(intervalJitterMs);
    // After a start or a change of the known-good release there has been no verification yet.
    return clock.nowMs() + firstMs + jitter(firstJitterMs);
  };

  const verifyIfDue = async (signal: AbortSignal): Promise<void> => {
    const release = knownGoodOf(base) ?? '';
    if (release !== due.release) due = { release, atMs: dueAtMs() };
    if (clock.nowMs() >= due.atMs) {
      await verify(signal);
      due = { release, atMs: clock.nowMs() + intervalMs + jitter(intervalJitterMs) };
    }
  };

  return {
    damaged,
    hasDamage: () => damageOf(base, unwritten).length > 0,
    lastResult: () => {
      const last = readLastVerification(base);
      const lastLookMsAgo = last === null ? null : Math.max(0, clock.nowMs() - last.atMs);
      return { damage: damageOf(base, unwritten), lastLookMsAgo };
    },
    run: async (signal, stepDown) => {
      while (!signal.aborted) {
        try {
          await verifyIfDue(signal);
          if (damaged() !== '') await stepDown();
        } catch (thrown) {
          // The disk is unreadable. The next poll retries.
          logger.warn({ error: String(thrown) }, 'cannot verify the known-good release');
        }
        await clock.sleep(pollMs, signal, 'poll');
      }
    },
  };
}
