/** The part of `claudecluster notify …` that concerns pings. Their results are in the leader's memory. */
import { withoutSecrets } from '../../base/address.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import type { Ping, Pinger, PingResult } from './pings.ts';
import type { NotificationRequest, NotificationResponse, ReceiverRow } from './request.ts';

export interface ChangePingsDeps {
  store: Pick<Store, 'put' | 'txn'>;
  clock: Clock;
  /** Throws ClusterError 'no-leader', or 'not-leader', which sends the client to the leader. */
  leadersPinger(): Promise<Pick<Pinger, 'send' | 'resultOf'>>;
}

/** Throws ClusterError 'unavailable'. */
export async function addPing(deps: ChangePingsDeps, { name, ...ping }: Ping): Promise<NotificationResponse> {
  await deps.store.put(keys.notices.ping(name), JSON.stringify(ping));
  return { ping: true };
}

/** Without a leader, returns a pinger that only gives the reason. */
async function findPinger(deps: ChangePingsDeps): ReturnType<ChangePingsDeps['leadersPinger']> {
  try {
    return await deps.leadersPinger();
  } catch (thrown) {
    if (!(thrown instanceof ClusterError) || thrown.code !== 'no-leader') throw thrown;
    const seen = `paused: ${thrown.message}`;
    const result: PingResult = { heardAt: '', problem: { at: deps.clock.wallIso(), seen, tries: 0 } };
    return { send: async () => result, resultOf: () => result };
  }
}

/** Throws ClusterError 'refused', 'not-leader', 'unavailable'. */
export async function changePing(
  deps: ChangePingsDeps,
  ping: Ping,
  action: Exclude<NotificationRequest['do'], 'add' | 'add-ping' | 'list'>,
): Promise<NotificationResponse> {
  if (action === 'remove') {
    await deps.store.txn([], [{ remove: keys.notices.ping(ping.name) }]);
    return { ping: true };
  }
  if (action === 'test') {
    const { problem } = await (await findPinger(deps)).send(ping);
    if (problem?.tries !== 0) return { ping: true, seen: problem?.seen ?? '' };
    throw new ClusterError('unavailable', `${ping.name} is ${problem.seen}`, { next: 'claudecluster status' });
  }
  const next = `to change its URL, run \`claudecluster notify remove ${ping.name}\` and add it again`;
  throw new ClusterError('refused', `${ping.name} is a ping, and has no signing secret`, { next });
}

/** The rows have all fields of a webhook. Throws like `changePing`. */
export async function pingRows(deps: ChangePingsDeps, pings: Ping[]): Promise<ReceiverRow[]> {
  if (pings.length === 0) return [];
  const pinger = await findPinger(deps);
  return pings.map((ping) => ({
    ...ping,
    ...pinger.resultOf(ping),
    url: withoutSecrets(ping.url),
    ping: true,
    ...{ types: ['ping'], secrets: 0, waitMinutes: 0, after: 0, missed: 0, gone: false },
  }));
}
