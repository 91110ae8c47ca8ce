/** Keys, and the library that knows X.509: what every maker of certificates needs. */
import { createPublicKey, webcrypto } from 'node:crypto';
import { ClusterError } from '../errors.ts';

export type X509 = typeof import('@peculiar/x509');

export const keyAlgorithm = { name: 'ECDSA', namedCurve: 'P-256' } as const;
export const signingAlgorithm = { name: 'ECDSA', hash: 'SHA-256' } as const;

/**
 * Loads the X.509 library on first use, which saves the daemon 0.2 s and several MB. The library's dependency container
 * needs three functions of the Reflect metadata proposal, so they are polyfilled here.
 */
export async function loadX509(): Promise<X509> {
  const reflect = Reflect as unknown as Record<string, unknown>;
  if (reflect.getMetadata === undefined) {
    const tables = new WeakMap<object, Map<unknown, unknown>>();
    const own = (key: unknown, target: object): unknown => tables.get(target)?.get(key);
    reflect.getOwnMetadata = own;
    reflect.getMetadata = (key: unknown, target: object): unknown => {
      for (let at: object | null = target; at !== null; at = Reflect.getPrototypeOf(at)) {
        if (tables.get(at)?.has(key)) return own(key, at);
      }
      return undefined;
    };
    reflect.defineMetadata = (key: unknown, value: unknown, target: object): void => {
      const table = tables.get(target) ?? new Map<unknown, unknown>();
      tables.set(target, table.set(key, value));
    };
  }
  const x509 = await import('@peculiar/x509');
  // Node.js and the DOM declare different types for the same object.
  x509.cryptoProvider.set(webcrypto as Crypto);
  return x509;
}

export async function newKeys(): Promise<{ keys: webcrypto.CryptoKeyPair; keyPem: string }> {
  const keys = await webcrypto.subtle.generateKey(keyAlgorithm, true, ['sign', 'verify']);
  const pkcs8 = await webcrypto.subtle.exportKey('pkcs8', keys.privateKey);
  const lines =
    Buffer.from(pkcs8)
      .toString('base64')
      .match(/.{1,64}/g) ?? [];
  return { keys, keyPem: `-----BEGIN PRIVATE KEY-----\n${lines.join('\n')}\n-----END PRIVATE KEY-----\n` };
}

/** Derives the key pair from a private key. Throws ClusterError 'config' if the key is unusable. */
export async function pairOf(keyPem: string): Promise<webcrypto.CryptoKeyPair> {
  const privateKey = await importKey(keyPem);
  const spki = createPublicKey(keyPem).export({ type: 'spki', format: 'der' });
  return { privateKey, publicKey: await webcrypto.subtle.importKey('spki', spki, keyAlgorithm, true, ['verify']) };
}

/** Imports a signing key. Throws ClusterError 'config'. */
export async function importKey(pem: string): Promise<webcrypto.CryptoKey> {
  const body = pem.replace(/-----[^-]+-----/g, '').replace(/\s+/g, '');
  try {
    return await webcrypto.subtle.importKey('pkcs8', Buffer.from(body, 'base64'), keyAlgorithm, false, ['sign']);
  } catch (cause) {
    throw new ClusterError('config', 'the key is not a PKCS#8 P-256 key', {}, cause);
  }
}
