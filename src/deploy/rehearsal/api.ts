/** What clients ask the leader about a rehearsal, and what a plan says about it. */
import { z } from 'zod';
import { nodeIdPattern } from '../../base/address.ts';
import type { Findings } from '../../ports/rehearsal.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import { runIdSchema, serviceNameSchema } from '../../services/messages.ts';

/** The plan names the host. The client chooses the id, so it can repeat a request, also with another leader. */
export const rehearsalTicketSchema = z.object({ id: runIdSchema, nodeId: z.string().regex(nodeIdPattern) });
export const rehearsalRefSchema = rehearsalTicketSchema.extend({ service: serviceNameSchema });
export type RehearsalRef = z.infer<typeof rehearsalRefSchema>;

/** `step` is null once it has ended. `output` may quote rows. */
export const rehearsalProgressSchema = z.object({ step: z.string().nullable(), output: z.array(z.string()) });
export type RehearsalProgress = z.infer<typeof rehearsalProgressSchema>;

export interface Rehearsed extends Findings {
  state: 'passed' | 'failed';
  nodeId: string;
  from: ReleaseRef;
  bytes: number;
  /** Why the failed checks of the running release do not count. */
  acceptedBy?: 'oneWay' | 'acceptBreaking';
}

/** 'due' and 'impossible' come with a refusal, and 'skipped' with a note. */
export type PlannedRehearsal =
  Rehearsed | { state: 'due'; nodeId: string } | { state: 'skipped' | 'impossible'; why: string };
