/** Applies an operator's change to the store. The leader's next round acts on it. */
import { X509Certificate } from 'node:crypto';
import { keys } from '../../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { Compare, Op } from '../../../ports/store.ts';
import type { DomainsChange } from './api.ts';
import { splitChain } from './own-certificate.ts';
import { importAgain, isLocalName, renewalTime } from './plan-certificate.ts';
import { type CertificateRecord, newRecord, noSettings, readRecord, readSettings, recordOp } from './stored.ts';
import type { CertificateDeps } from './voter-keys.ts';

type ChangeTo<D> = Extract<DomainsChange, { do: D }>;

/** Throws ClusterError. */
export async function applyChange(deps: CertificateDeps, change: DomainsChange, fence: () => Promise<Compare>) {
  for (;;) {
    const { unchanged, op } = await operationOf(deps, change);
    if ((await deps.store.txn([await fence(), ...unchanged], [op])) > 0) return;
  }
}

async function operationOf(deps: CertificateDeps, change: DomainsChange): Promise<{ unchanged: Compare[]; op: Op }> {
  if (change.do === 'replace-keys') return { unchanged: [], op: { removeAll: keys.domains.voterKeys } };
  if (change.do === 'configure') return configure(deps, change);
  const { record, unchanged } = await readRecord(deps.store, change.service, change.domain);
  const nowMs = Date.parse(deps.clock.wallIso());
  const after =
    change.do === 'import'
      ? await withOwn(deps, record, change, nowMs)
      : change.do === 'forget'
        ? withoutOwn(record)
        : renewing(record, nowMs);
  return { unchanged: [unchanged], op: recordOp(after) };
}

async function configure({ store }: CertificateDeps, { settings: changes }: ChangeTo<'configure'>) {
  const key = keys.domains.settings;
  const modRevision = (await store.get(key))?.modRevision ?? 0;
  const before = await readSettings(store).catch((thrown: unknown) => {
    if (asClusterError(thrown).code === 'operator-needed') return noSettings;
    throw thrown;
  });
  const given = Object.entries(changes).filter(([, value]) => value !== undefined);
  const caBundle = changes.caBundle == null ? {} : { caBundle: onlyCertificates(changes.caBundle) };
  const after = { ...before, ...Object.fromEntries(given), ...caBundle, revision: modRevision + 1 };
  const value = JSON.stringify(after, (_, field) => field ?? undefined);
  return { unchanged: [{ key, modRevision }], op: { put: key, value } };
}

/** Every role can read the settings, so a key that was pasted along must not be stored. */
function onlyCertificates(pem: string): string {
  try {
    const certificates = splitChain(pem).map((one) => new X509Certificate(one).toString());
    if (certificates.length > 0) return certificates.join('');
  } catch {
    // The error below says what is wanted.
  }
  throw new ClusterError('usage', 'the CA bundle must have one or more certificates as PEM');
}

async function withOwn(deps: CertificateDeps, record: CertificateRecord, change: ChangeTo<'import'>, nowMs: number) {
  const { service, domain, chain, key } = change;
  const facts = await deps.certificatePorts.pki.inspect(chain, domain);
  if (facts.untilMs <= nowMs)
    throw new ClusterError('refused', `the certificate expired at ${new Date(facts.untilMs).toISOString()}`);
  const certificate = { ...facts, key, source: 'own' as const, authority: '', renewAtMs: renewalTime(facts, null) };
  const { obtainedMs, alerted, unusedSinceMs } = record;
  return { ...newRecord(service, domain), certificate, obtainedMs, alerted, unusedSinceMs };
}

/** No CA has the authority '', so the certificate is replaced at once. */
function withoutOwn(record: CertificateRecord): CertificateRecord {
  const { certificate, domain } = record;
  if (certificate?.source !== 'own') throw new ClusterError('not-found', `${domain} has no certificate of your own`);
  const source = isLocalName(domain) ? 'local' : 'acme';
  return { ...record, certificate: { ...certificate, source }, renew: true };
}

function renewing(record: CertificateRecord, nowMs: number): CertificateRecord {
  const { certificate, failure, domain } = record;
  if (certificate?.source === 'own')
    throw new ClusterError('refused', `${domain} has a certificate of your own, which the cluster cannot renew`, {
      next: `${importAgain(domain)}, or return to automatic ones: claudecluster domains forget ${domain}`,
    });
  if (failure?.heldBy !== undefined && failure.retryAtMs > nowMs)
    throw new ClusterError('refused', `the CA wants no request before ${new Date(failure.retryAtMs).toISOString()}`, {
      seen: failure.seen,
      next: 'the leader tries again then',
    });
  return { ...record, renew: true, overrule: true, failure: failure && { ...failure, retryAtMs: nowMs } };
}
