/**
 * Reports the last line of this node's audit log to the cluster, so that a log rewritten on the host can be detected.
 */
import type { Audit } from '../agent/audit/audit.ts';
import type { ClusterQueries } from '../agent/node/cluster-queries.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import { keepPolling, logAsDebug } from './polling.ts';

export interface AuditHeadDeps {
  audit: Pick<Audit, 'head' | 'flushRefusals'>;
  queries: Pick<ClusterQueries, 'auditHeads'>;
  clock: Clock;
  logger: Pick<Logger, 'debug' | 'warn'>;
  /** Poll interval, in ms. */
  everyMs: number;
}

/** Runs until `signal` aborts. Never rejects. */
export function reportAuditHead(deps: AuditHeadDeps, signal: AbortSignal): Promise<void> {
  const { audit, queries, clock, logger, everyMs } = deps;
  let reported = 0;
  const poll = async (): Promise<void> => {
    audit.flushRefusals();
    const head = await audit.head();
    if (head === null || head.seq <= reported) return;
    const seen = (await queries.auditHeads(head)).at(-1);
    if (seen === undefined || seen.seq < head.seq) return;
    reported = seen.seq;
    if (seen.seq === head.seq && seen.hash === head.hash) return;
    logger.warn(
      { seen, head },
      "this node's audit log differs from what the cluster recorded; run claudecluster audit verify",
    );
  };
  const onFailure = logAsDebug(logger, 'cannot report the last line of the audit log, retrying');
  return keepPolling({ clock, everyMs, poll, onFailure }, signal);
}
