/** Tells the private keys of a cluster from others, by the certificates beside them. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { readProjectFile } from '../manifest/project.ts';
import { isSearched, pemBlocks } from './secrets.ts';

/** `claudecluster ca` writes this file into the working directory, without a certificate. */
export const rootKeyName = 'ca-root.key';
export const isOfCluster = ({ issuer }: X509Certificate): boolean => issuer.includes('CN=claudecluster ');

/** Returns whose private key a file of the project has, or null if it has none. */
export function findPrivateKey(project: string, path: string, sizeBytes: number): 'cluster' | 'other' | null {
  if (!isSearched(path, sizeBytes)) return null;
  const text = readProjectFile(project, path);
  const keys = pemBlocks(text, 'PRIVATE KEY');
  if (keys.length === 0) return null;
  if (basename(path) === rootKeyName) return 'cluster';
  const dir = join(project, dirname(path));
  const beside = readdirSync(dir).filter((name) => /\.(pem|crt|cert)$/.test(name));
  const texts = [text, ...beside.map((name) => readProjectFile(dir, name))];
  const certificates = texts.flatMap((one) => pemBlocks(one, 'CERTIFICATE'));
  return certificates.some((one) => keys.some((key) => isClusterPair(one, key))) ? 'cluster' : 'other';
}

function isClusterPair(certificatePem: string, keyPem: string): boolean {
  try {
    const certificate = new X509Certificate(certificatePem);
    return isOfCluster(certificate) && certificate.checkPrivateKey(createPrivateKey(keyPem));
  } catch {
    return false;
  }
}
