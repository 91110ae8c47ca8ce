/** Counts the requests of a service while its site holds them for a move, so that the move can say whether any failed. */
import type { InstanceReport } from '../../../services/messages.ts';
import type { RequestEntry } from '../../../services/service-host.ts';

export interface HeldRequests {
  /** The host has got a site. The first one with a hold begins a count, and one without ends it. */
  noteSite(service: string, holds: boolean): void;
  hear(entry: RequestEntry): void;
  report(service: string): Pick<InstanceReport, 'heldRequests'>;
}

/** A client that leaves sooner was not tired of waiting, ms. */
const impatientMs = 1_000;

/** The application's own errors say nothing about the move, and neither does a maintenance page. */
function hasFailed({ status, handledBy, durationMs }: RequestEntry): boolean {
  if (status === 499) return durationMs >= impatientMs;
  return handledBy !== 'maintenance' && status >= 502 && status <= 504;
}

export function createHeldRequests(): HeldRequests {
  const counts = new Map<string, NonNullable<InstanceReport['heldRequests']>>();
  return {
    noteSite(service, holds) {
      if (!holds) counts.delete(service);
      else if (!counts.has(service)) counts.set(service, { total: 0, failed: 0 });
    },
    hear(entry) {
      const count = counts.get(entry.service);
      if (count === undefined) return;
      count.total += 1;
      if (hasFailed(entry)) count.failed += 1;
    },
    report(service) {
      const count = counts.get(service);
      return count === undefined ? {} : { heldRequests: { ...count } };
    },
  };
}
