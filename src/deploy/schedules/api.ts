/** A request to run, pause or resume a schedule. Every client loads this file, so it imports no cron library. */

import { z } from 'zod';
import { partNameSchema, runIdSchema, serviceNameSchema } from '../../services/messages.ts';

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
