/** Counts the requests of a service while its site holds them, so that a move can say whether any failed. */
import type { Clock } from '../../../ports/clock.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import type { HostProxy, RequestEntry } from '../../../services/service-host.ts';

export interface HeldRequests {
  /** The host has got a site. The first one with a hold begins a count, and one without ends it. */
  noteSite(service: string, holds: boolean): void;
  hear(entry: RequestEntry): void;
  /** It has no count once the access log may have lost a request. */
  report(service: string): Pick<InstanceReport, 'heldRequests'>;
}

interface Count {
  requests: Required<NonNullable<InstanceReport['heldRequests']>>;
  /** That of the access log when the count began. */
  logSeries: string;
}

/** A client that leaves sooner was not tired of waiting, ms. */
const impatientMs = 1_000;

/** The application's own errors say nothing about the move, and neither does a maintenance page. */
function hasFailed({ status, handledBy, durationMs, isCut, kind }: RequestEntry): boolean {
  // The plan says that WebSockets and event streams end, and their clients connect again.
  if (isCut) return status !== 101 && kind !== 'stream';
  if (status === 499) return durationMs >= impatientMs;
  return handledBy !== 'maintenance' && status >= 502 && status <= 504;
}

export function createHeldRequests(clock: Pick<Clock, 'randomId'>, proxy?: Pick<HostProxy, 'logSeries'>): HeldRequests {
  const counts = new Map<string, Count>();
  return {
    noteSite(service, holds) {
      if (!holds) return void counts.delete(service);
      const logSeries = proxy?.logSeries?.() ?? null;
      if (counts.has(service) || logSeries === null) return;
      counts.set(service, { requests: { series: clock.randomId(8), total: 0, failed: 0 }, logSeries });
    },
    hear(entry) {
      const count = counts.get(entry.service);
      // A forwarded request counts on the host that the visitor has reached.
      if (count === undefined || entry.fromPeer) return;
      count.requests.total += 1;
      if (hasFailed(entry)) count.requests.failed += 1;
    },
    report(service) {
      const count = counts.get(service);
      if (count === undefined || count.logSeries !== proxy?.logSeries?.()) return {};
      return { heldRequests: { ...count.requests } };
    },
  };
}
