/** What the people who sign have in keys.json: every version of the document of keys, and the one that still waits for signatures. */
import type { KeyObject } from 'node:crypto';
import { z } from 'zod';
import { ClusterError } from '../../errors.ts';
import { type Signed, signedBy, signedSchema, signersOf } from './envelope.ts';
import { chainSchema, firstKeys, type Keys, keysText, nextKeys, readKeys } from './keys.ts';

/** The signers' keys.json: every version of the key set, and the pending version that still needs signatures. */
export const ringSchema = z.object({ chain: chainSchema, next: signedSchema.nullable() });
export type KeyRing = z.infer<typeof ringSchema>;

/** The newest key set with enough signatures. Throws ClusterError 'usage' if there is none. */
export function newestOf({ chain }: KeyRing): { signed: Signed; keys: Keys } {
  const signed = chain.at(-1);
  if (signed !== undefined) return { signed, keys: readKeys(signed) };
  throw new ClusterError('usage', 'this keys.json contains no keys', {
    next: 'create keys: claudecluster keys init NAME…',
  });
}

/** Appends the pending version to the chain once it has enough signatures. */
function settled({ chain, next }: KeyRing): KeyRing {
  const last = chain.at(-1);
  if (next === null) return { chain, next };
  try {
    if (last === undefined) firstKeys(next);
    else nextKeys(readKeys(last), next);
    return { chain: [...chain, next], next: null };
  } catch (thrown) {
    if (thrown instanceof ClusterError && thrown.code === 'refused') return { chain, next };
    throw thrown;
  }
}

/** Creates and signs the next version, replacing a pending one. Throws ClusterError 'usage' for an invalid key set. */
export function propose(ring: KeyRing, keys: Omit<Keys, 'type' | 'version'>, signers: KeyObject[]): KeyRing {
  const text = keysText({ ...keys, type: 'keys', version: ring.chain.length + 1 });
  return settled({ chain: ring.chain, next: signedBy({ text, signatures: [] }, signers) });
}

/** Adds signatures to the pending version. Throws ClusterError 'usage' if there is none. */
export function signNext(ring: KeyRing, signers: KeyObject[]): KeyRing {
  if (ring.next !== null) return settled({ chain: ring.chain, next: signedBy(ring.next, signers) });
  throw new ClusterError('usage', 'no version of the key set is waiting for signatures', {
    next: 'claudecluster keys --help',
  });
}

/** Describes the signatures that the pending version has and still needs. Returns null if there is none. */
export function waitingFor(ring: KeyRing): { version: number; signed: string[]; wanted: string[] } | null {
  const { next, chain } = ring;
  if (next === null) return null;
  const own = readKeys(next);
  const last = chain.at(-1);
  const before = last === undefined ? [] : [readKeys(last)];
  const lacking = [...before, own].flatMap(({ threshold, keys }) => {
    const { good } = signersOf(next, keys);
    const others = keys.map(({ name }) => name).filter((name) => !good.includes(name));
    return good.length >= threshold ? [] : [`${threshold - good.length} of ${others.join(', ')}`];
  });
  const all = [...before, own].flatMap(({ keys }) => signersOf(next, keys).good);
  return { version: own.version, signed: [...new Set(all)], wanted: [...new Set(lacking)] };
}
