/** A query of a service's log on one node, and the page that answers it. */
import { z } from 'zod';
import { partNameRule } from '../../base/service-names.ts';
import { isProcessOrReplica } from '../log-sources.ts';

import { amount, clipped, count, hash, hashOrNone, partNameSchema, serviceNameSchema, word } from './fields.ts';

const maxLogLines = 10_000;
const maxCursorLength = 4096;

const cursor = z.string().max(maxCursorLength);

export const logQuerySchema = z.object({
  service: serviceNameSchema,
  /** Only lines of the release with this buildHash. */
  release: hash.exactOptional(),
  /** Only lines of this process or replica, or of the runs of this schedule. One-off commands count as the job `run`. */
  process: z.string().refine(isProcessOrReplica, partNameRule).exactOptional(),
  job: partNameSchema.exactOptional(),
  /** Selects the proxy's access log instead of the application's output. */
  requests: z.literal(true).exactOptional(),
  /** With `requests`. Without it, no query string leaves the host. */
  queryStrings: z.literal(true).exactOptional(),
  /** Only lines of this age or less, ms. */
  sinceMs: amount.max(Number.MAX_SAFE_INTEGER).exactOptional(),
  /** With a cursor, the next `limit` lines are returned; without one, the last `limit` lines. */
  cursor: cursor.regex(/^\P{Cc}*$/u, 'no control characters').exactOptional(),
  limit: count.max(maxLogLines),
});
export type LogQuery = z.infer<typeof logQuerySchema>;

/** Clients choose the texts. The fields are those of `RequestEntry`. */
const request = z.object({
  client: clipped(200),
  method: clipped(200),
  host: clipped(1024),
  path: clipped(16 * 1024),
  query: clipped(16 * 1024).exactOptional(),
  status: count,
  bytes: count,
  durationMs: amount,
  handledBy: word,
});

export const logLineSchema = z.object({
  /** ISO 8601, by the host's clock. */
  at: word,
  /** The buildHash and the version of the release that wrote it; '' if unknown. */
  release: hashOrNone,
  version: word,
  /** The replica that wrote it, such as worker.2, or the job. Both are absent for `web`. */
  process: word.exactOptional(),
  job: word.exactOptional(),
  text: clipped(64 * 1024),
  /** Every line of the access log has it, and no other line. */
  request: request.exactOptional(),
});
export type LogLine = z.infer<typeof logLineSchema>;

/** Lines of one host, oldest first. A page has at most a megabyte. */
export const logPageSchema = z.object({
  lines: z.array(logLineSchema).max(maxLogLines),
  cursor,
  /** More lines follow the cursor already. */
  more: z.boolean(),
  /** Set if the last `limit` lines did not fit. As a cursor, it returns the last lines before this page. */
  earlier: cursor.exactOptional(),
  /** The access log has dropped this many requests that followed the query's cursor. */
  missed: count.exactOptional(),
  /** The line that has raised `service.write-denied` on this host, whatever the query selects. */
  deniedWrite: logLineSchema.exactOptional(),
});
export type LogPage = z.infer<typeof logPageSchema>;
