/**
 * Reports the last line of this node's audit log to the cluster, so that a log rewritten on the host can be detected.
 */
import { asClusterError } from '../errors.ts';
import type { Audit } from '../host/audit/audit.ts';
import type { ClusterQueries } from '../host/cluster-queries.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

export interface AuditHeadDeps {
  audit: Pick<Audit, 'head' | 'settle'>;
  questions: Pick<ClusterQueries, 'auditHeads'>;
  clock: Clock;
  logger: Pick<Logger, 'debug' | 'warn'>;
  /** Poll interval, in ms. */
  everyMs: number;
}

/** Runs until `signal` aborts. Never rejects. */
export async function reportAuditHead(deps: AuditHeadDeps, signal: AbortSignal): Promise<void> {
  const { audit, questions, clock, logger, everyMs } = deps;
  let reported = 0;
  while (!signal.aborted) {
    audit.settle();
    const head = await audit.head();
    try {
      if (head !== null && head.seq > reported) {
        const seen = (await questions.auditHeads(head)).at(-1);
        if (seen !== undefined && seen.seq >= head.seq) reported = seen.seq;
        if (seen !== undefined && (seen.seq > head.seq || (seen.seq === head.seq && seen.hash !== head.hash))) {
          logger.warn(
            { seen, head },
            "this node's audit log differs from what the cluster recorded; run claudecluster audit verify",
          );
        }
      }
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot report the last line of the audit log, retrying');
    }
    await clock.sleep(everyMs, signal, 'poll');
  }
}
