/** Creates certificate revocation lists (CRLs) for etcd. */

import type { Ca } from './ca.ts';
import { importKey, loadX509, signingAlgorithm } from './ca-keys.ts';

/**
 * A prebuilt empty CRL in DER. etcd reads only the serial numbers, so a node need not load the X.509 library to sign
 * one.
 */
export const emptyCrl: Buffer = Buffer.from(
  'MIGYMEACAQEwCgYIKoZIzj0EAwIwIDEeMBwGA1UEAxMVY2xhdWRlY2x1c3RlciBDQSBub25lFw0yNjAxMDEwMDAwMDBaMAoGCCqGSM49BAMCA0gA' +
    'MEUCIGapjqFTRZ4+QoEq8xXhINaRdgdC5Lx6R4Ak7TAZXfp7AiEAh/b55hDuOQzD29siCt4lqKHXmI7bJN3tosDRmDvg9HY=',
  'base64',
);

/** @param serials hexadecimal. Returns DER. Throws ClusterError 'config' for a CA that cannot sign. */
export async function createCrl(ca: Ca, serials: readonly string[], now: Date = new Date()): Promise<Buffer> {
  const x509 = await loadX509();
  const crl = await x509.X509CrlGenerator.create({
    issuer: new x509.X509Certificate(ca.certPem).subject,
    thisUpdate: now,
    entries: serials.map((serialNumber) => ({ serialNumber, revocationDate: now })),
    signingAlgorithm,
    signingKey: await importKey(ca.keyPem),
  });
  return Buffer.from(crl.rawData);
}
