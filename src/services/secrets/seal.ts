/**
 * Encrypts secrets. Each value has a random data key (AES-256-GCM), and is bound to its service and name. The data key
 * is wrapped for each host with an ephemeral X25519 key and HKDF-SHA256. Binary fields are base64url.
 */
import {
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  hkdfSync,
  type KeyObject,
  randomBytes,
} from 'node:crypto';
import { ClusterError } from '../../errors.ts';
import type { SealedSecret } from '../../ports/services.ts';
import { blockBytes, tagBytes } from './format.ts';

export interface KeyPair {
  publicKey: string;
  privateKey: KeyObject;
}

/** The application does not get a registry's login. */
export type SecretPurpose = 'variable' | 'registry';

export interface OpenedSecret {
  value: string;
  purpose: SecretPurpose;
  dataKey: Buffer;
}

const keyBytes = 32;
/** The PKCS #8 header of a raw X25519 key (RFC 8410). */
const privateKeyHeader = '302e020100300506032b656e04220420';
/** Every key encrypts exactly one message, so the nonce can be constant. */
const nonce = new Uint8Array(12);

export function keyPairOf(privateKey: KeyObject): KeyPair {
  return { privateKey, publicKey: createPublicKey(privateKey).export({ format: 'jwk' }).x ?? '' };
}

export function createKeyPair(): KeyPair {
  const key = Buffer.concat([Buffer.from(privateKeyHeader, 'hex'), randomBytes(keyBytes)]);
  return keyPairOf(createPrivateKey({ key, format: 'der', type: 'pkcs8' }));
}

function encrypt(key: Buffer, plain: Buffer, context: string): Buffer {
  const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(Buffer.from(context));
  return Buffer.concat([cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
}

function decrypt(key: Buffer, box: Buffer, context: string): Buffer {
  const cipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: tagBytes });
  cipher.setAAD(Buffer.from(context)).setAuthTag(box.subarray(-tagBytes));
  return Buffer.concat([cipher.update(box.subarray(0, -tagBytes)), cipher.final()]);
}

const valueContext = (service: string, name: string): string => `claudecluster secret v1 ${service} ${name}`;
const keyContext = (ephemeral: string, host: string): string => `claudecluster data key v1 ${ephemeral} ${host}`;

function deriveKey({ privateKey }: KeyPair, peer: string, context: string): Buffer {
  const publicKey = createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x: peer }, format: 'jwk' });
  return Buffer.from(hkdfSync('sha256', diffieHellman({ privateKey, publicKey }), '', context, keyBytes));
}

/** Encrypts a data key for a host. Throws ClusterError 'refused' for an invalid public key. */
export function wrapKey(dataKey: Buffer, publicKey: string): string {
  const ephemeral = createKeyPair();
  const context = keyContext(ephemeral.publicKey, publicKey);
  try {
    const box = encrypt(deriveKey(ephemeral, publicKey, context), dataKey, context);
    return Buffer.concat([Buffer.from(ephemeral.publicKey, 'base64url'), box]).toString('base64url');
  } catch (cause) {
    const detail = { seen: JSON.stringify(publicKey.slice(0, 50)), wanted: 'an X25519 public key' };
    throw new ClusterError('refused', 'cannot encrypt for this host key', detail, cause);
  }
}

/** Encrypts a value, which must not contain NUL, for these hosts. Throws like `wrapKey`. */
export function sealSecret(
  service: string,
  name: string,
  value: string,
  publicKeys: string[],
  purpose: SecretPurpose = 'variable',
): SealedSecret {
  const dataKey = randomBytes(keyBytes);
  // Inside the box, the purpose reaches every host with the value.
  const text = purpose === 'variable' ? value : `${value}\0${purpose}`;
  const padded = Buffer.alloc(Math.ceil(Buffer.byteLength(text) / blockBytes) * blockBytes);
  padded.write(text);
  return {
    name,
    box: encrypt(dataKey, padded, valueContext(service, name)).toString('base64url'),
    keys: Object.fromEntries(publicKeys.map((publicKey) => [publicKey, wrapKey(dataKey, publicKey)])),
  };
}

/** Returns null if the secret is for another host, service or name, or has been modified. */
export function openSecret(service: string, { name, box, keys }: SealedSecret, host: KeyPair): OpenedSecret | null {
  try {
    const wrapped = Buffer.from(keys[host.publicKey] ?? '', 'base64url');
    const ephemeral = wrapped.toString('base64url', 0, keyBytes);
    const context = keyContext(ephemeral, host.publicKey);
    const dataKey = decrypt(deriveKey(host, ephemeral, context), wrapped.subarray(keyBytes), context);
    const padded = decrypt(dataKey, Buffer.from(box, 'base64url'), valueContext(service, name));
    const [value = '', mark] = padded.toString().split('\0', 2);
    return { value, purpose: mark === 'registry' ? mark : 'variable', dataKey };
  } catch {
    return null;
  }
}
