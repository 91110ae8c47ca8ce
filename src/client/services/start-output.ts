/** A failed `start` or `restart` has no trial whose rollback would keep the application's output, so the client reads the log. */
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { Session } from '../session.ts';
import { collectLogs } from './logs.ts';

const linesMax = 30;

/** Adds the failed host's output of the last `sinceMs` as evidence. Never rejects, because the result is complete without it. */
export async function withStartOutput(session: Session, record: UpdateRecord, sinceMs: number): Promise<UpdateRecord> {
  const { service, deployment, failure } = record;
  if (deployment?.action !== 'start' && deployment?.action !== 'restart') return record;
  if (failure === null || failure.evidence.length > 0 || failure.phase === 'pending') return record;
  if (['internal', 'operator'].includes(failure.kind)) return record;
  const request = { service, nodes: [failure.nodeId], sinceMs: Math.ceil(sinceMs), limit: linesMax };
  const logs = await collectLogs(session, request).catch(() => null);
  return logs === null ? record : { ...record, failure: { ...failure, evidence: logs.lines.map(({ text }) => text) } };
}
