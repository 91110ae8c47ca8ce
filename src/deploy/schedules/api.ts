/** A request to run, stop, pause or resume a schedule. Every client loads this file, so it imports no cron library. */

import { z } from 'zod';
import { ClusterError } from '../../errors.ts';
import { partNameSchema, runIdSchema, serviceNameSchema } from '../../services/messages.ts';

export const scheduleRequestSchema = z
  .object({
    service: serviceNameSchema,
    schedule: partNameSchema,
    /** 'rewind' resumes from the present, also if a wrong clock has used up later due times. */
    action: z.enum(['run', 'stop', 'pause', 'resume', 'rewind']),
    /** The run to start or to stop. The client chooses it, so a repeated request affects no other run. */
    id: runIdSchema.exactOptional(),
    /** The caller, for the history. */
    by: z.string(),
  })
  .refine(({ action, id }) => (action === 'run' || action === 'stop') === (id !== undefined), {
    path: ['id'],
    message: "required for the actions 'run' and 'stop', and not allowed for others",
  });
export type ScheduleRequest = z.infer<typeof scheduleRequestSchema>;

/** Returns the requested schedule among those of its service. Throws ClusterError 'not-found'. */
export function findSchedule<T extends { name: string }>(
  schedules: T[],
  { service, schedule }: Pick<ScheduleRequest, 'service' | 'schedule'>,
): T {
  const found = schedules.find(({ name }) => name === schedule);
  if (found !== undefined) return found;
  throw new ClusterError('not-found', `${service} has no schedule ${schedule}`, {
    ...(schedules.length > 0 && { wanted: schedules.map(({ name }) => name).join(', ') }),
    next: `\`claudecluster jobs ${service}\` lists the schedules of the committed release`,
  });
}
