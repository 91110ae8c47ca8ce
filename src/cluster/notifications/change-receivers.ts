/**
 * Adds, lists, tests and removes the receivers of notifications, and rotates their secrets: `claudecluster notify …`.
 */
import { withoutSecrets } from '../../base/address.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import type { Delivery } from '../../ports/webhooks.ts';
import { addPing, type ChangePingsDeps, changePing, pingRows } from './change-pings.ts';
import { type ClusterNotification, storedTypeName } from './notification.ts';
import { listPings } from './pings.ts';
import { listReceivers, positionOf, type Receiver } from './receivers.ts';
import type { NotificationRequest, NotificationResponse, ReceiverRow } from './request.ts';

export interface ChangeReceiversDeps extends ChangePingsDeps {
  store: Pick<Store, 'get' | 'list' | 'put' | 'txn'>;
  /** As in DeliverDeps. */
  send(to: Receiver, notification: ClusterNotification): Promise<Delivery>;
}

/** More receivers are probably a mistake, and every poll reads all of them. */
const maxReceivers = 20;
const secretBytes = 32;
/** Every notification is signed with each secret. */
const maxSecrets = 5;

/** Throws ClusterError 'usage', 'not-found', 'refused', 'not-leader', 'unavailable'. */
export async function changeReceivers(
  deps: ChangeReceiversDeps,
  request: NotificationRequest,
  by: string,
): Promise<NotificationResponse> {
  const { store, clock } = deps;
  const [receivers, pings] = await Promise.all([listReceivers(store), listPings(store)]);
  if (request.do === 'list')
    return { receivers: [...(await rowsOf(deps, receivers)), ...(await pingRows(deps, pings))] };
  const { name } = request;
  const names = [...receivers.keys(), ...pings.map((ping) => ping.name)];
  if (request.do === 'add' || request.do === 'add-ping') {
    if (names.includes(name)) {
      const next = `claudecluster notify remove ${name}, or choose another name`;
      throw new ClusterError('refused', `receiver ${name} already exists`, { next });
    }
    if (names.length >= maxReceivers) {
      const next = 'use one receiver that forwards the notifications';
      throw new ClusterError('refused', 'there are too many receivers', { seen: String(names.length), next });
    }
    if (request.do === 'add-ping') return addPing(deps, { name, url: request.url, at: clock.wallIso(), by });
    const { url, waitMinutes, format } = request;
    const types = request.types.map(storedTypeName);
    const secret = request.secret ?? newSecret(clock);
    const as = format === undefined ? {} : { format };
    const receiver: Receiver = { url, secrets: [secret], types, waitMinutes, at: clock.wallIso(), by, ...as };
    // Remove the position of an earlier receiver with this name.
    await store.txn([], [{ remove: keys.notices.position(name) }]);
    await positionOf(store, name);
    await store.put(keys.notices.receiver(name), JSON.stringify(receiver));
    // Chat services do not check signatures.
    return { ...as, ...(request.secret === undefined && format === undefined ? { secret } : {}) };
  }
  const receiver = receivers.get(name);
  if (receiver === undefined) {
    const ping = pings.find((one) => one.name === name);
    if (ping !== undefined) return changePing(deps, ping, request.do);
    const seen = names.join(', ') || 'no receivers';
    throw new ClusterError('not-found', `receiver ${name} not found`, { seen, next: 'claudecluster notify list' });
  }
  if (request.do === 'remove') {
    await store.txn([], [{ remove: keys.notices.receiver(name) }, { remove: keys.notices.position(name) }]);
    return {};
  }
  if (request.do === 'rotate') {
    const [newest = '', ...older] = receiver.secrets;
    if (request.finish && older.length === 0) {
      const next = `run \`claudecluster notify rotate ${name}\` first, and give the new secret to the receiver`;
      throw new ClusterError('refused', `${name} has only one secret`, { next });
    }
    // A new secret can get lost on its way to the receiver, which then still checks with an earlier one.
    const secrets = request.finish ? [newest] : [newSecret(clock), ...receiver.secrets].slice(0, maxSecrets);
    await store.put(keys.notices.receiver(name), JSON.stringify({ ...receiver, secrets }));
    return request.finish ? {} : { secret: secrets[0] ?? '' };
  }
  if (request.do === 'revoke-secret') {
    const secrets = receiver.secrets.filter((secret) => secret !== request.secret);
    if (secrets.length === 0) {
      const next = `claudecluster notify rotate ${name}`;
      throw new ClusterError('refused', `${name} has only one secret`, { next });
    }
    await store.put(keys.notices.receiver(name), JSON.stringify({ ...receiver, secrets }));
    return {};
  }
  const at = clock.wallIso();
  const text = `test notification for ${name}, requested by ${by}`;
  const test: ClusterNotification = {
    type: 'test',
    subject: name,
    text,
    data: { by },
    id: `${at}-test-${clock.randomId(4)}`,
    at,
  };
  const delivery = await deps.send(receiver, test);
  // A successful test ends the backoff for this receiver.
  if (delivery.kind === 'delivered') {
    await store.put(keys.notices.receiver(name), JSON.stringify({ ...receiver, testedAt: at }));
  }
  if (delivery.kind === 'gone') return { seen: 'HTTP 410: the receiver has unsubscribed' };
  return { seen: delivery.kind === 'failed' ? delivery.seen : '' };
}

const newSecret = (clock: Clock): string =>
  `whsec_${Buffer.from(clock.randomId(secretBytes), 'hex').toString('base64')}`;

async function rowsOf(deps: ChangeReceiversDeps, receivers: Map<string, Receiver>): Promise<ReceiverRow[]> {
  const rows = [...receivers].map(async ([name, { secrets, url, ...receiver }]) => ({
    name,
    ...receiver,
    url: withoutSecrets(url),
    secrets: secrets.length,
    ...(await positionOf(deps.store, name)),
  }));
  return Promise.all(rows);
}
