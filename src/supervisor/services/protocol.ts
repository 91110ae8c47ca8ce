/** The messages on the service supervisor's socket. It outlives updates of the daemon, so fields may only be added. */

import { z } from 'zod';
import { errorReply } from '../../base/error-reply.ts';
import { isServiceName } from '../../base/service-names.ts';
import { parseHostRequest } from '../../guard/service/requests/host-request.ts';
import { jobKinds } from '../../ports/services.ts';
import { isQuorumRequest } from '../../sandbox/quorum-command.ts';
import { whyCode } from '../../services/messages/fields.ts';
import { runIdSchema } from '../../services/messages.ts';
import type { HostRequest, QuorumRequest } from '../../services/service-host.ts';

const service = z.string().refine(isServiceName);
const kind = z.enum(jobKinds);
const count = z.int().min(0);
const request = z
  .looseObject({})
  .transform(parseHostRequest)
  .pipe(z.custom<HostRequest>((value) => value !== null));

export const messageSchema = z.discriminatedUnion('cmd', [
  z.object({ cmd: z.literal('request'), service, request, keepReleases: count, reserveBytes: count.optional() }),
  z.object({ cmd: z.literal('check'), service, timeoutMs: z.number().positive(), replica: z.string().optional() }),
  // The results of the rest are JSON. The guard validates a request about secrets.
  z.object({ cmd: z.literal('quorum'), service, request: z.custom<QuorumRequest>(isQuorumRequest) }),
  z.object({ cmd: z.literal('job'), service, updateId: z.string(), kind }),
  z.object({ cmd: z.literal('run'), service, id: runIdSchema }),
  z.object({ cmd: z.literal('snapshot-task'), service, id: runIdSchema }),
  z.object({
    cmd: z.enum(['hostKey', 'storeSecrets', 'shareSecrets', 'shareSnapshotKeys']),
    service,
    request: z.custom<object>(),
  }),
  // The proxy's store validates these.
  z.object({ cmd: z.enum(['site', 'shareCertificates', 'peerCertificate']), service, request: z.looseObject({}) }),
]);
export type Message = z.infer<typeof messageSchema>;

// The other side may know error codes that this one does not.
const error = z.object({ ...errorReply.omit({ nodeId: true }).shape, code: errorReply.shape.code.catch('internal') });
export const replySchema = z.union([
  z.object({ result: z.string(), whyCode: whyCode.optional() }),
  z.object({ error }),
]);

/** It has room for the largest set of secrets, and for the largest site. */
export const messageLengthMax = 2 * 1024 * 1024;
/** A request may hash a large release. */
export const requestTimeoutMs = 600_000;
