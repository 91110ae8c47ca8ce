/**
 * The file that `nodes retire` leaves on a host. It outlives the node, so that `setup` neither promotes the host nor lets
 * it join again.
 */
import { z } from 'zod';

export const retirementFile = '/etc/claudecluster/retirement.json';

export const retirementSchema = z.object({
  clusterId: z.string(),
  /** The node that takes its place. */
  to: z.string(),
  /** It had a vote when its retirement began. */
  wasVoter: z.boolean(),
  /** Until this time, ISO 8601, a DNS record that led to the host may be in a cache. Absent if no TTL is known. */
  cachedUntil: z.iso.datetime().optional(),
});
export type RetirementMark = z.infer<typeof retirementSchema>;
