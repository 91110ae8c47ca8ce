/**
 * Brings the notices to who wants them, as the leader: to each in order, at least once, and to none later because another one is
 * slow. Who does not answer is asked again, less and less often, for three days.
 */
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import type { Delivery } from '../../ports/webhooks.ts';
import type { Notice } from './notice.ts';
import { lettersAfter } from './outbox.ts';
import { listReceivers, placeOf, type Receiver, type ReceiverPlace, wants, writePlace } from './receivers.ts';

export interface DeliverDeps {
  store: Pick<Store, 'get' | 'list' | 'put'>;
  clock: Clock;
  logger: Pick<Logger, 'info' | 'warn'>;
  leads(): boolean;
  /** Never rejects. */
  send(to: Receiver, notification: Notice): Promise<Delivery>;
  /** Runs the hook that this node's configuration sets for notifications; null if there is none. Never rejects. */
  hook: ((notification: Notice) => Promise<Delivery>) | null;
}

/** The backoff after each failed attempt, ms. The last value repeats. */
const pausesMs = [5_000, 30_000, 120_000, 600_000, 1_800_000, 3_600_000];
/** An undeliverable notification is dropped at this age, ms. */
const givenUpMs = 3 * 86_400_000;
const atOnce = 50;
/** The receiver name of the hook. It cannot collide, because other names have no dot. */
const hookName = '.hook';
const everything: Receiver = { url: '', secrets: [], types: [], waitMinutes: 10, at: '', by: '' };

const asKnown = ({ at, testedAt = '' }: Receiver): string => `${at} ${testedAt}`;

/** Returns a poll function that starts due deliveries without awaiting them. It throws ClusterError 'unavailable'. */
export function createDeliverer(deps: DeliverDeps): () => Promise<void> {
  const { store, clock, logger } = deps;
  const busy = new Set<string>();
  /**
   * Backoff by receiver: its end (monotonic ms), this leader's failed attempts, and the receiver's version at the time.
   */
  const pauses = new Map<string, { untilMs: number; tries: number; as: string }>();

  const failed = async (
    { name, as }: { name: string; as: string },
    place: ReceiverPlace,
    notification: Notice,
    seen: string,
  ): Promise<ReceiverPlace> => {
    const tries = (pauses.get(name)?.tries ?? 0) + 1;
    const pauseMs = pausesMs[Math.min(tries, pausesMs.length) - 1] ?? 0;
    pauses.set(name, { untilMs: clock.nowMs() + pauseMs, tries, as });
    const at = clock.wallIso();
    const isOld = Date.parse(at) - Date.parse(notification.at) > givenUpMs;
    if (tries === 1) logger.warn({ receiver: name, seen }, `notification failed, retrying in ${pauseMs / 1_000}s`);
    const problem = { at, seen, tries: (place.problem?.tries ?? 0) + 1 };
    return isOld ? { ...place, problem, missed: place.missed + 1 } : { ...place, problem };
  };

  /** Delivers to one receiver until nothing is left or a delivery fails. */
  const serve = async (
    name: string,
    receiver: Receiver,
    send: (notification: Notice) => Promise<Delivery>,
  ): Promise<void> => {
    let place = await placeOf(store, name);
    while (!place.gone && deps.leads()) {
      const letters = await lettersAfter(store, place.after, atOnce);
      if (letters.length === 0) return;
      for (const { number, notification } of letters) {
        // A gap in the numbers means that notifications were pruned before delivery.
        place = { ...place, missed: place.missed + Math.max(0, number - place.after - 1), after: number - 1 };
        if (notification === null || !wants(receiver, notification)) {
          place = { ...place, after: number };
          continue;
        }
        const delivery = await send(notification);
        if (delivery.kind === 'failed') {
          const after = await failed({ name, as: asKnown(receiver) }, place, notification, delivery.seen);
          const isGivenUp = after.missed > place.missed;
          await writePlace(store, name, isGivenUp ? { ...after, after: number } : after);
          return;
        }
        pauses.delete(name);
        place = { ...place, after: number, heardAt: clock.wallIso(), problem: null, gone: delivery.kind === 'gone' };
        await writePlace(store, name, place);
        if (place.gone) logger.info({ receiver: name }, 'receiver unsubscribed from notifications (HTTP 410)');
        if (place.gone || !deps.leads()) return;
      }
      await writePlace(store, name, place);
    }
  };

  const begin = (name: string, receiver: Receiver, send: (notification: Notice) => Promise<Delivery>): void => {
    // The backoff ends if the receiver was added again or passed a test.
    if (pauses.get(name)?.as !== asKnown(receiver)) pauses.delete(name);
    if (busy.has(name) || clock.nowMs() < (pauses.get(name)?.untilMs ?? 0)) return;
    busy.add(name);
    serve(name, receiver, send)
      .catch((thrown: unknown) =>
        logger.warn({ receiver: name, seen: String(thrown) }, 'notifications failed, will retry'),
      )
      .finally(() => busy.delete(name));
  };

  return async () => {
    const receivers = await listReceivers(store);
    for (const [name, receiver] of receivers)
      begin(name, receiver, (notification) => deps.send(receiver, notification));
    if (deps.hook !== null) begin(hookName, everything, deps.hook);
  };
}
