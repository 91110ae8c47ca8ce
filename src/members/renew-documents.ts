/** What a node that issues no certificates asks of a voter before its own ends, with that certificate, and what it hears. */
import { z } from 'zod';
import { pem } from './join-documents.ts';

export const renewRequestSchema = z.looseObject({
  ask: z.literal('certify'),
  /** A certificate request for the node's existing key. */
  request: pem,
});
export type RenewRequest = z.infer<typeof renewRequestSchema>;

export const renewAnswerSchema = z.looseObject({ certificate: pem });
export type RenewAnswer = z.infer<typeof renewAnswerSchema>;
