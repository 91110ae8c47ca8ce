/** Gets the keys of certificates for a host from other hosts, as for secrets. The leader only passes on ciphertext. */
import { asClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { SealedCertificate } from '../../ports/proxy.ts';
import { type DeploymentsDeps, isOnline, summaryOf } from '../hosts.ts';
import { ownersOf, pinHostKey } from '../secrets/pins.ts';
import { maxAsked, orderSources } from '../secrets/sources.ts';

export interface Sharing {
  service: string;
  epoch: number;
  /** A host of the service, by its placement. */
  node: NodeInfo;
  members: NodeInfo[];
  missing: SealedCertificate[];
  /** Gives a host its current site, so that a recipient of a new certificate can share it. */
  prepare(source: NodeInfo): Promise<void>;
  /** Sends the site again with these certificates. Returns the domains that are still missing. */
  store(certificates: SealedCertificate[]): Promise<string[]>;
}

export interface Unshared {
  /** The certificates whose key no host has offered. */
  certificates: SealedCertificate[];
  /** No host that may have them was offline, silent or left unasked. */
  isCertain: boolean;
}

const limits = { timeoutMs: 30_000 };

/** Throws ClusterError if the node does not respond, or has another key than the pinned one. */
export async function shareKeys(deps: Pick<DeploymentsDeps, 'store' | 'agents'>, sharing: Sharing): Promise<Unshared> {
  const { service, epoch, node } = sharing;
  const { publicKey } = await deps.agents(node).call(service, 'hostKey', {}, limits);
  await pinHostKey(deps.store, node.nodeId, publicKey, epoch);
  const sources = await findSources(deps, sharing);
  const asked = sources.filter(isOnline).slice(0, maxAsked);
  let isCertain = asked.length === sources.length;
  let { missing } = sharing;
  const shared = new Map<string, SealedCertificate>();
  for (const source of asked) {
    let keys: Record<string, string>;
    try {
      await sharing.prepare(source);
      ({ keys } = await deps.agents(source).call(service, 'shareCertificates', { epoch, publicKey }, limits));
    } catch (thrown) {
      if (asClusterError(thrown).code === 'stale-epoch') throw thrown;
      isCertain = false;
      continue;
    }
    const offered = missing.filter(({ id }) => Object.hasOwn(keys, id));
    if (offered.length === 0) continue;
    for (const one of offered)
      shared.set(one.domain, { ...one, key: { ...one.key, keys: { [publicKey]: keys[one.id] ?? '' } } });
    // Only the host can tell whether the keys are right.
    const domains = await sharing.store([...shared.values()]);
    missing = missing.filter(({ domain }) => domains.includes(domain));
    if (missing.length === 0) break;
  }
  // A host that rejects a key which others have must not make the leader order another certificate.
  return { certificates: missing.filter(({ domain }) => !shared.has(domain)), isCertain };
}

/** The recipients come first, and then the other nodes whose site has one of the certificates. */
async function findSources({ store }: Pick<DeploymentsDeps, 'store'>, sharing: Sharing): Promise<NodeInfo[]> {
  const { service, node, members, missing } = sharing;
  const publicKeys = missing.flatMap(({ key }) => Object.keys(key.keys));
  const owners = await ownersOf(store, publicKeys);
  return orderSources(members, node.nodeId, {
    isLikely: (one) => owners.has(one.nodeId) && (!isOnline(one) || summaryOf(one, service) !== undefined),
    isPossible(one) {
      const site = summaryOf(one, service)?.site;
      return site !== undefined && missing.some(({ domain }) => !site.missing?.includes(domain));
    },
  });
}
