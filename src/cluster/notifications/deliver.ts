/**
 * The leader's notification loop. Each receiver gets its notifications in order and at least once, and a slow receiver
 * delays no other. A failed delivery is retried with a growing backoff for three days.
 */
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import type { Delivery } from '../../ports/webhooks.ts';
import { createGatherer, type GatherDeps } from './gather.ts';
import type { ClusterNotification } from './notification.ts';
import { notificationsAfter } from './outbox.ts';
import {
  hookName,
  listReceivers,
  positionOf,
  type Receiver,
  type ReceiverPosition,
  subscribesTo,
  writePosition,
} from './receivers.ts';

export interface NotificationsDeps extends GatherDeps, Omit<DeliverDeps, 'store' | 'logger'> {
  store: GatherDeps['store'] & DeliverDeps['store'];
  logger: GatherDeps['logger'] & DeliverDeps['logger'];
  /** Returns a function that appends the notifications about services. Each leadership gets a new one. */
  createServiceGatherer(): () => Promise<void>;
  /** Interval between polls, ms. */
  everyMs: number;
}

/** Services are checked at every Nth poll, because their list grows with hosts and services. */
const servicesEvery = 3;

/** Collects and delivers notifications while this node is the leader, until `signal` aborts. Never rejects. */
export async function runNotifications(deps: NotificationsDeps, signal: AbortSignal): Promise<void> {
  const { clock, logger, everyMs } = deps;
  let gather = createGatherer(deps);
  let gatherServices = deps.createServiceGatherer();
  let polls = 0;
  const deliver = createDeliverer(deps);
  let failed = false;
  while (!signal.aborted) {
    try {
      if (deps.leads()) {
        // Reads that begin together share one request.
        const [receivers] = await Promise.all([listReceivers(deps.store), gather()]);
        deliver(receivers);
        // Services come last, so that an error here holds up no other notification.
        if (polls % servicesEvery === 0) await gatherServices();
        polls += 1;
      } else {
        // Drop the in-memory state. The next leader continues from the store, even if it is this node.
        gather = createGatherer(deps);
        gatherServices = deps.createServiceGatherer();
      }
      failed = false;
    } catch (thrown) {
      if (!failed)
        logger.warn({ seen: asClusterError(thrown).message }, `notifications failed, retrying in ${everyMs / 1_000}s`);
      failed = true;
    }
    await clock.sleep(everyMs, signal, 'poll');
  }
}

export interface DeliverDeps {
  store: Pick<Store, 'get' | 'list' | 'put'>;
  clock: Clock;
  logger: Pick<Logger, 'info' | 'warn'>;
  leads(): boolean;
  /** Never rejects. */
  send(to: Receiver, notification: ClusterNotification): Promise<Delivery>;
  /** Runs the hook that this node's configuration sets for notifications; null if there is none. Never rejects. */
  hook: ((notification: ClusterNotification) => Promise<Delivery>) | null;
}

/** The backoff after each failed attempt, ms. The last value repeats. */
const backoffMs = [5_000, 30_000, 120_000, 600_000, 1_800_000, 3_600_000];
/** An undeliverable notification is dropped at this age, ms. */
const maxAgeMs = 3 * 86_400_000;
const batchSize = 50;
const hookReceiver: Receiver = { url: '', secrets: [], types: [], waitMinutes: 10, at: '', by: '' };

const receiverVersion = ({ at, testedAt = '' }: Receiver): string => `${at} ${testedAt}`;

/** Returns a poll function that starts due deliveries without awaiting them. */
function createDeliverer(deps: DeliverDeps): (receivers: Map<string, Receiver>) => void {
  const { store, clock, logger } = deps;
  const busy = new Set<string>();
  /**
   * Backoff by receiver: its end (monotonic ms), this leader's failed attempts, and the receiver's version at the time.
   */
  const pauses = new Map<string, { untilMs: number; tries: number; as: string }>();

  const failed = async (
    { name, as }: { name: string; as: string },
    position: ReceiverPosition,
    notification: ClusterNotification,
    seen: string,
  ): Promise<ReceiverPosition> => {
    const tries = (pauses.get(name)?.tries ?? 0) + 1;
    const pauseMs = backoffMs[Math.min(tries, backoffMs.length) - 1] ?? 0;
    pauses.set(name, { untilMs: clock.nowMs() + pauseMs, tries, as });
    const at = clock.wallIso();
    const isOld = Date.parse(at) - Date.parse(notification.at) > maxAgeMs;
    if (tries === 1) logger.warn({ receiver: name, seen }, `notification failed, retrying in ${pauseMs / 1_000}s`);
    const problem = { at, seen, tries: (position.problem?.tries ?? 0) + 1 };
    return isOld ? { ...position, problem, missed: position.missed + 1 } : { ...position, problem };
  };

  /** Delivers to one receiver until nothing is left or a delivery fails. */
  const serve = async (
    name: string,
    receiver: Receiver,
    send: (notification: ClusterNotification) => Promise<Delivery>,
  ): Promise<void> => {
    let position = await positionOf(store, name);
    while (!position.gone && deps.leads()) {
      const entries = await notificationsAfter(store, position.after, batchSize);
      if (entries.length === 0) return;
      for (const { number, notification } of entries) {
        // A gap in the numbers means that notifications were pruned before delivery.
        position = {
          ...position,
          missed: position.missed + Math.max(0, number - position.after - 1),
          after: number - 1,
        };
        if (notification === null || !subscribesTo(receiver, notification)) {
          position = { ...position, after: number };
          continue;
        }
        const delivery = await send(notification);
        if (delivery.kind === 'failed') {
          const after = await failed({ name, as: receiverVersion(receiver) }, position, notification, delivery.seen);
          const isGivenUp = after.missed > position.missed;
          await writePosition(store, name, isGivenUp ? { ...after, after: number } : after);
          return;
        }
        pauses.delete(name);
        position = {
          ...position,
          after: number,
          heardAt: clock.wallIso(),
          problem: null,
          gone: delivery.kind === 'gone',
        };
        await writePosition(store, name, position);
        if (position.gone) logger.info({ receiver: name }, 'receiver unsubscribed from notifications (HTTP 410)');
        if (position.gone || !deps.leads()) return;
      }
      await writePosition(store, name, position);
    }
  };

  const begin = (
    name: string,
    receiver: Receiver,
    send: (notification: ClusterNotification) => Promise<Delivery>,
  ): void => {
    // The backoff ends if the receiver was added again or passed a test.
    if (pauses.get(name)?.as !== receiverVersion(receiver)) pauses.delete(name);
    if (busy.has(name) || clock.nowMs() < (pauses.get(name)?.untilMs ?? 0)) return;
    busy.add(name);
    serve(name, receiver, send)
      .catch((thrown: unknown) =>
        logger.warn({ receiver: name, seen: String(thrown) }, 'notifications failed, will retry'),
      )
      .finally(() => busy.delete(name));
  };

  return (receivers) => {
    for (const [name, receiver] of receivers)
      begin(name, receiver, (notification) => deps.send(receiver, notification));
    if (deps.hook !== null) begin(hookName, hookReceiver, deps.hook);
  };
}
