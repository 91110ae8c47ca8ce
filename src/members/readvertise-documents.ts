/** What a host whose address has changed asks of a voter, with the certificate of its node, and what it hears. */
import { z } from 'zod';
import { hostPort, pem } from './join-documents.ts';

export const readvertiseRequestSchema = z.looseObject({
  ask: z.literal('readvertise'),
  /** The new gRPC address. */
  address: hostPort,
  /** The new addresses of the node's etcd member, if it runs one. */
  etcd: z.looseObject({ client: hostPort, peer: hostPort }).optional(),
  /** The etcd that the voter would restart with. 0.4.0 neither sends nor checks it. */
  nextEtcd: z.looseObject({ version: z.string().nullable(), problem: z.string().optional() }).optional(),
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
