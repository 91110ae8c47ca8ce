/** Creates the keys and certificates of domains and proxies (ECDSA P-256). The X.509 library is loaded on first use. */
import { createHash, createPublicKey } from 'node:crypto';
import type { Extension } from '@peculiar/x509';
import { importKey, keyAlgorithm, loadX509, newKeys, signingAlgorithm, type X509 } from '../../api/ca.ts';
import { checkChain } from '../../deploy/domains/certificates/own-certificate.ts';
import { localSuffixes } from '../../deploy/domains/certificates/plan-certificate.ts';
import { ClusterError } from '../../errors.ts';
import type { Pki, Validity, VoterKey } from '../../ports/certificates.ts';

const sha256 = (data: string | Buffer) => createHash('sha256').update(data);
const datesOf = ({ fromMs, untilMs }: Validity) => ({ notBefore: new Date(fromMs), notAfter: new Date(untilMs) });

/** One DER value of less than 128 bytes. */
const der = (tag: number, ...parts: Buffer[]): Buffer => {
  const content = Buffer.concat(parts);
  return Buffer.concat([Buffer.from([tag, content.length]), content]);
};

/** Permits the local names, and excludes all IP addresses (RFC 5280, 4.2.1.10). The library has no class for this. */
function nameConstraints(x509: X509): Extension {
  const permitted = localSuffixes.map((suffix) => der(0x30, der(0x82, Buffer.from(suffix))));
  const excluded = [8, 32].map((bytes) => der(0x30, der(0x87, Buffer.alloc(bytes))));
  return new x509.Extension(
    '2.5.29.30',
    true,
    new Uint8Array(der(0x30, der(0xa0, ...permitted), der(0xa1, ...excluded))),
  );
}

async function createCa(name: 'local' | 'peer', validity: Validity): Promise<VoterKey> {
  const x509 = await loadX509();
  const { keys, keyPem } = await newKeys();
  const keyId = await x509.SubjectKeyIdentifierExtension.create(keys.publicKey);
  const limits = [nameConstraints(x509), new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth])];
  const created = await x509.X509CertificateGenerator.createSelfSigned({
    // A trust store may have the CAs of several clusters, and finds them by their names.
    name: `CN=claudecluster ${name} CA ${keyId.keyId.slice(0, 8)}`,
    keys,
    signingAlgorithm,
    ...datesOf(validity),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      keyId,
      ...(name === 'local' ? limits : []),
    ],
  });
  const certificate = `${created.toString('pem')}\n`;
  return { id: sha256(certificate).digest('hex').slice(0, 16), certificate, privateKey: keyPem };
}

async function sign(ca: VoterKey, kind: 'local' | 'peer', name: string, publicKey: CryptoKey, validity: Validity) {
  const x509 = await loadX509();
  const issuer = new x509.X509Certificate(ca.certificate);
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage;
  const certificate = await x509.X509CertificateGenerator.create({
    // A domain may be longer than a common name.
    subject: [kind === 'peer' ? { CN: [name] } : { O: ['claudecluster'] }],
    issuer: issuer.subject,
    publicKey,
    signingKey: await importKey(ca.privateKey),
    signingAlgorithm,
    ...datesOf(validity),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension(kind === 'peer' ? [serverAuth, clientAuth] : [serverAuth]),
      new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: name }]),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
    ],
  });
  return `${certificate.toString('pem')}\n`;
}

async function importPublicKey(nodeId: string, pem: string): Promise<CryptoKey> {
  try {
    const spki = createPublicKey(pem).export({ type: 'spki', format: 'der' });
    return await crypto.subtle.importKey('spki', spki, keyAlgorithm, true, ['verify']);
  } catch (cause) {
    throw new ClusterError('refused', `the proxy of ${nodeId} has no P-256 public key`, { nodeId }, cause);
  }
}

export const domainPki: Pki = {
  async createVoterKey(name, validity) {
    if (name !== 'account') return createCa(name, validity);
    const { keyPem } = await newKeys();
    // RFC 7638 prescribes these members, in this order.
    const { crv, kty, x, y } = createPublicKey(keyPem).export({ format: 'jwk' });
    return { id: sha256(JSON.stringify({ crv, kty, x, y })).digest('base64url'), certificate: '', privateKey: keyPem };
  },

  async createRequest(domain) {
    const x509 = await loadX509();
    const { keys, keyPem } = await newKeys();
    const extensions = [new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: domain }])];
    const request = await x509.Pkcs10CertificateRequestGenerator.create({ keys, signingAlgorithm, extensions });
    return { csr: `${request.toString('pem')}\n`, privateKey: keyPem };
  },

  async signLocal(ca, domain, validity) {
    const { keys, keyPem } = await newKeys();
    return { chain: await sign(ca, 'local', domain, keys.publicKey, validity), privateKey: keyPem };
  },

  signPeer: async (ca, nodeId, publicKey, validity) =>
    sign(ca, 'peer', nodeId, await importPublicKey(nodeId, publicKey), validity),

  async inspect(pem, domain, csr) {
    const { leaf, chain } = checkChain(pem, domain);
    const x509 = await loadX509();
    const requested = csr && createPublicKey(new x509.Pkcs10CertificateRequest(csr).publicKey.toString('pem'));
    if (requested && !requested.equals(leaf.publicKey))
      throw new ClusterError('refused', 'the CA sent a certificate for another key');
    const keyId = new x509.X509Certificate(chain).getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId;
    // The serial number as DER has it: whole bytes, and a zero before a set sign bit.
    const serial = leaf.serialNumber.replace(/^(?=.(..)*$)/, '0').replace(/^(?=[89a-f])/i, '00');
    const issuerPart = (field: string) => new RegExp(`^${field}=(.*)$`, 'm').exec(leaf.issuer ?? '')?.[1];
    return {
      id: sha256(leaf.raw).digest('hex'),
      chain,
      issuer: (issuerPart('O') ?? issuerPart('CN') ?? 'unknown').slice(0, 100),
      fromMs: Date.parse(leaf.validFrom),
      untilMs: Date.parse(leaf.validTo),
      renewalId: keyId ? [keyId, serial].map((hex) => Buffer.from(hex, 'hex').toString('base64url')).join('.') : null,
    };
  },
};
