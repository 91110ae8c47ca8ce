/**
 * Brings secrets to hosts. A client encrypts for a few recipients, so a secret's size does not grow with the cluster
 * (P12). Every other host gets its keys from a host that has them. The leader only passes on ciphertext.
 */

import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { SealedSecret } from '../../ports/services.ts';
import { isWrappedKey, maxRecipients } from '../../services/secrets/format.ts';
import { servesHttps } from '../domains/addresses.ts';
import { type DeploymentsDeps, isOnline, summaryOf } from '../hosts.ts';
import { nameSome } from '../model/task-rules.ts';
import type { Recipient } from '../service-api.ts';
import { ownersOf, pinHostKey } from './pins.ts';
import { findSecrets } from './sets.ts';
import { maxAsked, orderSources } from './sources.ts';

type Deps = Pick<DeploymentsDeps, 'store' | 'agents'>;

const recipientTimeoutMs = 10_000;
/** A command may wait in the host's queue behind the import of a release. */
const commandTimeoutMs = 30_000;

/**
 * Chooses among `nodes`, which match the service's placement. It prefers hosts that run the service, and then voters.
 * Throws ClusterError 'refused' if no host qualifies.
 */
export async function findRecipients(
  { store, agents }: Deps,
  service: string,
  nodes: NodeInfo[],
): Promise<Recipient[]> {
  // A host with plain HTTP gets no certificate, so it could not share the key of one.
  const rank = (node: NodeInfo): number =>
    (servesHttps(node) ? 0 : 4) + (summaryOf(node, service) ? 0 : 2) + (node.role === 'voter' ? 0 : 1);
  const candidates = nodes.filter(isOnline).sort((one, two) => rank(one) - rank(two));
  const epoch = Number((await store.get(keys.epoch))?.value ?? 0);
  const errors: ClusterError[] = [];
  const ask = async (node: NodeInfo): Promise<Recipient[]> => {
    try {
      const { publicKey } = await agents(node).call(service, 'hostKey', {}, { timeoutMs: recipientTimeoutMs });
      await pinHostKey(store, node.nodeId, publicKey, epoch);
      return [{ nodeId: node.nodeId, publicKey }];
    } catch (thrown) {
      const { code, message, detail } = asClusterError(thrown);
      errors.push(new ClusterError(code, `${node.nodeId}: ${message}`, detail));
      return [];
    }
  };
  for (let at = 0; at < Math.min(candidates.length, maxAsked); at += maxRecipients) {
    const found = (await Promise.all(candidates.slice(at, at + maxRecipients).map(ask))).flat();
    if (found.length > 0) return found;
  }
  throw new ClusterError('refused', `no host of ${service} can receive secrets`, {
    seen: errors[0]?.message ?? (nodes.length === 0 ? 'no node matches its `hosts`' : 'all its hosts are offline'),
    next: errors[0]?.detail.next ?? 'claudecluster status',
  });
}

export interface Delivery {
  service: string;
  revision: string;
  epoch: number;
  node: { nodeId: string; address: string };
  /** The node matches the service's placement. One that only reports an instance gets no keys (P9). */
  entitled: boolean;
  members(): Promise<NodeInfo[]>;
  signal?: AbortSignal | undefined;
}

/**
 * Stores a revision on a host. It does nothing if the store no longer has the revision, because the host may still have
 * it. Throws ClusterError: 'unavailable' if a host that may have the keys does not respond, 'refused' if none has them.
 */
export async function deliverSecrets(deps: Deps, delivery: Delivery): Promise<void> {
  const { service, revision, epoch, node, signal } = delivery;
  const set = revision === '' ? null : await findSecrets(deps.store, service, revision);
  if (set === null) return;
  const limits = { timeoutMs: commandTimeoutMs, ...(signal === undefined ? {} : { signal }) };
  const agent = deps.agents(node);
  const { publicKey } = await agent.call(service, 'hostKey', {}, limits);
  await pinHostKey(deps.store, node.nodeId, publicKey, epoch);

  const all = set.secrets.map(({ name, box, keys }) => ({ name, box, keys }));
  const hostKeys = new Map(all.map(({ name, keys }) => [name, keys[publicKey]]));
  const storeOnHost = async (): Promise<SealedSecret[]> => {
    const secrets = all.map(({ name, box }) => {
      const key = hostKeys.get(name);
      return { name, box, keys: isWrappedKey(key) ? { [publicKey]: key } : {} };
    });
    const { missing } = await agent.call(service, 'storeSecrets', { epoch, sealed: { revision, secrets } }, limits);
    return all.filter(({ name }) => missing.includes(name));
  };
  let missing = await storeOnHost();
  if (missing.length === 0) return;
  if (!delivery.entitled)
    throw new ClusterError('refused', `${node.nodeId} is not a host of ${service}, so it gets no secrets`);

  const sources = await findSources(deps, delivery, missing);
  const silent = sources.filter((source) => !isOnline(source));
  for (const source of sources.filter(isOnline).slice(0, maxAsked)) {
    const request = { epoch, publicKey, sealed: { revision, secrets: missing } };
    try {
      const shared = await deps.agents(source).call(service, 'shareSecrets', request, limits);
      for (const { name } of missing) hostKeys.set(name, shared.keys[name]);
    } catch (thrown) {
      const { code } = asClusterError(thrown);
      if (code === 'stale-epoch' || signal?.aborted) throw thrown;
      if (code !== 'refused') silent.push(source);
      continue;
    }
    // Only the host can tell whether the keys are right.
    missing = await storeOnHost();
    if (missing.length === 0) return;
  }
  throw undeliverable(delivery, missing, silent);
}

/** The hosts that may have the keys: first those that use the revision or are recipients, then all with secrets. */
async function findSources({ store }: Deps, delivery: Delivery, missing: SealedSecret[]): Promise<NodeInfo[]> {
  const { service, revision, node } = delivery;
  const publicKeys = missing.flatMap((secret) => Object.keys(secret.keys));
  const [members, recipients] = await Promise.all([delivery.members(), ownersOf(store, publicKeys)]);
  const revisionOn = (one: NodeInfo): string => summaryOf(one, service)?.secrets ?? '';
  return orderSources(members, node.nodeId, {
    isLikely: (one) => recipients.has(one.nodeId) || revisionOn(one) === revision,
    isPossible: (one) => revisionOn(one) !== '',
  });
}

function undeliverable({ service, node }: Delivery, missing: SealedSecret[], silent: NodeInfo[]): ClusterError {
  const names = missing.map(({ name }) => name);
  const hosts = silent.slice(0, maxRecipients).map(({ nodeId }) => nodeId);
  const listed = nameSome(names, 5);
  const setAgain = `claudecluster secrets set ${service} ${names.length === 1 ? listed : '--from FILE'}`;
  const message = `no host can share ${listed} with ${node.nodeId}`;
  return new ClusterError(silent.some(isOnline) ? 'unavailable' : 'refused', message, {
    nodeId: node.nodeId,
    seen: hosts.length === 0 ? 'no online host has the keys' : `no response from ${hosts.join(', ')}`,
    next: `start a host that ran ${service}, or set the values again: ${setAgain}`,
  });
}
