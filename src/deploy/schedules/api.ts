/** The cluster's API for schedules. Every client loads this file, so it imports no cron library. */

import { z } from 'zod';
import { partNameSchema, runIdSchema, serviceNameSchema } from '../../services/messages.ts';
import type { ScheduleView } from '../service-api.ts';

export const scheduleRequestSchema = z
  .object({
    service: serviceNameSchema,
    schedule: partNameSchema,
    /** 'rewind' resumes from the present, also if a wrong clock has used up later due times. */
    action: z.enum(['run', 'pause', 'resume', 'rewind']),
    /** For 'run': the id of the new run. The client chooses it, so a repeated request starts nothing. */
    id: runIdSchema.exactOptional(),
    /** The caller, for the history. */
    by: z.string(),
  })
  .refine(({ action, id }) => (action === 'run') === (id !== undefined), {
    path: ['id'],
    message: "required for the action 'run', and not allowed for others",
  });
export type ScheduleRequest = z.infer<typeof scheduleRequestSchema>;

export interface ScheduleControl {
  /** Returns the schedules of the committed release, with their history. Throws 'not-found'. */
  schedules(name: string): Promise<ScheduleView[]>;
  /** Only the leader serves it. Throws 'not-found', or 'refused' if a run cannot start now. */
  changeSchedule(request: ScheduleRequest): Promise<ScheduleView>;
}
