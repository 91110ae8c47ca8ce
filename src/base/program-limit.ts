/** The time limit of a program that normally answers at once, such as `systemctl` or `etcd --version`. */

/** It only tells hanging from slow: a reload of systemd takes 14 s on a throttled server, and several may be queued. */
export const programLimitMs = 60_000;

/** Says that time ran out, if that is why `execFile`, `execFileSync` or `spawnSync` failed. Otherwise returns null. */
export function describeTimeout(error: unknown, limitMs: number = programLimitMs): string | null {
  const { killed, code }: { killed?: boolean; code?: unknown } = Object(error);
  return killed === true || code === 'ETIMEDOUT' ? `timed out after ${Math.ceil(limitMs / 1_000)}s` : null;
}
