/** The schema of what a host says about the moments in a repository. */
import { z } from 'zod';
import type { MomentListing, MomentSources } from '../../ports/moments.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { isTime } from '../rounds/format.ts';
import { historiesMax, isMomentSources, spansMax } from '../rounds/sources-format.ts';
import { count, hash, word } from './fields.ts';

const time = z.string().refine(isTime);

const host = { cluster: word, nodeId: z.string().regex(specPatterns.nodeId) };
const snapshot = z.object({ id: hash, at: time, ...host, reason: z.literal('schedule'), version: word, bytes: count });

const history = z.object({
  ...host,
  spans: z.array(z.object({ from: time, to: time })).max(spansMax),
  lastRound: z.object({ id: hash, at: time }),
  moment: z.object({ snapshot, sources: z.custom<MomentSources>(isMomentSources) }).exactOptional(),
  isNamed: z.literal(true).exactOptional(),
});

export const momentListingSchema: z.ZodType<MomentListing> = z.object({
  now: time,
  at: time.nullable(),
  histories: z.array(history).max(historiesMax),
});
