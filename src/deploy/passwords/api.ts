/** A request to replace the passwords of a service's databases, and its result. Every client loads this file. */
import { z } from 'zod';
import { serviceNameSchema } from '../../services/messages.ts';

export const passwordRequestSchema = z.object({
  service: serviceNameSchema,
  /** 'add' creates new passwords beside the old ones. 'withdraw' ends the old ones, unless a program still has them. */
  step: z.enum(['add', 'withdraw']),
  /** The caller, for the record. */
  by: z.string(),
});
export type PasswordRequest = z.infer<typeof passwordRequestSchema>;

export const passwordStateSchema = z.object({
  nodeId: z.string(),
  /** The kinds of programs that still have the old passwords, or null if the databases refuse those. */
  holders: z.array(z.string()).nullable(),
});
export type PasswordState = z.infer<typeof passwordStateSchema>;
