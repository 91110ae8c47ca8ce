/** Follows the events of an update or a deployment to its end, across leader changes. */

import { longestStallMs } from '../base/stall.ts';
import type { UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Context } from './context.ts';
import type { Session } from './session.ts';

/** How long to poll for the record of a finished update. The leader may be changing or stalled at that moment. */
const recordWaitMs = longestStallMs;

/** Receives the events of an update, and the reason for each reconnect. */
export interface Observer {
  event(event: UpdateEvent): Promise<void>;
  reconnecting(why: string): void;
}

export type Followed =
  | { kind: 'ended'; record: UpdateRecord }
  /** The user stopped watching. */
  | { kind: 'stopped'; lastEvent: number }
  /** No node responded in time. */
  | { kind: 'lost'; lastEvent: number; why: ClusterError };

/** Passes on the events after number `after`. Cluster errors are returned as `lost`, never thrown. */
export async function followUpdate(
  ctx: Pick<Context, 'clock'>,
  session: Session,
  { id: updateId, reboot }: Pick<UpdateRecord, 'id' | 'reboot'>,
  after: number,
  signal: AbortSignal,
  observer: Observer,
): Promise<Followed> {
  let lastEvent = after;
  let id = updateId;
  let ended = false;
  // The host that reboots may be the only one that this client reaches.
  const patienceMs = reboot && reboot.bootTimeoutMs + 60_000;
  try {
    for await (const event of session.watch(updateId, after, signal, (why) => observer.reconnecting(why), patienceMs)) {
      if (signal.aborted) break;
      // A resumed stream may repeat events.
      if (event.number <= lastEvent && event.updateId === id) continue;
      lastEvent = event.number;
      id = event.updateId;
      await observer.event(event);
      if (event.kind === 'ended') ended = true;
      if (signal.aborted) break;
    }
  } catch (thrown) {
    if (!signal.aborted) return { kind: 'lost', lastEvent, why: asClusterError(thrown, 'unavailable') };
  }
  if (!ended) {
    if (signal.aborted) return { kind: 'stopped', lastEvent };
    const why = new ClusterError('unavailable', 'the event stream closed before the update finished');
    return { kind: 'lost', lastEvent, why };
  }
  try {
    return { kind: 'ended', record: await endedRecord(ctx, session, id, signal) };
  } catch (thrown) {
    if (signal.aborted) return { kind: 'stopped', lastEvent };
    return { kind: 'lost', lastEvent, why: asClusterError(thrown, 'unavailable') };
  }
}

/** Polls until the record has an outcome. The 'ended' event may arrive slightly earlier. */
async function endedRecord(
  ctx: Pick<Context, 'clock'>,
  session: Session,
  updateId: string,
  signal: AbortSignal,
): Promise<UpdateRecord> {
  const until = ctx.clock.nowMs() + recordWaitMs;
  for (;;) {
    let failed: unknown = new ClusterError('unavailable', 'the update finished, but its record has no outcome');
    try {
      const record = await session.control.getUpdate(updateId);
      if (record.outcome !== null) return record;
    } catch (thrown) {
      failed = thrown;
    }
    if (signal.aborted || ctx.clock.nowMs() >= until) throw failed;
    await ctx.clock.sleep(250, signal);
  }
}
