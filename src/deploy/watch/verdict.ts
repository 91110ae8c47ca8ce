/** Decides from the reports of its hosts whether a watched release fails. Pure. */
import type { Comparison, ErrorLimits, Outcomes } from '../../ports/traffic.ts';
import { addTallies, comparableWith, failsTooOften, noRequests, withPeak } from '../../services/errors.ts';

/** The requests of the release on one host. */
export interface HostRequests {
  nodeId: string;
  /** Since the deployment ended, and for at most an hour. */
  since: Outcomes;
  lastMinute: Outcomes;
  /** The previous release's last hour on this host. Default: that on all hosts. */
  before?: Outcomes | undefined;
}

export interface Finding extends Comparison {
  /** null for the sum of all hosts. */
  nodeId: string | null;
  period: 'since' | 'lastMinute';
}

/**
 * Returns the widest view in which the release fails, or null. The sum would dilute a burst that comes late or on one
 * host, so the last minute and each host count too. These views are many, and each may be bad by chance, so their limits
 * are higher.
 */
export function judgeRequests(limits: ErrorLimits, hosts: HostRequests[], before: Outcomes): Finding | null {
  const higher = { ...limits, count: 2 * limits.count, standardErrors: 1.5 * limits.standardErrors };
  const periods = ['since', 'lastMinute'] as const;
  const ofAll = periods.map((period): Finding => {
    const seen = hosts
      .map((host) => comparableWith(host.before ?? before, host[period]))
      .reduce(addTallies, noRequests);
    return { nodeId: null, period, seen, before };
  });
  // The long requests of all hosts may move to one.
  const ofEach = hosts.flatMap((host) =>
    periods.map((period) => ({
      nodeId: host.nodeId,
      period,
      seen: host[period],
      before: withPeak(host.before ?? before, before.waiting),
    })),
  );
  return [...ofAll, ...ofEach].find((view, at) => failsTooOften(at === 0 ? limits : higher, view)) ?? null;
}
