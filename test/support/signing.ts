/** Keys and signatures for tests of signature verification. */
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { KeyRing, KeySet } from '../../src/release/signed/keys.ts';
import { propose, publicKeyOf, type SignRequest, signRelease } from '../../src/release/signed/sign.ts';

export interface Person {
  name: string;
  key: string;
  secret: KeyObject;
}

export function person(name: string): Person {
  const { privateKey } = generateKeyPairSync('ed25519');
  return { name, key: publicKeyOf(privateKey), secret: privateKey };
}

/** The next version of a ring (a first one without `before`), with these keys, signed by `signers`. */
export function ringOf(
  people: Person[],
  threshold: number,
  {
    signers = people,
    before,
    revoked = [],
  }: { signers?: Person[]; before?: KeyRing; revoked?: KeySet['revoked'] } = {},
): KeyRing {
  const keys = people.map(({ name, key }) => ({ name, key }));
  const secrets = signers.map(({ secret }) => secret);
  return propose(before ?? { chain: [], next: null }, { threshold, keys, revoked }, secrets);
}

/** Signs the build in `dir`, as `claudecluster releases sign` does. */
export function signDirectory(
  dir: string,
  ring: KeyRing,
  signers: Person[],
  more: Partial<Pick<SignRequest, 'nowMs' | 'serial' | 'days'>> = {},
): void {
  const file = join(dir, 'version.json');
  const stamp = readFileSync(file, 'utf8');
  const { buildHash: hash } = JSON.parse(stamp) as { buildHash: string };
  const secrets = signers.map(({ secret }) => secret);
  const signed = signRelease({ stamp, hash, ring, signers: secrets, nowMs: Date.now(), ...more });
  rmSync(file);
  writeFileSync(file, signed);
}
