/** The gRPC handlers of WorkerService, on voters. The certificate identifies the worker, never its report. */
import { Metadata, type ServerDuplexStream, type UntypedServiceImplementation } from '@grpc/grpc-js';
import { answerQuery, type ClusterQueries } from '../agent/node/cluster-queries.ts';
import { parseAs } from '../base/parse-as.ts';
import type { Attached, Attachment } from '../cluster/members/attached.ts';
import {
  type CancelPromotionAnswer,
  cancelPromotionRequestSchema,
  type DemoteAnswer,
  demoteRequestSchema,
  type JoinAnswer,
  type JoinPending,
  type LeaveAnswer,
  leaveRequestSchema,
  type PromoteRequest,
  promoteRequestSchema,
  type ReadvertiseAnswer,
  type ReadvertiseRequest,
  type RenewAnswer,
  type RenewRequest,
  readvertiseRequestSchema,
  renewRequestSchema,
} from '../cluster/members/node-requests.ts';
import { maxReportBytes, type NodeRecord, nodeRecordSchema } from '../cluster/members/records.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { callerOf, fail, send, unary } from './calls.ts';
import { attachPath, checkNode, type NodeRights } from './node-rights.ts';
import type { DocumentMessage } from './proto.ts';
import { checkNodeId, checkText } from './request-checks.ts';

const maxQueryLength = 4 * 1024;

export interface WorkerServiceDeps {
  attached: Attached;
  /** @param nodeId the caller */
  answers(nodeId: string): ClusterQueries;
  rights: NodeRights;
  /** Admits a worker that has a token for voters as a learner. Throws ClusterError. */
  promote(nodeId: string, request: PromoteRequest): Promise<JoinAnswer | JoinPending>;
  /** Removes that learner again. Throws ClusterError. */
  cancelPromotion(nodeId: string): Promise<CancelPromotionAnswer>;
  /** Makes a voter a worker at its own request. Throws ClusterError. */
  demote(nodeId: string): Promise<DemoteAnswer>;
  /** Changes a node's address. Throws ClusterError. */
  readvertise(nodeId: string, request: ReadvertiseRequest): Promise<ReadvertiseAnswer>;
  /** Removes a node at its own request. Throws ClusterError. */
  leave(nodeId: string): Promise<LeaveAnswer>;
  /** Renews the certificate of a node that cannot issue its own. Throws ClusterError. */
  renew(nodeId: string, request: RenewRequest): Promise<RenewAnswer>;
  logger: Logger;
}

type Call = ServerDuplexStream<DocumentMessage, DocumentMessage>;

/** Throws ClusterError 'usage', or 'denied' for a report in another node's name. */
function readReport(json: string, caller: string): NodeRecord {
  checkText('a report', json, maxReportBytes);
  const parsed = parseAs(json, nodeRecordSchema);
  if ('problem' in parsed) throw new ClusterError('usage', 'invalid node report', { seen: parsed.problem });
  if (parsed.value.nodeId === caller) return parsed.value;
  throw new ClusterError('denied', `${caller} may not report as ${parsed.value.nodeId}`, {
    seen: parsed.value.nodeId,
    wanted: caller,
    next: 'use the certificate of that node',
  });
}

/**
 * Answers reports in order. Uses events, because async iteration would destroy the call when the worker closes its
 * half.
 */
function serveReports(call: Call, worker: string, attachment: Attachment, { rights, logger }: WorkerServiceDeps): void {
  let over = false;
  const end = (thrown: unknown): void => {
    if (over) return;
    over = true;
    logger.debug({ worker, error: String(thrown) }, 'worker stream closed');
    void attachment.close(false);
    fail(call, thrown);
  };
  const answer = async ({ json }: DocumentMessage): Promise<void> => {
    await checkNode(worker, attachPath, rights); // The worker may have been removed since its stream began.
    const reply = await attachment.report(readReport(json, worker));
    if (await send(call, { json: JSON.stringify(reply) })) call.resume();
  };
  attachment.ended.addEventListener('abort', () => end(attachment.ended.reason), { once: true });
  call.on('data', (message: DocumentMessage) => {
    call.pause();
    answer(message).catch(end);
  });
  call.on('end', () => {
    if (!call.cancelled && !attachment.ended.aborted) void attachment.close(true).then(() => call.end());
  });
  call.on('cancelled', () => void attachment.close(false));
}

/** Handlers of WorkerService, for createGrpcServer. */
export function createWorkerService(deps: WorkerServiceDeps): UntypedServiceImplementation {
  const { attached, answers, logger } = deps;
  return {
    Attach: (call: Call) => {
      call.on('error', () => {}); // It ends as `cancelled`.
      try {
        const { name } = callerOf(call);
        checkNodeId(name);
        const attachment = attached.attach(name);
        call.sendMetadata(new Metadata()); // Confirms that this voter accepts the stream.
        serveReports(call, name, attachment, deps);
      } catch (thrown) {
        fail(call, thrown);
      }
    },
    Ask: unary<DocumentMessage, DocumentMessage>(logger, async ({ json }, { name }) => {
      checkText('a query', json, maxQueryLength);
      const moves = parseAs(json, readvertiseRequestSchema);
      if ('value' in moves) return { json: JSON.stringify(await deps.readvertise(name, moves.value)) };
      if ('value' in parseAs(json, leaveRequestSchema)) return { json: JSON.stringify(await deps.leave(name)) };
      const promotes = parseAs(json, promoteRequestSchema);
      if ('value' in promotes) return { json: JSON.stringify(await deps.promote(name, promotes.value)) };
      if ('value' in parseAs(json, cancelPromotionRequestSchema))
        return { json: JSON.stringify(await deps.cancelPromotion(name)) };
      if ('value' in parseAs(json, demoteRequestSchema)) return { json: JSON.stringify(await deps.demote(name)) };
      const renews = parseAs(json, renewRequestSchema);
      if ('value' in renews) return { json: JSON.stringify(await deps.renew(name, renews.value)) };
      return { json: await answerQuery(json, answers(name)) };
    }),
  } as unknown as UntypedServiceImplementation;
}
