/**
 * Certificate revocation: an entry in the store that lasts until the certificate expires, and that every voter follows.
 */
import { z } from 'zod';
import { fingerprint } from '../../api/trust.ts';
import { lifetimeOf } from '../../api/validity.ts';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { type Revocation, revocationSchema, rootAt } from '../../cluster/members/revocations.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { logAsDebug, whenChanged } from '../polling.ts';
import { dayMs } from './issue.ts';

/** The longest lifetime of a user's certificate (cluster/members/client-requests.ts). */
const longestMs = 3_650 * dayMs;
/** Poll interval, in ms. It catches changes that the watch misses. Every second poll shares a request with others. */
const pollMs = 2_500;

/** Limit of deletions in one transaction. Remaining records expire with their leases. */
const maxDeletions = 100;

/** How far another voter's clock may be ahead. Certificates are valid from an hour before they are issued. */
const maxAheadMs = 50 * 60_000;

const issuedSchema = z.looseObject({
  name: z.string(),
  until: z.string(),
  /** For a page session: the certificate that opened it. */
  of: z.string().default(''),
  /** For a renewed certificate: the one that it replaced. */
  renews: z.string().default(''),
});

/** Stores `value` on a lease that expires at `value.until`. Throws ClusterError 'unavailable'. */
export async function putUntil(
  store: Pick<Store, 'grantLease' | 'put'>,
  clock: Pick<Clock, 'wallIso'>,
  key: string,
  value: { until: string } & Record<string, unknown>,
): Promise<void> {
  const leftMs = Date.parse(value.until) - Date.parse(clock.wallIso());
  const lease = await store.grantLease(Math.max(60, Math.ceil(leftMs / 1_000)), false);
  await store.put(key, JSON.stringify({ v: 1, ...value }), lease.id);
}

/**
 * Records a user's certificate, so that it can be revoked later. Throws ClusterError 'unavailable', or 'denied' if the
 * parent was revoked meanwhile. The certificate must not be handed out after an error.
 * @param from fingerprint of the parent certificate, whose revocation includes this one: `of` for a page session,
 *   `renews` for a renewal. Default: no parent
 */
export async function recordIssued(
  store: Pick<Store, 'get' | 'grantLease' | 'put'>,
  clock: Pick<Clock, 'wallIso'>,
  name: string,
  pem: string,
  from: { of?: string; renews?: string } = {},
): Promise<void> {
  const until = new Date(lifetimeOf(pem).endsMs).toISOString();
  await putUntil(store, clock, keys.certificate(fingerprint(pem)), { name, until, of: '', ...from });
  // A later revocation of the parent finds this record, and this check finds an earlier one.
  const other = from.of ?? from.renews ?? '';
  if (other === '' || !(await readIsRevoked(store, name, other))) return;
  const next = `ask for another one: claudecluster operator create ${name}`;
  throw new ClusterError('denied', `the certificate of ${name} used for this request was revoked`, { next });
}

type Written = { modRevision: number } | null | undefined;

/** Takes the revocations of a certificate and of its name. That of a name affects only certificates issued before. */
const isRevoked = (issued: Written, own: Written, ofName: Written): boolean =>
  Boolean(own || (issued && ofName && ofName.modRevision > issued.modRevision));

/** Reads the store directly, because nodes learn of a revocation slightly later. */
async function readIsRevoked(store: Pick<Store, 'get'>, name: string, certFingerprint: string): Promise<boolean> {
  const asked = [keys.revocation(certFingerprint), keyOfPerson(name), keys.certificate(certFingerprint)].map((key) =>
    store.get(key),
  );
  const [own, ofName, issued] = await Promise.all(asked);
  return isRevoked(issued, own, ofName);
}

/** The sorted names of users and programs with a recorded, valid certificate. Throws ClusterError 'unavailable'. */
export async function listPeople(store: Pick<Store, 'list'>): Promise<string[]> {
  const [issued, revocations] = await Promise.all([readIssued(store), store.list(keys.revocations)]);
  const revoked = new Map(revocations.map((one) => [one.key, one]));
  const valid = issued.filter(
    (one) =>
      one.of === '' &&
      !isRevoked(one, revoked.get(keys.revocation(one.fingerprint)), revoked.get(keyOfPerson(one.name))),
  );
  return [...new Set(valid.map(({ name }) => name))].sort();
}

/** Returns the record of that certificate, or null. Throws ClusterError 'unavailable'. */
async function readIssuedRecord(
  store: Pick<Store, 'get'>,
  certFingerprint: string,
): Promise<z.infer<typeof issuedSchema> | null> {
  const noted = parseAs((await store.get(keys.certificate(certFingerprint)))?.value ?? '', issuedSchema);
  return 'value' in noted ? noted.value : null;
}

/** True if the certificate belongs to a page session. Throws ClusterError 'unavailable'. */
export const isSession = async (store: Pick<Store, 'get'>, certFingerprint: string): Promise<boolean> =>
  ((await readIssuedRecord(store, certFingerprint))?.of ?? '') !== '';

/**
 * Returns the expiry in wall-clock ms, or null for a session or an unrecorded certificate. Throws ClusterError
 * 'unavailable'.
 */
export async function expiryOfIssued(store: Pick<Store, 'get'>, certFingerprint: string): Promise<number | null> {
  const noted = await readIssuedRecord(store, certFingerprint);
  return noted === null || noted.of !== '' ? null : Date.parse(noted.until);
}

/** Deletes the records of a name whose certificates are all out of use. Throws ClusterError 'unavailable'. */
export async function forgetIssued(store: Pick<Store, 'list' | 'txn'>, name: string): Promise<void> {
  const ownRecords = (await readIssued(store)).filter((one) => one.name === name);
  const gone = ownRecords.slice(0, maxDeletions).map((one) => ({ remove: keys.certificate(one.fingerprint) }));
  if (gone.length > 0) await store.txn([], gone);
}

/**
 * Returns the issue time for a joining host. It lies after any revocation of that name, even if the clock of the
 * revoking voter was ahead. Throws ClusterError 'unavailable'.
 */
export async function issuedAfter(store: Pick<Store, 'get'>, clock: Clock, nodeId: string): Promise<Date> {
  const revokedAtMs = [keyOfNode(nodeId), keyOfPerson(rootAt(nodeId))].map(async (key) => {
    const parsed = parseAs((await store.get(key))?.value ?? '', revocationSchema);
    return 'value' in parsed ? Date.parse(parsed.value.at) : 0;
  });
  const nowMs = Date.parse(clock.wallIso());
  // Certificates count whole seconds. The upper bound ensures that the certificate is already valid.
  const afterMs = Math.min(Math.max(...(await Promise.all(revokedAtMs))) + 1_000, nowMs + maxAheadMs);
  return new Date(Math.max(nowMs, afterMs));
}

const keyOfNode = (nodeId: string): string => keys.revocation(`node-${nodeId}`);
const keyOfPerson = (name: string): string => keys.revocation(`person-${name}`);

export interface RevocationRequest {
  /** A name, a full fingerprint, or at least the first 8 digits of a recorded fingerprint. */
  who: string;
  /** Treat `who` as a name even if it looks like a fingerprint. */
  isName?: boolean;
  why: string;
  by: string;
  /** Set if `who` is a node: the lifetime of its certificates, in ms. */
  nodeLifeMs?: number;
  /** Serial numbers of that node's etcd certificates. */
  etcd?: string[];
}

/** Returns the revocation and the number of recorded certificates that it covers. Throws ClusterError 'unavailable'. */
export async function revoke(
  { store, clock }: { store: Store; clock: Clock },
  { who, isName = false, why, by, nodeLifeMs, etcd = [] }: RevocationRequest,
): Promise<{ revocation: Revocation; noted: number }> {
  const at = clock.wallIso();
  const ofNode = nodeLifeMs !== undefined;
  const issued = ofNode ? [] : await readIssued(store);
  const { fingerprint: certFingerprint, noted } = resolveTarget(issued, who, isName || ofNode);
  const lifeMs = nodeLifeMs ?? longestMs;
  // A session expires long before its parent certificate.
  const lasting =
    who.startsWith(rootAt('')) && certFingerprint === ''
      ? []
      : noted.filter(({ of }) => of === '' || certFingerprint !== '');
  const endsMs =
    lasting.length === 0 ? Date.parse(at) + lifeMs : Math.max(...lasting.map((one) => Date.parse(one.until)));
  const subject = { fingerprint: certFingerprint, name: certFingerprint === '' ? who : '', ofNode };
  const serials = etcd.length === 0 ? {} : { etcd };
  const revocation = { ...subject, ...serials, at, until: new Date(endsMs).toISOString(), by, why };
  await putUntil(
    store,
    clock,
    certFingerprint === '' ? (ofNode ? keyOfNode : keyOfPerson)(who) : keys.revocation(certFingerprint),
    revocation,
  );
  // Read again, to include certificates that were derived from it just before the revocation was stored.
  for (const { fingerprint: other, until } of certFingerprint === ''
    ? []
    : derivedFrom(await readIssued(store), certFingerprint)) {
    await putUntil(store, clock, keys.revocation(other), { ...revocation, fingerprint: other, until });
  }
  return { revocation, noted: noted.length };
}

/** Returns all page sessions and renewals that derive from that certificate, directly or indirectly. */
function derivedFrom(issued: readonly Issued[], certFingerprint: string): Issued[] {
  const found = new Set([certFingerprint]);
  // Iterating a set also visits the entries that are added meanwhile.
  for (const one of found) {
    for (const { fingerprint: other, of, renews } of issued) if (of === one || renews === one) found.add(other);
  }
  return issued.filter((one) => one.fingerprint !== certFingerprint && found.has(one.fingerprint));
}

type Issued = z.infer<typeof issuedSchema> & { fingerprint: string; modRevision: number };

async function readIssued(store: Pick<Store, 'list'>): Promise<Issued[]> {
  return (await store.list(keys.certificates)).flatMap(({ key, value, modRevision }) => {
    const parsed = parseAs(value, issuedSchema);
    return 'value' in parsed
      ? [{ ...parsed.value, modRevision, fingerprint: key.slice(keys.certificates.length) }]
      : [];
  });
}

/** Resolves `who`. An empty fingerprint means all certificates of that name. */
function resolveTarget(
  issued: readonly Issued[],
  who: string,
  isName: boolean,
): { fingerprint: string; noted: Issued[] } {
  const named = issued.filter(({ name }) => name === who);
  const digits = who.replaceAll(':', '').toLowerCase();
  if (isName || named.length > 0 || !/^[0-9a-f]{8,64}$/.test(digits)) return { fingerprint: '', noted: named };
  const prefixMatches = issued.filter(({ fingerprint: one }) => one.startsWith(digits));
  if (digits.length === 64) return { fingerprint: digits, noted: prefixMatches };
  return {
    fingerprint: prefixMatches.length === 1 ? (prefixMatches[0]?.fingerprint ?? '') : '',
    noted: prefixMatches.length === 1 ? prefixMatches : [],
  };
}

export interface FollowDeps {
  store: Store;
  clock: Clock;
  logger: Logger;
  learn(list: Revocation[]): void;
}

/** Passes the current revocations to `learn` after every change, until `signal` aborts. Never rejects. */
export function followRevoked({ store, clock, logger, learn }: FollowDeps, signal: AbortSignal): Promise<void> {
  const poll = async (): Promise<void> => {
    const nowMs = Date.parse(clock.wallIso());
    const all = (await store.list(keys.revocations)).flatMap(({ value }) => {
      const parsed = parseAs(value, revocationSchema);
      return 'value' in parsed ? [parsed.value] : [];
    });
    learn(all.filter(({ until }) => Date.parse(until) > nowMs));
  };
  const onFailure = logAsDebug(logger, 'cannot read the revoked certificates, retrying');
  return whenChanged({ store, clock, prefix: keys.revocations, everyMs: pollMs, poll, onFailure }, signal);
}
