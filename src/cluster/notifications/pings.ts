/**
 * The leader requests the URL of each ping every minute, so that an outside monitor notices a dead cluster. The
 * leader's heartbeats prove that the store accepts writes, and results stay in memory, so pings write nothing.
 */
import { z } from 'zod';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import type { SendPing } from '../../ports/webhooks.ts';
import { listByName, type ReceiverPosition } from './receivers.ts';

const pingSchema = z.object({ url: z.string(), at: z.string(), by: z.string() });
export type Ping = z.infer<typeof pingSchema> & { name: string };
/** A `problem` without tries says why no ping is sent. */
export type PingResult = Pick<ReceiverPosition, 'heardAt' | 'problem'>;

/** Throws ClusterError 'unavailable'. */
export async function listPings(store: Pick<Store, 'list'>): Promise<Ping[]> {
  return [...(await listByName(store, keys.notices.pings, pingSchema))].map(([name, ping]) => ({ name, ...ping }));
}

export interface PingerDeps {
  store: Pick<Store, 'list'>;
  clock: Clock;
  logger: Pick<Logger, 'warn'>;
  send: SendPing;
  leads(): boolean;
  heartbeatMs: number;
  /** Time since this node last wrote a heartbeat; null before the first. */
  heartbeatMsAgo(): number | null;
}

export interface Pinger {
  /** Pings while this node is the leader, until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** Pings now, if the store accepts writes. Never rejects. */
  send(ping: Ping): Promise<PingResult>;
  resultOf(ping: Ping): PingResult;
}

const everyMs = 60_000;

/** A ping that was removed and added again starts afresh. */
const idOf = ({ name, at }: Ping): string => `${name} ${at}`;

export function createPinger(deps: PingerDeps): Pinger {
  const { store, clock, logger, heartbeatMs } = deps;
  /** By id. `dueMs` is monotonic. */
  let states = new Map<string, PingResult & { dueMs: number }>();
  const stateOf = (ping: Ping) => states.getOrInsert(idOf(ping), { heardAt: '', problem: null, dueMs: 0 });
  const acceptsWrites = (): boolean => (deps.heartbeatMsAgo() ?? Number.POSITIVE_INFINITY) <= 2 * heartbeatMs;

  const resultOf = (ping: Ping): PingResult => {
    const { heardAt, problem } = stateOf(ping);
    if (acceptsWrites()) return { heardAt, problem };
    return { heardAt, problem: { at: clock.wallIso(), seen: 'paused: the store accepts no writes', tries: 0 } };
  };

  const send = async (ping: Ping): Promise<PingResult> => {
    if (!acceptsWrites()) return resultOf(ping);
    const state = stateOf(ping);
    state.dueMs = clock.nowMs() + everyMs;
    const seen = await deps.send(ping.url);
    const at = clock.wallIso();
    state.problem = seen === null ? null : { at, seen, tries: (state.problem?.tries ?? 0) + 1 };
    if (seen === null) state.heardAt = at;
    if (state.problem?.tries === 1) logger.warn({ receiver: ping.name, seen }, 'ping failed, the next is due in 60s');
    return resultOf(ping);
  };

  /** Starts the due pings without awaiting them, and returns the future times at which pings are due. */
  const poll = async (): Promise<number[]> => {
    const pings = await listPings(store);
    states = new Map(pings.map((ping) => [idOf(ping), stateOf(ping)]));
    const nowMs = clock.nowMs();
    for (const ping of pings) if (stateOf(ping).dueMs <= nowMs) void send(ping);
    return pings.map((ping) => stateOf(ping).dueMs).filter((dueMs) => dueMs > nowMs);
  };

  return {
    send,
    resultOf,
    async run(signal) {
      while (!signal.aborted) {
        // The heartbeat logs an outage of the store.
        const dueMs = deps.leads() ? await poll().catch(() => []) : [];
        const waitMs = Math.min(...dueMs) - clock.nowMs();
        // A monitor may allow little delay, so a ping does not wait for the next poll.
        await (waitMs <= heartbeatMs ? clock.sleep(waitMs, signal) : clock.sleep(heartbeatMs, signal, 'poll'));
      }
    },
  };
}
