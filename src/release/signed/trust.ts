/** The first document of keys comes to a node by an operator's hand; so does one that no release has brought yet. */
import { ClusterError } from '../../errors.ts';
import { keepTrustedKeys, trustedKeys } from './admit.ts';
import { firstKeys, followKeys, type Keys, readKeys } from './keys.ts';
import { type KeyRing, newestOf } from './ring.ts';

/**
 * Makes the node at `base` trust the newest key set of the ring. Operators use it for the first key set, and for
 * versions that no release has delivered yet. Throws ClusterError 'refused' if the ring does not continue the trusted
 * key set, or 'disk' if the write fails.
 */
export function trustKeys(base: string, ring: KeyRing): Keys {
  const held = trustedKeys(base);
  const newest = newestOf(ring).signed;
  if (held === null) {
    const keys = firstKeys(newest);
    keepTrustedKeys(base, newest);
    return keys;
  }
  const { version } = readKeys(held);
  if (!ring.chain.some(({ text }) => text === held.text)) {
    throw new ClusterError('refused', 'this node trusts other keys', {
      seen: `version ${version}, which is not in that file`,
      wanted: 'a keys.json that includes the key set this node trusts',
      next: `to replace the trusted keys, first remove trusted-keys.json in ${base}, as root, on every host`,
    });
  }
  const next = followKeys(held, ring.chain);
  if (next !== held) keepTrustedKeys(base, next);
  return readKeys(next);
}
