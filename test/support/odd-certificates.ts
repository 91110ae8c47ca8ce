import { type Ca, issueCert } from '../../src/api/ca.ts';

/** Issues a certificate with any number of URIs, which the product never does. */
export async function certificateWith(ca: Ca, uris: string[]): Promise<{ certPem: string; keyPem: string }> {
  // The product's loader also sets up the library's prerequisites.
  const { certPem, keyPem } = await issueCert(ca, { role: 'viewer', name: 'x', days: 1 });
  const x509 = await import('@peculiar/x509');
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const body = Buffer.from(ca.keyPem.replace(/-----[^-]+-----|\s/g, ''), 'base64');
  const names = uris.map((value) => ({ type: 'url' as const, value }));
  const certificate = await x509.X509CertificateGenerator.create({
    subject: 'CN=odd',
    issuer: new x509.X509Certificate(ca.certPem).subject,
    publicKey: new x509.X509Certificate(certPem).publicKey,
    signingKey: await crypto.subtle.importKey('pkcs8', body, algorithm, false, ['sign']),
    signingAlgorithm: algorithm,
    notBefore: new Date(Date.now() - 3_600_000),
    notAfter: new Date(Date.now() + 86_400_000),
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: 'odd' }, ...names])],
  });
  return { certPem: `${certificate.toString('pem')}\n`, keyPem };
}
