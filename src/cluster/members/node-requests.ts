/**
 * The requests that a host sends to a voter about its own node, and their responses: join, become a voter or a
 * worker, change address, renew the certificate, and leave. A token authenticates the first, and the node's certificate
 * the others. A promotion needs both.
 */
import { z } from 'zod';
import { addressPattern, nodeIdPattern } from '../../base/address.ts';

export const hostPort = z.string().max(300).regex(addressPattern, 'host:port');
export const pem = z.string().min(1).max(8_192);
const protocol = z.looseObject({ min: z.int(), max: z.int() });

export const joinRequestSchema = z.looseObject({
  /** The token's ID. */
  id: z.string().max(40),
  secret: z.string().max(80),
  nodeId: z.string().regex(nodeIdPattern),
  /** gRPC address that others dial. */
  address: hostPort,
  protocol,
  /** The etcd member of a new voter. Its version is absent if etcd reports none. */
  etcd: z.looseObject({ client: hostPort, peer: hostPort, version: z.string().max(40).optional() }).optional(),
  /** Certificate requests; their keys stay on the host that joins. */
  requests: z.looseObject({ node: pem, operator: pem, etcd: pem, peer: pem }),
});
export type JoinRequest = z.infer<typeof joinRequestSchema>;

/** The request is valid but needs an operator's approval. The host repeats it later. */
export const joinPendingSchema = z.looseObject({ pending: z.literal(true) });
export type JoinPending = z.infer<typeof joinPendingSchema>;

export const joinAnswerSchema = z.looseObject({
  role: z.enum(['voter', 'worker']),
  /** gRPC addresses of the voters. */
  voters: z.array(hostPort).min(1),
  /** The voters' nodeIds. No other node may answer at those addresses. */
  voterIds: z.array(z.string()).min(1).optional(),
  certificates: z.looseObject({ node: pem, operator: pem, etcd: pem.optional(), peer: pem.optional() }),
  /** For a voter: the Raft group including itself, and the client addresses of the other members. */
  group: z
    .looseObject({
      members: z.array(z.looseObject({ name: z.string(), peer: hostPort })),
      clients: z.array(hostPort),
    })
    .optional(),
  /** For a voter: the keys of the issuing CAs as JSON, encrypted for the key of its node certificate. */
  issuing: z.string().optional(),
  /** The trusted signing keys, if the cluster accepts only signed releases (release/signed/keys.ts). */
  trustedKeys: z.unknown().optional(),
});
export type JoinAnswer = z.infer<typeof joinAnswerSchema>;

/** The response is that of a join, with the cluster's CAs in `trust`. */
export const promoteRequestSchema = joinRequestSchema
  .pick({ id: true, secret: true, etcd: true, requests: true })
  .extend({ ask: z.literal('promote') });
export type PromoteRequest = z.infer<typeof promoteRequestSchema>;

export const cancelPromotionRequestSchema = z.looseObject({ ask: z.literal('cancel-promotion') });

/** `role` is 'voter' if the node has its vote already. */
export const cancelPromotionAnswerSchema = z.looseObject({ role: z.enum(['voter', 'worker']) });
export type CancelPromotionAnswer = z.infer<typeof cancelPromotionAnswerSchema>;

export const demoteRequestSchema = z.looseObject({ ask: z.literal('demote') });

export const demoteAnswerSchema = z.looseObject({ role: z.literal('worker') });
export type DemoteAnswer = z.infer<typeof demoteAnswerSchema>;

export const readvertiseRequestSchema = z.looseObject({
  ask: z.literal('readvertise'),
  /** The new gRPC address. */
  address: hostPort,
  /** The new addresses of the node's etcd member, if it runs one. */
  etcd: z.looseObject({ client: hostPort, peer: hostPort }).optional(),
  /** The etcd that the voter would restart with. */
  nextEtcd: z.object({ version: z.string().nullable(), problem: z.string().optional() }).optional(),
  /** Certificate requests for the node's existing keys. */
  requests: z.looseObject({ node: pem, etcd: pem.optional(), peer: pem.optional() }),
});
export type ReadvertiseRequest = z.infer<typeof readvertiseRequestSchema>;

export const readvertiseAnswerSchema = z.looseObject({
  /** PEM, for the new address. */
  certificates: z.looseObject({ node: pem, etcd: pem.optional(), peer: pem.optional() }),
  /** gRPC addresses of the other voters. `clients` has their etcd client addresses. */
  voters: z.array(hostPort),
  /** nodeIds of those voters. */
  voterIds: z.array(z.string()).optional(),
  clients: z.array(hostPort),
});
export type ReadvertiseAnswer = z.infer<typeof readvertiseAnswerSchema>;

export const renewRequestSchema = z.looseObject({
  ask: z.literal('certify'),
  /** A certificate request for the node's existing key. */
  request: pem,
});
export type RenewRequest = z.infer<typeof renewRequestSchema>;

export const renewAnswerSchema = z.looseObject({ certificate: pem });
export type RenewAnswer = z.infer<typeof renewAnswerSchema>;

export const leaveRequestSchema = z.looseObject({ ask: z.literal('leave') });

export const leaveAnswerSchema = z.looseObject({ left: z.literal(true) });
export type LeaveAnswer = z.infer<typeof leaveAnswerSchema>;
