/** What a voter asks a node about its last hour. Times are ages, so the clocks of the two may differ. */
import { z } from 'zod';
import { isCount } from '../../base/strict-fields.ts';
import { type Counts, responseBoundsMs } from '../../ports/traffic.ts';
import { amount, releaseRef, serviceNameSchema } from './fields.ts';

export const minuteMs = 60_000;
export const minutesKept = 60;
/** A node reports the latest releases of a service. */
export const releasesMax = 10;

/** Beyond any real host, and so small that the sum of all hosts stays exact. */
const isBounded = (value: unknown): value is number => isCount(value) && value <= 1e11;

/** A voter checks 3,000 of these for each host with 50 services. As a zod object, that would take most of its time. */
const counts = z.custom<Counts>((value) => {
  const { requests, failures, responses } = (value ?? {}) as Record<string, unknown>;
  const isHistogram =
    Array.isArray(responses) && responses.length <= responseBoundsMs.length + 1 && responses.every(isBounded);
  return isBounded(requests) && isBounded(failures) && failures <= requests && isHistogram;
}, 'invalid counts');

/** Without `service`, the node reports all services, and leaves the response times out of `minutes`. */
export const trafficQuerySchema = z.object({ service: serviceNameSchema.exactOptional() });
export type TrafficQuery = z.infer<typeof trafficQuerySchema>;

const serviceTraffic = z.object({
  service: serviceNameSchema,
  memoryBytes: amount.max(2 ** 50).nullable(),
  databaseMemoryBytes: amount.max(2 ** 50).exactOptional(),
  redisMemoryBytes: amount.max(2 ** 50).exactOptional(),
  /** As in `MemberStatus`. */
  lag: amount.exactOptional(),
  lastMinute: counts,
  lastHour: counts,
  /** The part of that hour in which the daemon did not count, as during its restart. Not from 0.9.0. */
  uncountedMs: amount.max(minutesKept * minuteMs).exactOptional(),
  /** Oldest first, and the last one ends now. null if the node did not observe it. Empty without a domain. */
  minutes: z.array(counts.nullable()).max(minutesKept),
  /** `idleMs` is the age of a release's last request. */
  releases: z.array(releaseRef.extend({ lastMinute: counts, lastHour: counts, idleMs: amount })).max(releasesMax),
});
export type ServiceTraffic = z.infer<typeof serviceTraffic>;

export const nodeTrafficSchema = z.array(serviceTraffic).max(500);
