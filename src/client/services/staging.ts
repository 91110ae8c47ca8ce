/** Shows how far the hosts are with staging while a client follows a deployment. */
import type { UpdateEvent, UpdateRecord } from '../../cluster/update/record.ts';
import type { Meter, MeteredStep } from '../meter.ts';
import type { Session } from '../session.ts';
import { waitCode } from '../waits.ts';
import { hostsText } from './words.ts';

/** Returns a session whose `watch` shows the staging on `meter` for as long as the events say that it lasts. */
export function withStaging(session: Session, record: UpdateRecord, meter: Meter): Session {
  if (record.deployment === undefined) return session;
  const step: MeteredStep = {
    verb: 'staging',
    afterwards: 'verifying',
    async poll() {
      // The events tell of a lost leader.
      const view = await session.services.staging(record.service).catch(() => null);
      return view && { subject: `(${view.hosts} of ${hostsText(view.hostsTotal)} done)`, progress: view.progress };
    },
  };
  let shown: { end: () => void; ended: Promise<void> } | null = null;
  const show = async (isStaging: boolean): Promise<void> => {
    if (isStaging && shown === null) {
      let end = (): void => undefined;
      const ended = meter.during(step, () => new Promise<void>((resolve) => (end = resolve)));
      shown = { end, ended };
    } else if (!isStaging && shown !== null) {
      shown.end();
      await shown.ended;
      shown = null;
    }
  };
  return {
    ...session,
    async *watch(...args) {
      const phases = record.tasks.map(({ phase }) => phase).filter((phase) => phase !== 'skipped');
      const hasBegun = record.outcome !== null || phases.some((phase) => phase !== 'pending' && phase !== 'staged');
      await show(!hasBegun && phases.includes('pending'));
      try {
        for await (const event of session.watch(...args)) {
          await show(isStagingAfter(event) ?? shown !== null);
          yield event;
        }
      } finally {
        await show(false);
      }
    },
  };
}

/** Returns null if the event does not tell. */
function isStagingAfter({ kind, step, waiting, job }: UpdateEvent): boolean | null {
  if (step !== undefined) return step.kind === 'stage';
  if (waiting !== undefined) return waitCode(waiting) === 'staging' || waitCode(waiting) === 'source';
  return job !== undefined || kind === 'ended' ? false : null;
}
