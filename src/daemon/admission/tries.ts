/** How often one address may try to join: each try costs the store a question, and a thief of half a token his guess. */
import { ClusterError } from '../../errors.ts';

const minuteMs = 60_000;

/**
 * Limits join attempts: each one costs a store request and allows a guess at a token's secret. The returned function
 * counts an attempt, and throws ClusterError 'unavailable' above the limit.
 * @param most attempts per minute and address
 * @param nowMs a monotonic clock
 */
export function createTries(most: number, nowMs: () => number): (host: string) => void {
  const counts = new Map<string, number>();
  let sinceMs = nowMs();
  return (host) => {
    if (nowMs() - sinceMs >= minuteMs) {
      counts.clear();
      sinceMs = nowMs();
    }
    const count = (counts.get(host) ?? 0) + 1;
    counts.set(host, count);
    if (count <= most) return;
    throw new ClusterError('unavailable', `${host} has tried to join too often`, {
      wanted: `at most ${most} attempts per minute`,
      next: 'try again in a minute',
    });
  };
}
