/** A request to begin or end the maintenance of a service, and its result. Every client loads this file. */
import { z } from 'zod';
import { serviceNameSchema } from '../../services/messages.ts';
import { isMaintenanceMessage, maintenanceMessageMax } from '../../services/site.ts';

export const maintenanceMessageRule = `plain text of at most ${maintenanceMessageMax} characters, without control characters`;
export const maintenanceMessageSchema = z.string().refine(isMaintenanceMessage, maintenanceMessageRule);

export const maintenanceRequestSchema = z
  .object({
    service: serviceNameSchema,
    on: z.boolean(),
    /** Default: the message stays as it is, and at first the page has only its own text. */
    message: maintenanceMessageSchema.exactOptional(),
    /** The caller, for the record. */
    by: z.string(),
  })
  .refine(({ on, message }) => on || message === undefined, { path: ['message'], message: 'allowed only with `on`' });
export type MaintenanceRequest = z.infer<typeof maintenanceRequestSchema>;

export const maintenanceResultSchema = z.object({
  service: z.string(),
  maintenance: z.object({ message: z.string(), by: z.string(), since: z.string() }).nullable(),
  /** The hosts whose proxy has the change, and those that get it when they respond again. */
  applied: z.array(z.string()),
  pending: z.array(z.string()),
});
export type MaintenanceResult = z.infer<typeof maintenanceResultSchema>;
