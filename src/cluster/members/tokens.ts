/**
 * Join tokens: `CC1.<SHA-256 of the root>.<id>.<secret>`. The store keeps only the secret's hash, on a lease, so tokens
 * expire automatically. A used or revoked token moves to another key, so that a host that presents it learns the
 * reason.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { KeyValue, Op, Store } from '../../ports/store.ts';

export interface TokenRequest {
  role: NodeRole;
  /** The only name that may join with it. Default: any. */
  node?: string | undefined;
  uses: number;
  ttlMs: number;
  by: string;
}

const recordSchema = z.looseObject({
  v: z.literal(1),
  /** Empty for a used or revoked token. */
  secretHash: z.string().default(''),
  role: z.enum(['voter', 'worker']),
  node: z.string().nullable(),
  uses: z.int().positive(),
  by: z.string(),
  at: z.string(),
  until: z.string().optional(),
  /** Why the token is no longer valid. */
  ended: z.string().optional(),
});
type TokenRecord = z.infer<typeof recordSchema>;

/** A token's metadata, without its secret. */
export type TokenView = Pick<TokenRecord, 'role' | 'node' | 'uses' | 'by' | 'at' | 'until' | 'ended'> & { id: string };

/** Invalidates a token. The reason stays visible until the token would have expired. */
const invalidateOps = ({ key, leaseId }: KeyValue, { secretHash: _, ...record }: TokenRecord, why: string): Op[] => [
  { remove: key },
  { put: keys.endedToken(key.slice(keys.tokens.length)), value: JSON.stringify({ ...record, ended: why }), leaseId },
];

const hashOf = (secret: string): string => createHash('sha256').update(secret).digest('hex');

/** Formats the token that an operator copies to the new host. */
export const tokenText = (root: string, { id, secret }: { id: string; secret: string }): string =>
  `CC1.${root}.${id}.${secret}`;

/** Throws ClusterError 'usage', which never contains the input. */
export function parseToken(text: string): { root: string; id: string; secret: string } {
  // A terminal or an email may have wrapped the line or added text. The token's parts have fixed lengths.
  const joined = text.replace(/[\s\u200b-\u200d\u2060]+/g, '');
  const found = [...new Set(joined.match(/CC1\.[0-9a-f]{64}\.[0-9a-f]{12}\.[0-9a-f]{40}/g))];
  if (found.length > 1) {
    throw new ClusterError('usage', 'the input contains several tokens', { seen: `${found.length}`, wanted: 'one' });
  }
  const [, root, id, secret] = found[0]?.split('.') ?? [];
  if (root !== undefined && id !== undefined && secret !== undefined) return { root, id, secret };
  throw new ClusterError('usage', 'the input is not a join token', {
    seen: `${text.trim().length} characters`,
    wanted: 'the complete token (CC1.…) that `claudecluster token create` prints',
    next: 'copy the token again, or create a new one',
  });
}

/** Throws ClusterError 'unavailable'. */
export async function createToken(
  { store, clock }: { store: Store; clock: Clock },
  request: TokenRequest,
): Promise<{ id: string; secret: string }> {
  const { role, node = null, uses, ttlMs, by } = request;
  const [id, secret] = [clock.randomId(6), clock.randomId(20)];
  const lease = await store.grantLease(Math.ceil(ttlMs / 1_000), false);
  const at = clock.wallIso();
  const until = new Date(Date.parse(at) + ttlMs).toISOString();
  const record = { v: 1, secretHash: hashOf(secret), role, node, uses, by, at, until } satisfies TokenRecord;
  await store.put(keys.token(id), JSON.stringify(record), lease.id);
  return { id, secret };
}

export interface TokenDeps {
  store: Store;
  clock: Pick<Clock, 'wallIso'>;
}

/** The lease can outlive the token, because etcd resets every TTL when the Raft leader changes. */
const isExpired = ({ until }: TokenRecord, clock: TokenDeps['clock']): boolean =>
  until !== undefined && Date.parse(until) <= Date.parse(clock.wallIso());

/** Returns the token if it is valid for `node`. Throws ClusterError 'denied' with the reason, or 'unavailable'. */
async function readValidToken(
  { store, clock }: TokenDeps,
  { id, secret }: { id: string; secret: string },
  node: string,
): Promise<{ kv: KeyValue; value: TokenRecord }> {
  const refuse = (why: string, next = 'create a new token: claudecluster token create'): ClusterError =>
    new ClusterError('denied', why, { next });
  const kv = await store.get(keys.token(id));
  if (kv === null) {
    const why = parseOrNull((await store.get(keys.endedToken(id)))?.value, recordSchema)?.ended;
    throw refuse(`this token ${why ?? 'has expired or does not belong to this cluster'}`);
  }
  const value = parseOrNull(kv.value, recordSchema);
  if (value === null) throw refuse('this token was created by another build, in a format that this voter cannot read');
  const known = Buffer.from(value.secretHash);
  const presentedHash = Buffer.from(hashOf(secret));
  if (known.length !== presentedHash.length || !timingSafeEqual(known, presentedHash))
    throw refuse('this token is invalid');
  if (isExpired(value, clock)) throw refuse('this token has expired');
  if (value.node !== null && value.node !== node) throw refuse(`this token is for ${value.node}, not for ${node}`);
  return { kv, value };
}

/**
 * Returns the token's role and lease without using it up. Throws ClusterError 'denied' with the reason, or
 * 'unavailable'.
 */
export async function checkJoinToken(
  deps: TokenDeps,
  token: { id: string; secret: string },
  node: string,
): Promise<{ role: NodeRole; leaseId: string }> {
  const { kv, value } = await readValidToken(deps, token, node);
  return { role: value.role, leaseId: kv.leaseId };
}

/** Consumes one use of the token. Throws as `checkJoinToken` does. */
export async function redeemToken(deps: TokenDeps, token: { id: string; secret: string }, node: string): Promise<void> {
  for (;;) {
    const { kv, value } = await readValidToken(deps, token, node);
    const { key, modRevision, leaseId } = kv;
    const left = { put: key, value: JSON.stringify({ ...value, uses: value.uses - 1 }), leaseId };
    const ops = value.uses === 1 ? invalidateOps(kv, value, `was used by ${node}`) : [left];
    if (await deps.store.txn([{ key, modRevision }], ops)) return;
  }
}

/** Lists unexpired tokens, including used and revoked ones, newest first. Throws ClusterError 'unavailable'. */
export async function listTokens({
  store,
  clock,
}: {
  store: Pick<Store, 'list'>;
  clock: TokenDeps['clock'];
}): Promise<TokenView[]> {
  const [validTokens, invalidatedTokens] = await Promise.all([store.list(keys.tokens), store.list(keys.endedTokens)]);
  const all = [...validTokens, ...invalidatedTokens].flatMap(({ key, value }) => {
    const record = parseOrNull(value, recordSchema);
    if (record === null || isExpired(record, clock)) return [];
    const { role, node, uses, by, at, until, ended } = record;
    return [{ id: key.slice(key.lastIndexOf('/') + 1), role, node, uses, by, at, until, ended }];
  });
  return all.sort((one, two) => Date.parse(two.at) - Date.parse(one.at));
}

/** Throws ClusterError 'not-found' or 'unavailable'. */
export async function revokeToken(store: Pick<Store, 'get' | 'txn'>, id: string, by: string): Promise<void> {
  for (;;) {
    const kv = await store.get(keys.token(id));
    if (kv === null) {
      const next = 'list the valid tokens: claudecluster token list';
      throw new ClusterError('not-found', `there is no token ${id}: it has expired or never existed`, { next });
    }
    const { key, modRevision } = kv;
    const record = parseOrNull(kv.value, recordSchema);
    // An unreadable record from a newer build is deleted. The token is then reported as expired.
    const ops = record === null ? [{ remove: key }] : invalidateOps(kv, record, `was revoked by ${by}`);
    if (await store.txn([{ key, modRevision }], ops)) return;
  }
}
