/** What the readers of pg_stat_activity share. */

/** SQL for the age of a timestamp, ms. */
export const msSince = (time: string): string => `greatest(0, round(extract(epoch FROM now() - ${time}) * 1000))`;

/** Returns the sessions that wait for the one with this pid, also behind others. Pure. */
export function waitingBehind<T extends { pid: number; blockedBy: number[] }>(holder: number, waiting: T[]): T[] {
  const queue = new Set([holder]);
  for (const pid of queue) {
    for (const one of waiting) if (one.blockedBy.includes(pid)) queue.add(one.pid);
  }
  return waiting.filter(({ pid }) => pid !== holder && queue.has(pid));
}
