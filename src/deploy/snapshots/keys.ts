/**
 * Brings the keys of a repository to a host. A client seals them for a few recipients. Every other host gets its data
 * key from one that has it, and its record keeps that key, so the first recipients may leave.
 */
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { SealedSecret } from '../../ports/services.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { isOnline, readNodes } from '../hosts.ts';
import { ownersOf, pinHostKey } from '../secrets/pins.ts';
import { maxAsked, orderSources } from '../secrets/sources.ts';
import type { HostRecord } from './stored.ts';

/** The caller has checked that the node may have the service's keys. */
export interface TaskHost {
  service: string;
  node: NodeInfo;
  epoch: number;
}

export type HostKey = NonNullable<HostRecord['key']>;

const limits = { timeoutMs: 30_000 };

/** A box ends with its authentication tag. */
const idOf = ({ box }: SealedSecret): string => box.slice(-20);

export const storedKey = (record: HostRecord | undefined, keys: SealedSecret): HostKey | undefined =>
  record?.key?.of === idOf(keys) ? record.key : undefined;

export const sealedFor = ({ name, box }: SealedSecret, { publicKey, wrapped }: HostKey): SealedSecret => ({
  name,
  box,
  keys: { [publicKey]: wrapped },
});

/** Throws ClusterError 'refused' if no host shares the key, or 'unavailable'. */
export async function obtainKey(
  deps: GatherDeps,
  { service, node, epoch }: TaskHost,
  keys: SealedSecret,
): Promise<HostKey> {
  const { publicKey } = await deps.agents(node).call(service, 'hostKey', {}, limits);
  await pinHostKey(deps.store, node.nodeId, publicKey, epoch);
  const own = (wrapped: string): HostKey => ({ of: idOf(keys), publicKey, wrapped });
  if (keys.keys[publicKey] !== undefined) return own(keys.keys[publicKey]);
  const records = await deps.snapshots();
  const keyOf = ({ nodeId }: NodeInfo) => storedKey(records.get(`${service}/${nodeId}`), keys);
  const stored = keyOf(node);
  if (stored?.publicKey === publicKey) return stored;

  const [members, recipients] = await Promise.all([readNodes(deps), ownersOf(deps.store, Object.keys(keys.keys))]);
  const sources = orderSources(members, node.nodeId, {
    isLikely: ({ nodeId }) => recipients.has(nodeId),
    isPossible: (one) => keyOf(one) !== undefined,
  });
  let seen = 'no online host has them';
  for (const source of sources.filter(isOnline).slice(0, maxAsked)) {
    const known = keyOf(source);
    const request = { epoch, publicKey, keys: known ? sealedFor(keys, known) : keys };
    try {
      return own((await deps.agents(source).call(service, 'shareSnapshotKeys', request, limits)).key);
    } catch (thrown) {
      const { code, message } = asClusterError(thrown);
      if (code === 'stale-epoch') throw thrown;
      seen = `${source.nodeId}: ${message}`;
    }
  }
  throw new ClusterError('refused', `no host can share the repository's keys with ${node.nodeId}`, {
    seen,
    next: `start a host that ran ${service}, or run \`claudecluster snapshots setup ${service}\` again with its restore file`,
  });
}
