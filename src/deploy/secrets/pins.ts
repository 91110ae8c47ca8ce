/** Pins each host's public key when it is first needed. From then on, a stolen node key cannot substitute another. */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { ClusterError } from '../../errors.ts';
import type { Store } from '../../ports/store.ts';
import { isPublicKey } from '../../services/secrets/format.ts';
import { wrapKey } from '../../services/secrets/seal.ts';

const schema = z.object({ publicKey: z.string(), generation: z.number() });

/** Throws ClusterError 'refused' if the key is invalid, or if the node has another one pinned. */
export async function pinHostKey(store: Store, nodeId: string, publicKey: string, epoch: number): Promise<void> {
  const key = keys.hostKey(nodeId);
  const generation = generationOfEpoch(epoch);
  for (;;) {
    const kv = await store.get(key);
    const pin = parseOrNull(kv?.value, schema);
    // After a recovery or a restore, a new machine may have the name of a lost one.
    const isOutdated = pin !== null && pin.generation < generation;
    if (kv !== null && !isOutdated) {
      if (pin?.publicKey === publicKey) return;
      throw new ClusterError('refused', `the host key of ${nodeId} has changed, so it gets no secrets`, {
        nodeId,
        wanted: 'the key that the node presented first',
        next: `if the host was reinstalled: run \`systemctl stop claudecluster\` there, and \`claudecluster nodes remove ${nodeId}\` once it is offline. Then add it again with \`claudecluster setup\``,
      });
    }
    if (!isPublicKey(publicKey)) throw new ClusterError('refused', `${nodeId} has an invalid host key`, { nodeId });
    // A key that cannot encrypt would make every `secrets set` fail.
    wrapKey(Buffer.alloc(0), publicKey);
    const put = { put: key, value: JSON.stringify({ publicKey, generation }) };
    if ((await store.txn([{ key, modRevision: kv?.modRevision ?? 0 }], [put])) > 0) return;
  }
}

/** Returns the nodeIds that have one of these keys pinned. */
export async function ownersOf(store: Store, publicKeys: string[]): Promise<Set<string>> {
  const prefix = keys.hostKey('');
  const wanted = new Set(publicKeys);
  const pins = (await store.list(prefix)).filter(({ value }) => {
    const pin = parseOrNull(value, schema);
    return pin !== null && wanted.has(pin.publicKey);
  });
  return new Set(pins.map(({ key }) => key.slice(prefix.length)));
}
