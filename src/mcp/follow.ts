/** Following an update for one call: its events as progress, and the picture that they make. */
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { Context } from '../front/context.ts';
import type { Session } from '../front/session.ts';
import { type Followed, followUpdate } from '../front/update-flow.ts';
import { eventText, seeEvent, startView, type View, waitingText } from '../front/view.ts';
import type { Progress } from './progress.ts';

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
  progress.whenQuiet(() => waitingText(view, ctx.clock.nowMs()) || `update ${record.id} is running`);
  const followed = await followUpdate(ctx, session, record.id, after, signal, {
    event: async (event) => {
      view = seeEvent(view, event, ctx.clock.nowMs());
      await progress.send(eventText(event));
    },
    looking: (why) => void progress.send(`looking for the leader: ${why}`),
  });
  return { followed, view };
}
