/** Validates certificates that others have issued. The client calls this before it encrypts a user's own key. */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { ClusterError } from '../../../errors.ts';
import { chainBytesMax } from '../../../services/site.ts';

export const splitChain = (pem: string): string[] =>
  pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];

const refuse = (message: string, detail: ClusterError['detail'] = {}): ClusterError =>
  new ClusterError('refused', message, detail);

function parseAll(pem: string): X509Certificate[] {
  return splitChain(pem).map((block, index) => {
    try {
      return new X509Certificate(Buffer.from(block.replace(/-----[A-Z ]+-----/g, ''), 'base64'));
    } catch {
      throw refuse(`certificate ${index + 1} of the chain is damaged`);
    }
  });
}

const signs = (issuer: X509Certificate, one: X509Certificate): boolean =>
  one.issuer === issuer.subject && one.verify(issuer.publicKey);

/** Returns the leaf, and the chain in the form that a site accepts. Throws ClusterError 'refused'. */
export function checkChain(pem: string, domain: string): { leaf: X509Certificate; chain: string } {
  const all = parseAll(pem);
  const [leaf] = all;
  if (leaf === undefined) throw refuse('the chain has no certificate as PEM');
  // Browsers ignore the common name, and accept a wildcard only as a whole label.
  if (leaf.checkHost(domain, { subject: 'never', partialWildcards: false }) === undefined) {
    const seen = leaf.subjectAltName?.slice(0, 300) ?? 'no subject alternative name';
    throw refuse(`the certificate is not for ${domain}`, { seen });
  }
  const stray = all.findIndex((one, index) => index > 0 && !signs(one, all[index - 1] ?? leaf));
  if (stray > 0) throw refuse(`certificate ${stray + 1} of the chain did not sign the one before it`);
  const chain = all.map((one) => one.toString()).join('');
  if (chain.length > chainBytesMax) throw refuse(`the chain is larger than ${chainBytesMax} bytes`);
  return { leaf, chain };
}

export const isEncryptedKey = (pem: string): boolean => /-----BEGIN ENCRYPTED |^Proc-Type: 4,ENCRYPTED/m.test(pem);

function parseKey(pem: string, passphrase: string | undefined): KeyObject {
  if (isEncryptedKey(pem) && passphrase === undefined)
    throw refuse('the key is encrypted', { next: 'add --passphrase-file FILE' });
  let key: KeyObject;
  try {
    key = createPrivateKey({ key: pem, passphrase: passphrase ?? '' });
  } catch {
    throw refuse(
      isEncryptedKey(pem) ? 'the passphrase does not decrypt the key' : 'the key is not a private key as PEM',
    );
  }
  const { modulusLength = 0, namedCurve = '' } = key.asymmetricKeyDetails ?? {};
  const type = key.asymmetricKeyType;
  if ((type === 'rsa' && modulusLength >= 2_048) || ['prime256v1', 'secp384r1'].includes(namedCurve)) return key;
  const seen = `${type} ${namedCurve || modulusLength || ''}`.trim();
  throw refuse('browsers do not accept this key', { seen, wanted: 'RSA with 2048 bits or more, P-256 or P-384' });
}

export interface OwnCertificate {
  /** The leaf first, and each certificate before the one that signed it. */
  chain: string;
  /** PKCS #8, not encrypted. */
  privateKey: string;
  expiresAt: string;
  /** It has no intermediate certificate, although another one signed it. Clients of a public CA need that. */
  lacksIssuer: boolean;
}

const serverAuth = '1.3.6.1.5.5.7.3.1';

/** Puts the chain in order, whichever order the file has. Throws ClusterError 'refused', which never quotes the key. */
export function checkOwnCertificate(
  files: { certificates: string; key: string; passphrase?: string | undefined },
  domain: string,
  nowMs: number,
): OwnCertificate {
  const key = parseKey(files.key, files.passphrase);
  const rest = new Map(parseAll(files.certificates).map((one) => [one.fingerprint256, one]));
  if (rest.size === 0) throw refuse('the file has no certificate as PEM');
  const ordered: X509Certificate[] = [];
  for (;;) {
    const last = ordered.at(-1);
    const next = [...rest.values()].find((one) => (last === undefined ? one.checkPrivateKey(key) : signs(one, last)));
    if (next === undefined) break;
    ordered.push(next);
    rest.delete(next.fingerprint256);
  }
  if (ordered.length === 0) throw refuse('the key does not belong to the certificate');
  const [stray] = rest.values();
  if (stray !== undefined)
    throw refuse('the file has a certificate that is not part of the chain', {
      seen: stray.subject?.replaceAll('\n', ', ') ?? '',
      next: 'remove it, or add the intermediate certificate that is missing',
    });

  const { leaf, chain } = checkChain(ordered.map((one) => one.toString()).join(''), domain);
  const [fromMs, untilMs] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)];
  const expiresAt = new Date(untilMs).toISOString();
  if (untilMs <= nowMs) throw refuse(`the certificate expired at ${expiresAt}`);
  if (fromMs > nowMs) throw refuse(`the certificate is not valid before ${new Date(fromMs).toISOString()}`);
  if (leaf.keyUsage?.includes(serverAuth) === false) throw refuse('the certificate is not for TLS servers');
  const privateKey = key.export({ type: 'pkcs8', format: 'pem' }).toString();
  return { chain, privateKey, expiresAt, lacksIssuer: ordered.length === 1 && !signs(leaf, leaf) };
}
