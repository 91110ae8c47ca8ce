/**
 * The queries that a node sends to its cluster, and their transport-independent wire format.
 * A node command is a separate process, and on a busy host it could not connect to every voter in time. It therefore
 * queries its daemon over run/node.sock, and the cluster directly only if no daemon responds. A worker queries a voter
 * (api/voter-client.ts).
 */
import { z } from 'zod';
import { errorOfReply, errorReply } from '../../base/error-reply.ts';
import { exchangeLine, serveLines } from '../../base/line-socket.ts';
import { nodePaths } from '../../base/paths.ts';
import { isServiceName } from '../../base/service-names.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { type AuditHead, auditHeadSchema } from '../audit/line.ts';

/** Every query throws ClusterError 'unavailable' if it gets no response. */
export interface ClusterQueries {
  /** Checks that this node may stop (P1). Throws ClusterError 'quorum-unsafe' or 'stale-epoch' if it may not. */
  quorumCheck(query: { updateId: string; acceptDowntime: boolean; epoch: number }): Promise<void>;
  /** Reads the cluster's epoch linearizably (P6). */
  storeEpoch(): Promise<number>;
  /** Returns whether an update has ended, with any outcome. An update whose record was removed counts as ended. */
  updateEnded(updateId: string): Promise<boolean>;
  /** Looks up a node that is calling this one (P9). */
  whoIs(nodeId: string): Promise<KnownNode>;
  /** Returns whether a node may fetch a release from this one (P9). */
  mayFetch(query: FetchQuery): Promise<boolean>;
  /** Records this node's audit head, if given. Returns the recorded heads, oldest first. */
  auditHeads(head: AuditHead | null): Promise<AuditHead[]>;
}

export interface FetchQuery {
  nodeId: string;
  /** buildHash. */
  release: string;
  /** True if the querying node knows that the signer revoked the release. */
  revoked: boolean;
  /** Asks about the releases of this service instead. Absent: claudecluster's own. */
  service?: string | undefined;
}

/** The cluster's record of a node, which determines what its certificate permits. */
export interface KnownNode {
  /** null if the node does not belong to the cluster. */
  role: NodeRole | null;
  approved: boolean;
  /** The leader's nodeId, or null if there is no leader. */
  leader: string | null;
}

/**
 * Longer than the daemon's own retries, in ms. After this the daemon counts as hung, and the caller queries directly.
 */
const answerTimeoutMs = 15_000;

const querySchema = z.discriminatedUnion('ask', [
  z.looseObject({ ask: z.literal('may-stop'), updateId: z.string(), acceptDowntime: z.boolean(), epoch: z.number() }),
  z.looseObject({ ask: z.literal('epoch') }),
  z.looseObject({ ask: z.literal('update-ended'), updateId: z.string().min(1) }),
  z.looseObject({ ask: z.literal('who-is'), nodeId: z.string().min(1) }),
  z.looseObject({
    ask: z.literal('may-fetch'),
    nodeId: z.string().min(1),
    release: z.string(),
    revoked: z.boolean(),
    service: z.string().refine(isServiceName).optional(),
  }),
  z.looseObject({ ask: z.literal('audit'), head: auditHeadSchema.nullable() }),
  z.looseObject({ ask: z.literal('renew') }),
]);
type Query = z.infer<typeof querySchema>;

const knownNode = z.object({
  role: z.enum(['voter', 'worker']).nullable(),
  approved: z.boolean(),
  leader: z.string().nullable(),
});

const reply = z.discriminatedUnion('ok', [
  z.looseObject({
    ok: z.literal(true),
    epoch: z.number().optional(),
    ended: z.boolean().optional(),
    who: knownNode.optional(),
    may: z.boolean().optional(),
    heads: z.array(auditHeadSchema).optional(),
    until: z.string().optional(),
  }),
  z.looseObject({ ok: z.literal(false), error: errorReply }),
]);
type Reply = z.infer<typeof reply>;

/** Renews this node's certificates and returns their new expiry (ISO 8601). Throws ClusterError. */
export type Renew = () => Promise<string>;

/**
 * Answers a query. Query and reply are JSON text. Never rejects: an error becomes the reply.
 * @param renew given only on the node's own socket
 */
export async function answerQuery(text: string, queries: ClusterQueries, renew?: Renew): Promise<string> {
  try {
    const query = parse(text);
    if (query.ask === 'renew' && renew) return JSON.stringify({ ok: true, until: await renew() });
    return JSON.stringify({ ok: true, ...(await answer(query, queries)) });
  } catch (thrown) {
    return JSON.stringify({ ok: false, error: asClusterError(thrown) });
  }
}

/** Serves queries on the node socket. Throws errno errors if the socket cannot be created. */
export function serveClusterQueries(
  base: string,
  queries: ClusterQueries,
  renew?: Renew,
): Promise<{ close(): Promise<void> }> {
  return serveLines(nodePaths(base).nodeSocket, (line) => answerQuery(line, queries, renew), 2 * answerTimeoutMs);
}

/** The client side of `renew`. Throws ClusterError, with 'unavailable' if no daemon that supports it responds. */
export async function requestRenewal(base: string): Promise<string> {
  const text = await exchangeLine(nodePaths(base).nodeSocket, '{"ask":"renew"}', answerTimeoutMs).catch(() => null);
  const response = readReply(text);
  if (response?.ok && response.until !== undefined) return response.until;
  if (response !== null && !response.ok && response.error.code !== 'usage') throw errorOfReply(response.error);
  throw new ClusterError('unavailable', "this node's daemon is not responding", {
    next: 'start the daemon; a voter then renews old certificates automatically',
  });
}

function parse(line: string): Query {
  try {
    return querySchema.parse(JSON.parse(line));
  } catch (cause) {
    throw new ClusterError('usage', 'this daemon does not support the query', { seen: line.slice(0, 80) }, cause);
  }
}

async function answer(query: Query, queries: ClusterQueries): Promise<Partial<Reply & { ok: true }>> {
  switch (query.ask) {
    case 'epoch':
      return { epoch: await queries.storeEpoch() };
    case 'update-ended':
      return { ended: await queries.updateEnded(query.updateId) };
    case 'who-is':
      return { who: await queries.whoIs(query.nodeId) };
    case 'may-fetch':
      return { may: await queries.mayFetch(query) };
    case 'audit':
      return { heads: await queries.auditHeads(query.head) };
    case 'renew':
      throw new ClusterError('usage', 'only the node itself can renew its certificates');
    case 'may-stop': {
      const { updateId, acceptDowntime, epoch } = query;
      await queries.quorumCheck({ updateId, acceptDowntime, epoch });
      return {};
    }
  }
}

/**
 * Sends queries through `exchange`. Falls back to `otherwise` if there is no reply (null) or the query is unsupported.
 */
export function queriesThrough(
  exchange: (text: string) => Promise<string | null>,
  otherwise: () => ClusterQueries,
): ClusterQueries {
  const ask = async <T>(
    query: Query,
    fallback: () => Promise<T>,
    read: (response: Reply & { ok: true }) => T | undefined,
  ) => {
    const response = readReply(await exchange(JSON.stringify(query)));
    if (response === null) return fallback();
    if (response.ok) return read(response) ?? fallback();
    if (response.error.code === 'usage') return fallback();
    throw errorOfReply(response.error);
  };
  return {
    quorumCheck: async (query) => {
      const fallback = async (): Promise<true> => {
        await otherwise().quorumCheck(query);
        return true;
      };
      await ask({ ask: 'may-stop', ...query }, fallback, () => true);
    },
    storeEpoch: () =>
      ask(
        { ask: 'epoch' },
        () => otherwise().storeEpoch(),
        ({ epoch }) => epoch,
      ),
    updateEnded: (updateId) =>
      ask(
        { ask: 'update-ended', updateId },
        () => otherwise().updateEnded(updateId),
        ({ ended }) => ended,
      ),
    whoIs: (nodeId) =>
      ask(
        { ask: 'who-is', nodeId },
        () => otherwise().whoIs(nodeId),
        ({ who }) => who,
      ),
    mayFetch: (query) =>
      ask(
        { ask: 'may-fetch', ...query },
        () => otherwise().mayFetch(query),
        ({ may }) => may,
      ),
    auditHeads: (head) =>
      ask(
        { ask: 'audit', head },
        () => otherwise().auditHeads(head),
        ({ heads }) => heads,
      ),
  };
}

/** Returns null for a missing or invalid reply. */
function readReply(text: string | null): Reply | null {
  try {
    return reply.parse(JSON.parse(text ?? ''));
  } catch {
    return null;
  }
}

/** Queries the daemon of this base directory. Falls back to `otherwise` if the daemon is down or hangs. */
export function queryLocalDaemon(
  base: string,
  otherwise: () => ClusterQueries,
  timeoutMs = answerTimeoutMs,
): ClusterQueries {
  const exchange = (text: string): Promise<string | null> =>
    exchangeLine(nodePaths(base).nodeSocket, text, timeoutMs).catch(() => null);
  return queriesThrough(exchange, otherwise);
}
