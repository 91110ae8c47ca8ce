/**
 * Reports the events of an update as MCP progress notifications. Keep-alives prevent client timeouts during long waits.
 */
import type { ServerContext } from '@modelcontextprotocol/server';
import type { Context } from '../client/context.ts';
import { type Followed, followUpdate } from '../client/follow.ts';
import { applyEvent, eventText, startView, type View, waitingText } from '../client/live-view.ts';
import { createMeter, type Meter } from '../client/meter.ts';
import { readingText } from '../client/render/meter.ts';
import { withStaging } from '../client/services/staging.ts';
import type { Session } from '../client/session.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { Clock } from '../ports/clock.ts';
import { nameOf } from './results.ts';

/** By default, clients time out after 60 s without a message. */
const quietMs = 5000;

export interface Progress {
  /** Sends one line if the client requested progress. Never rejects. */
  send(message: string): Promise<void>;
  /** Sets the keep-alive message, which is sent after five seconds without progress. */
  whenQuiet(message: () => string): void;
  /** Sends the figures of a long step every two seconds. It is absent if the client requested no progress. */
  meter?: Meter;
  end(): void;
}

export function createProgress(clock: Clock, request: ServerContext): Progress {
  const token = request.mcpReq._meta?.progressToken;
  const ended = new AbortController();
  let count = 0;
  let quietMessage: (() => string) | null = null;
  let sentMs = clock.nowMs();
  const send = async (message: string): Promise<void> => {
    if (token === undefined || ended.signal.aborted || request.mcpReq.signal.aborted) return;
    sentMs = clock.nowMs();
    // The protocol requires an increasing number. The total is unknown.
    count += 1;
    const params = { progressToken: token, progress: count, message };
    await request.mcpReq.notify({ method: 'notifications/progress', params }).catch(() => undefined);
  };
  const meter = createMeter(clock, { everyMs: 2_000, show: (reading) => send(readingText(reading)) });
  return {
    send,
    ...(token !== undefined && { meter }),
    whenQuiet(message) {
      const isRunning = quietMessage !== null;
      quietMessage = message;
      if (isRunning) return;
      const keepAlive = async (): Promise<void> => {
        while (!ended.signal.aborted && token !== undefined) {
          await clock.sleep(1000, ended.signal);
          if (clock.nowMs() - sentMs >= quietMs) await send((quietMessage ?? message)());
        }
      };
      void keepAlive();
    },
    end: () => ended.abort(),
  };
}

export interface Watched {
  followed: Followed;
  /** The state of the update when watching stopped. */
  view: View;
}

/**
 * Reports the update's events after number `after` as progress, until it ends or `signal` aborts. Cluster errors do not
 * throw.
 */
export async function followWithProgress(
  ctx: Context,
  session: Session,
  record: UpdateRecord,
  after: number,
  signal: AbortSignal,
  progress: Progress,
): Promise<Watched> {
  let view: View = startView(record.id, record, ctx.clock.nowMs());
  progress.whenQuiet(() => waitingText(view, ctx.clock.nowMs()) || `${nameOf(record)} is running`);
  const metered = progress.meter === undefined ? session : withStaging(session, record, progress.meter);
  const followed = await followUpdate(ctx, metered, record, after, signal, {
    event: async (event) => {
      view = applyEvent(view, event, ctx.clock.nowMs());
      await progress.send(eventText(event));
    },
    reconnecting: (why) => void progress.send(`looking for the leader: ${why}`),
  });
  return { followed, view };
}
