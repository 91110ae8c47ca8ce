/**
 * The queries that a node sends to its cluster, and their transport-independent wire format.
 * A node command is a separate process, and on a busy host it could not connect to every voter in time. It therefore
 * queries its daemon over run/node.sock, and the cluster directly only if no daemon responds. A worker queries a voter
 * (grpc/voter-client.ts).
 */
import { z } from 'zod';
import { exchangeLine, serveLines } from '../base/line-socket.ts';
import { nodePaths } from '../base/paths.ts';
import { asClusterError, ClusterError, type ErrorDetail, errorCodes } from '../errors.ts';
import type { NodeRole } from '../ports/membership.ts';
import { type AuditHead, auditHeadSchema } from './audit/line.ts';

/** Every query throws ClusterError 'unavailable' if it gets no response. */
export interface OwnQuestions {
  /** Checks that this node may stop (P1). Throws ClusterError 'quorum-unsafe' or 'stale-epoch' if it may not. */
  quorumCheck(asked: { updateId: string; acceptDowntime: boolean; epoch: number }): Promise<void>;
  /** Reads the cluster's epoch linearizably (P6). */
  storeEpoch(): Promise<number>;
  /** Returns whether an update has ended, with any outcome. An update whose record was removed counts as ended. */
  updateEnded(updateId: string): Promise<boolean>;
  /** Looks up a node that is calling this one (P9). */
  whoIs(nodeId: string): Promise<KnownNode>;
  /** Returns whether a node may fetch a release from this one (P9). */
  mayFetch(asked: FetchQuestion): Promise<boolean>;
  /** Records this node's audit head, if given. Returns the recorded heads, oldest first. */
  auditHeads(head: AuditHead | null): Promise<AuditHead[]>;
}

export interface FetchQuestion {
  nodeId: string;
  /** buildHash. */
  release: string;
  /** True if the querying node knows that the signer revoked the release. */
  revoked: boolean;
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

const question = z.discriminatedUnion('ask', [
  z.looseObject({ ask: z.literal('may-stop'), updateId: z.string(), acceptDowntime: z.boolean(), epoch: z.number() }),
  z.looseObject({ ask: z.literal('epoch') }),
  z.looseObject({ ask: z.literal('update-ended'), updateId: z.string().min(1) }),
  z.looseObject({ ask: z.literal('who-is'), nodeId: z.string().min(1) }),
  z.looseObject({ ask: z.literal('may-fetch'), nodeId: z.string().min(1), release: z.string(), revoked: z.boolean() }),
  z.looseObject({ ask: z.literal('audit'), head: auditHeadSchema.nullable() }),
  z.looseObject({ ask: z.literal('renew') }),
]);
type Question = z.infer<typeof question>;

const knownNode = z.object({
  role: z.enum(['voter', 'worker']).nullable(),
  approved: z.boolean(),
  leader: z.string().nullable(),
});

const text = z.string().optional();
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
  z.looseObject({
    ok: z.literal(false),
    error: z.looseObject({ code: z.enum(errorCodes), message: z.string(), seen: text, wanted: text, next: text }),
  }),
]);
type Reply = z.infer<typeof reply>;

/** Renews this node's certificates and returns their new expiry (ISO 8601). Throws ClusterError. */
export type Renew = () => Promise<string>;

/**
 * Answers a query. Query and reply are JSON text. Never rejects: an error becomes the reply.
 * @param renew given only on the node's own socket
 */
export async function answerQuestion(text: string, questions: OwnQuestions, renew?: Renew): Promise<string> {
  try {
    const asked = parse(text);
    if (asked.ask === 'renew' && renew) return JSON.stringify({ ok: true, until: await renew() });
    return JSON.stringify({ ok: true, ...(await answer(asked, questions)) });
  } catch (thrown) {
    return JSON.stringify({ ok: false, error: asClusterError(thrown) });
  }
}

/** Serves queries on the node socket. Throws errno errors if the socket cannot be created. */
export function serveOwnQuestions(
  base: string,
  questions: OwnQuestions,
  renew?: Renew,
): Promise<{ close(): Promise<void> }> {
  return serveLines(nodePaths(base).nodeSocket, (line) => answerQuestion(line, questions, renew), 2 * answerTimeoutMs);
}

/** The client side of `renew`. Throws ClusterError, with 'unavailable' if no daemon that supports it responds. */
export async function askRenewal(base: string): Promise<string> {
  const text = await exchangeLine(nodePaths(base).nodeSocket, '{"ask":"renew"}', answerTimeoutMs).catch(() => null);
  const said = readReply(text);
  if (said?.ok && said.until !== undefined) return said.until;
  if (said !== null && !said.ok && said.error.code !== 'usage')
    throw new ClusterError(said.error.code, said.error.message, detailOf(said.error));
  throw new ClusterError('unavailable', "this node's daemon is not responding", {
    next: 'start the daemon; a voter then renews old certificates automatically',
  });
}

function parse(line: string): Question {
  try {
    return question.parse(JSON.parse(line));
  } catch (cause) {
    throw new ClusterError('usage', 'this daemon does not support the query', { seen: line.slice(0, 80) }, cause);
  }
}

interface Answer {
  epoch?: number;
  ended?: boolean;
  who?: KnownNode;
  may?: boolean;
  heads?: AuditHead[];
}

async function answer(asked: Question, questions: OwnQuestions): Promise<Answer> {
  switch (asked.ask) {
    case 'epoch':
      return { epoch: await questions.storeEpoch() };
    case 'update-ended':
      return { ended: await questions.updateEnded(asked.updateId) };
    case 'who-is':
      return { who: await questions.whoIs(asked.nodeId) };
    case 'may-fetch':
      return { may: await questions.mayFetch(asked) };
    case 'audit':
      return { heads: await questions.auditHeads(asked.head) };
    case 'renew':
      throw new ClusterError('usage', 'only the node itself can renew its certificates');
    case 'may-stop': {
      const { updateId, acceptDowntime, epoch } = asked;
      await questions.quorumCheck({ updateId, acceptDowntime, epoch });
      return {};
    }
  }
}

/**
 * Sends queries through `exchange`. Falls back to `otherwise` if there is no reply (null) or the query is unsupported.
 */
export function questionsThrough(
  exchange: (text: string) => Promise<string | null>,
  otherwise: () => OwnQuestions,
): OwnQuestions {
  const ask = async <T>(
    asked: Question,
    alone: () => Promise<T>,
    read: (said: Reply & { ok: true }) => T | undefined,
  ) => {
    const said = readReply(await exchange(JSON.stringify(asked)));
    if (said === null) return alone();
    if (said.ok) return read(said) ?? alone();
    const { code, message } = said.error;
    if (code === 'usage') return alone();
    throw new ClusterError(code, message, detailOf(said.error));
  };
  return {
    quorumCheck: async (asked) => {
      const alone = async (): Promise<true> => {
        await otherwise().quorumCheck(asked);
        return true;
      };
      await ask({ ask: 'may-stop', ...asked }, alone, () => true);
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
    mayFetch: (asked) =>
      ask(
        { ask: 'may-fetch', ...asked },
        () => otherwise().mayFetch(asked),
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

function detailOf({ code: _, message: __, ...detail }: (Reply & { ok: false })['error']): ErrorDetail {
  return Object.fromEntries(Object.entries(detail).filter(([, one]) => one));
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
export function askOwnDaemon(base: string, otherwise: () => OwnQuestions, timeoutMs = answerTimeoutMs): OwnQuestions {
  const exchange = (text: string): Promise<string | null> =>
    exchangeLine(nodePaths(base).nodeSocket, text, timeoutMs).catch(() => null);
  return questionsThrough(exchange, otherwise);
}
