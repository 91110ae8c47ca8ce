/** The history of a host for `top`: as it stores it, and as it reports it to a voter. */

import { z } from 'zod';
import { type Pressure, pressureResources } from '../../ports/conditions.ts';
import type { When } from '../../ports/moments.ts';
import { rowsMax, type TopRequest, topLimits } from '../../ports/top.ts';
import { responseBoundsMs } from '../../ports/traffic.ts';
import { isWhen } from '../rounds/sources-format.ts';
import { clipped, serviceNameSchema } from './fields.ts';
import { minutesKept } from './traffic.ts';

/** Beyond any real host. */
const figure = z
  .number()
  .min(0)
  .max(2 ** 50);
const wallMs = figure;
const name = clipped(80);
const query = clipped(600);

const peak = z.object({ cores: figure, atMs: wallMs });
const use = z.object({ cpuMs: figure, peak, memoryBytes: figure });
export type Use = z.infer<typeof use>;

/** Without `service`, it is claudecluster or another program. */
const processUse = use.extend({ service: serviceNameSchema.exactOptional(), process: name, diskWaitMs: figure });
export type ProcessUse = z.infer<typeof processUse>;

const timed = z.object({
  requests: figure,
  failures: figure,
  responses: z.array(figure).max(responseBoundsMs.length + 1),
  totalMs: figure,
  longestMs: figure,
});
export type Timed = z.infer<typeof timed>;

/** One step of the history, or the sum of several. The host's own `use` is that of all its processes. */
export const hostFiguresSchema = use.extend({
  fromMs: wallMs,
  toMs: wallMs,
  /** Without the time in which the daemon did not run. */
  observedMs: figure.positive(),
  cores: figure.positive(),
  memoryTotalBytes: figure.positive(),
  waitedMs: z.record(z.enum(pressureResources), figure).exactOptional(),
  processes: z.array(processUse).max(5_000),
  services: z.array(use.extend({ service: serviceNameSchema, ...timed.shape })).max(500),
});
export type HostFigures = z.infer<typeof hostFiguresSchema>;

const recordedQueries = z.object({
  fromMs: wallMs,
  /** Also of those that `slowest` leaves out. */
  totalMs: figure,
  /** Of all statements. pg_stat_statements lacks their planning, and those that have failed or timed out. */
  activeMs: figure,
  slowest: z.array(z.object({ query, calls: figure, totalMs: figure })).max(rowsMax.queries),
});
export type RecordedQueries = z.infer<typeof recordedQueries>;

/** The pages and queries of one service. */
export const serviceDetailsSchema = z.object({
  pages: z.array(timed.extend({ page: clipped(200) })).max(rowsMax.pages),
  queries: recordedQueries.exactOptional(),
});
export type ServiceDetails = z.infer<typeof serviceDetailsSchema>;
export type PageUse = ServiceDetails['pages'][number];

const session = z.object({ pid: figure, state: name, forMs: figure, query });
const waiting = z.array(z.object({ query, sessions: figure, longestMs: figure })).max(rowsMax.sessions);

const databaseNow = z.object({
  locks: z.array(z.object({ blocker: session, waiting })).max(rowsMax.sessions),
  running: z.array(session).max(rowsMax.sessions),
  /** Only if they are nearly used up. */
  connections: z.object({ used: figure, max: figure }).exactOptional(),
  /** Why there are no recorded queries. */
  problem: clipped(400).exactOptional(),
});
export type DatabaseNow = z.infer<typeof databaseNow>;

/** `queries` has those that have ended since the previous sample. */
export const querySampleSchema = databaseNow.extend({ queries: recordedQueries.exactOptional() });
export type QuerySample = z.infer<typeof querySampleSchema>;

const when = z.custom<When>(isWhen, 'a moment');
export const topRequestSchema: z.ZodType<TopRequest> = z.object({
  service: serviceNameSchema.exactOptional(),
  since: when.exactOptional(),
  until: when.exactOptional(),
  withHour: z.literal(true).exactOptional(),
});

/** The period is given by ages, so the clocks of the voter and the host may differ. */
export const topQuerySchema = z.object({
  sinceMs: figure.max(topLimits.keptMs),
  untilMs: figure.max(topLimits.keptMs),
  service: serviceNameSchema.exactOptional(),
  /** These two need `service`. */
  withDetails: z.boolean(),
  withHour: z.boolean(),
});
export type TopQuery = z.infer<typeof topQuerySchema>;

export const hostTopSchema = z.object({
  /** null if the host has not observed that period. */
  figures: hostFiguresSchema.nullable(),
  diskPercent: figure.max(100).exactOptional(),
  details: serviceDetailsSchema.exactOptional(),
  database: databaseNow.exactOptional(),
  /** The sessions that wait for a lock now. A service may have several rows. */
  lockWaits: z
    .array(z.object({ service: serviceNameSchema, sessions: figure }))
    .max(5_000)
    .exactOptional(),
  series: z
    .array(z.object({ cores: figure, memoryBytes: figure }).nullable())
    .length(minutesKept)
    .exactOptional(),
});
export type HostTop = z.infer<typeof hostTopSchema>;

export const pressuresSchema: z.ZodType<Pressure[]> = z
  .array(
    z.object({
      resource: z.enum(pressureResources),
      percent: figure.max(100),
      service: serviceNameSchema.exactOptional(),
      process: name,
    }),
  )
  .max(pressureResources.length);
