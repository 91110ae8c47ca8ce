/** What clients see of certificates, and what operators can change. Pure. */
import { isIP } from 'node:net';
import { z } from 'zod';
import { hostAndPort, isAddress } from '../../../base/address.ts';
import { isServiceName } from '../../../base/service-names.ts';
import type { SealedSecret } from '../../../ports/services.ts';
import { isDomain } from '../../../release/service-spec.ts';
import { isSealedSecret } from '../../../services/secrets/format.ts';
import { chainBytesMax } from '../../../services/site.ts';
import { directoryFor, isLocalName } from './plan-certificate.ts';
import type { CertificateRecord, StoredSettings } from './stored.ts';

export const letsEncrypt = 'https://acme-v02.api.letsencrypt.org/directory';

export type AcmeSettings = Omit<StoredSettings, 'kind' | 'revision'>;

/** Times are ISO 8601. */
export interface CertificateView {
  /** 'pending': it has no certificate yet. 'failing': it has a valid one, and a problem. */
  state: 'valid' | 'pending' | 'failing' | 'expired';
  source: 'acme' | 'local' | 'own';
  issuer: string | null;
  expiresAt: string | null;
  renewsAt: string | null;
  /** The result of the check before the last order. `records` are the ones to create, as in a zone file. */
  dns: { state: 'ok' | 'wrong' | 'unchecked'; checkedAt: string | null; records: string[] };
  problem: { seen: string; next: string; retryAt: string | null } | null;
}

export interface CertificatesView {
  settings: AcmeSettings;
  defaultDirectory: string | null;
  /** The certificate of the CA for local names, PEM. Null until it has signed one. */
  localCa: string | null;
}

export interface DomainsView extends CertificatesView {
  /** `certificate` is null if the hosts of the service serve only plain HTTP. */
  domains: {
    domain: string;
    service: string;
    redirectsTo?: string;
    /** After `--take-domain`: the online hosts that have not reported the move yet. */
    movingOn?: string[];
    /** The online hosts whose proxy still has earlier names, `routes` or `access`, or an earlier password. */
    outdatedOn?: string[];
    certificate: CertificateView | null;
  }[];
}

const isDirectory = (url: string): boolean => URL.canParse(url) && /^https:\/\/[^\s@#]+$/.test(url);
function isResolver(address: string): boolean {
  if (isIP(address) !== 0) return true;
  const { host, port } = hostAndPort(address);
  return isAddress(address) && isIP(host) !== 0 && port > 0 && port < 65_536;
}

/** An absent field stays as it is, and null restores its default. */
export const settingsChangeSchema = z.object({
  directory: z.string().max(500).refine(isDirectory, 'must be an https:// URL without a password').nullish(),
  email: z.email('must be one e-mail address').max(254).nullish(),
  caBundle: z.string().max(65_536, 'must be at most 64 kB').nullish(),
  resolver: z.string().refine(isResolver, 'must be an IP address, with an optional port').nullish(),
  checkPort: z.int('must be a port').min(1, 'must be a port').max(65_535, 'must be a port').nullish(),
  skipCheck: z.boolean().nullish(),
});

const name = { service: z.string().refine(isServiceName), domain: z.string().refine(isDomain) };
const isSealedKey = (key: unknown): boolean =>
  isSealedSecret(key) && key.name === 'key' && Object.keys(key.keys).length > 0;

export const domainsChangeSchema = z.discriminatedUnion('do', [
  z.object({ do: z.literal('configure'), settings: settingsChangeSchema }),
  /** The client has encrypted the key for hosts of the service. */
  z.object({
    do: z.literal('import'),
    ...name,
    chain: z.string().max(chainBytesMax),
    key: z.custom<SealedSecret>(isSealedKey),
  }),
  /** Returns from a user's own certificate to automatic ones. It is served until the first of those arrives. */
  z.object({ do: z.literal('forget'), ...name }),
  z.object({ do: z.literal('renew'), ...name }),
  /** Replaces the keys of the ACME account and of both CAs. */
  z.object({ do: z.literal('replace-keys') }),
]);
export type DomainsChange = z.infer<typeof domainsChangeSchema>;

/** For the audit log. */
export function describeDomainsChange(change: DomainsChange): string {
  if (change.do === 'replace-keys') return change.do;
  if (change.do !== 'configure') return `${change.do} ${change.domain} of ${change.service}`;
  const fields = Object.entries(change.settings).filter(([, value]) => value !== undefined);
  const shown = fields.map(
    ([field, value]) => `${field}=${field === 'caBundle' && value ? 'PEM' : (value ?? 'default')}`,
  );
  return [change.do, ...shown].join(' ');
}

const iso = (ms: number | undefined): string | null => (ms === undefined ? null : new Date(ms).toISOString());

export function viewCertificate(
  { domain, certificate, dns, failure }: CertificateRecord,
  nowMs: number,
): CertificateView {
  const source = certificate?.source ?? (isLocalName(domain) ? 'local' : 'acme');
  const ofValid = failure === undefined ? 'valid' : 'failing';
  const retryAt = failure !== undefined && failure.retryAtMs > nowMs ? iso(failure.retryAtMs) : null;
  return {
    state: certificate === undefined ? 'pending' : certificate.untilMs <= nowMs ? 'expired' : ofValid,
    source,
    issuer: certificate?.issuer ?? null,
    expiresAt: iso(certificate?.untilMs),
    renewsAt: source === 'own' ? null : iso(certificate?.renewAtMs),
    dns: {
      state: dns === undefined ? 'unchecked' : dns.ok ? 'ok' : 'wrong',
      checkedAt: iso(dns?.atMs),
      records: dns?.records ?? [],
    },
    problem: failure === undefined ? null : { seen: failure.seen, next: failure.next, retryAt },
  };
}

/** Tells a plan where the certificates of these domains, which have none yet, will come from. */
export function sourceNotes(domains: string[], settings: StoredSettings, defaultDirectory: string | null): string[] {
  const sourceOf = (domain: string): string => {
    if (isLocalName(domain))
      return "from the cluster's local CA; `claudecluster domains export-ca` prints it for clients";
    const directory = directoryFor(domain, settings, defaultDirectory);
    if (directory === null) return 'only after you set a CA with `claudecluster domains settings`, or import one';
    return new URL(directory).hostname.endsWith('.api.letsencrypt.org')
      ? "from Let's Encrypt, which publishes the name. By deploying you accept its terms: https://letsencrypt.org/repository/"
      : `from the CA at ${directory}. By deploying you accept its terms`;
  };
  return [...new Set(domains.map(sourceOf))].map((source) => {
    const names = domains.filter((domain) => sourceOf(domain) === source);
    return `${names.join(', ')} ${names.length === 1 ? 'gets a certificate' : 'get certificates'} ${source}`;
  });
}
