/** Repeats requests to a CA that is slow, briefly busy, or reads from replicas that lag. */
import { ClusterError } from '../../../errors.ts';
import { AcmeError } from '../../../ports/certificates.ts';
import type { Clock } from '../../../ports/clock.ts';

/** After this time, the step counts as a failure that is retried. */
const pollingMs = 60_000;
/** An order that the CA does not find for this long is gone. */
const lagMsMax = 30_000;
/** A longer Retry-After of an error is stored, so that operators and the next leader see it. */
const busyMsMax = 10_000;

/**
 * Calls `ask` with growing pauses until it has a result. Throws its lasting errors, the reason for the wait after a
 * minute, and ClusterError if the signal aborts.
 */
export async function pollCa<T>(
  clock: Clock,
  signal: AbortSignal,
  ask: () => Promise<{ result: T } | { retryAfterMs: number | null }>,
): Promise<T> {
  const deadlineMs = clock.nowMs() + pollingMs;
  let missingSinceMs: number | null = null;
  for (let pauseMs = 250; !signal.aborted; pauseMs = Math.min(2 * pauseMs, 4_000)) {
    let reason: AcmeError;
    try {
      const answer = await ask();
      if ('result' in answer) return answer.result;
      missingSinceMs = null;
      reason = new AcmeError('unavailable', 'the CA has not completed the order yet', answer.retryAfterMs);
    } catch (thrown) {
      if (!(thrown instanceof AcmeError)) throw thrown;
      reason = thrown;
      if (reason.code === 'not-found') {
        missingSinceMs ??= clock.nowMs();
        if (clock.nowMs() - missingSinceMs >= lagMsMax) throw new AcmeError('refused', reason.message);
      } else if (reason.code === 'refused' || (reason.retryAfterMs ?? Infinity) > busyMsMax) throw reason;
    }
    const waitMs = Math.max(pauseMs, reason.retryAfterMs ?? 0);
    if (clock.nowMs() + waitMs > deadlineMs) throw reason;
    await clock.sleep(waitMs, signal);
  }
  throw new ClusterError('unavailable', 'this node is no longer the leader');
}
