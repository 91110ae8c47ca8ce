/** The schemas of a host's answers in ports/snapshots.ts. They repeat what a repository says, so nothing is trusted. */

import { z } from 'zod';
import { pastMovesMax } from '../../ports/moves.ts';
import type { Access, SealedCertificate } from '../../ports/proxy.ts';
import { lossesMax, queryErrorsMax } from '../../ports/rehearsal.ts';
import type { SealedSecret } from '../../ports/services.ts';
import type { TaskResults, TaskStatus } from '../../ports/snapshots.ts';
import { isFloor } from '../../release/floor.ts';
import { domainsMax, isAccess, isDomain, isPublicPorts, isRoutes, specPatterns } from '../../release/service-spec.ts';
import { isSealedSecret, maxSecrets } from '../secrets/format.ts';
import { isSealedCertificate } from '../site.ts';
import { listedSnapshotsMax, sqliteFilesMax } from '../snapshots/format.ts';
import { checkSign } from './failure-facts.ts';
import { amount, clipped, count, hash, partNameSchema, secretNameSchema, sentence, word } from './fields.ts';
import { momentListingSchema } from './moments.ts';
import { serviceRelease } from './reports.ts';
import { hostMajors, snapshotInfoSchema as snapshot } from './snapshot-info.ts';

export const sealedSecretSchema = z.custom<SealedSecret>(isSealedSecret, 'an encrypted value');

const nodeId = z.string().regex(specPatterns.nodeId);
const domains = z.array(z.string().refine(isDomain)).max(2 * domainsMax);
const notes = z.array(sentence).transform((all) => all.slice(0, 20));
const version = word.exactOptional();
const labels = z.record(z.string().regex(specPatterns.labelKey), z.string().regex(specPatterns.labelValue));

const identity = z.object({ id: hash });

const coverage = z.object({ holds: z.array(clipped(1_000)).max(20), warning: clipped(1_000).exactOptional() });

const contents = z.object({
  v: z.literal(1),
  service: word,
  release: serviceRelease
    .pick({ version: true, spec: true })
    .extend({ virtualenv: z.literal(true).exactOptional() })
    .nullable(),
  platform: z.object({ arch: word, node: version, python: version, libc: version }),
  settings: z.object({
    hosts: z.object({
      names: z.array(nodeId).max(2_000),
      roles: z.array(z.enum(['voter', 'worker'])).max(2),
      labels: z.array(labels).max(1_000).exactOptional(),
      byData: z.literal(true).exactOptional(),
    }),
    domains,
    redirects: domains.exactOptional(),
    routes: z.custom<Record<string, string>>(isRoutes, 'routes').exactOptional(),
    access: z.custom<Access>(isAccess, 'rules of access').exactOptional(),
    publicPorts: z.custom<number[]>(isPublicPorts, 'ports').exactOptional(),
    ownCertificates: domains,
    floor: z.string().refine(isFloor).exactOptional(),
    blocked: z.array(hash).max(10_000),
    pausedSchedules: z.array(partNameSchema).max(1_000),
    moves: z
      .array(z.object({ from: nodeId, to: nodeId, at: word }))
      .max(pastMovesMax)
      .exactOptional(),
    receivers: z.object({ webhooks: z.array(word).max(1_000), pings: z.array(word).max(1_000) }).exactOptional(),
    at: word,
    keep: z.object({ daily: count, weekly: count, monthly: count, days: count }),
    rounds: z.object({ everyMs: count, days: count.min(1) }).exactOptional(),
  }),
  secrets: z.array(secretNameSchema).max(maxSecrets),
  variables: z.array(word).max(10_000),
  dumps: z.object({
    sqlite: z.array(clipped(4096)).max(sqliteFilesMax),
    redis: z.object({ bytes: count }).exactOptional(),
    postgres: z.object({ major: count, bytes: count }).exactOptional(),
  }),
});

const rehearsedCheck = z.object({
  release: z.enum(['new', 'running']),
  check: word,
  state: z.enum(['passed', 'failed', 'not-judged']),
  seen: sentence,
  sign: checkSign.exactOptional(),
  status: count.exactOptional(),
});

const rehearsedQueries = z.object({
  total: count,
  unprepared: count,
  failed: count,
  errors: z.array(sentence).max(queryErrorsMax),
  since: z.iso.datetime().max(40),
  periodMs: count,
  warned: count.exactOptional(),
  warnings: z
    .array(z.object({ kind: word, object: word, queries: count }))
    .max(queryErrorsMax)
    .exactOptional(),
  maskedUnprepared: count.exactOptional(),
});

const postgresVersion = z.object({ major: count, extensions: z.array(word).max(2_000) });
const locales = z.array(word).max(2_000).exactOptional();

const survey = z.object({
  directory: sentence,
  bytes: count,
  files: count,
  spareBytes: count,
  partialBytes: count,
  hasVirtualenv: z.literal(true).exactOptional(),
  notes,
  environment: z.object({ file: sentence, digest: word }),
  obstacles: z.array(z.object({ seen: sentence, next: sentence })).max(20),
  data: z.object({ postgres: postgresVersion.exactOptional(), locales, redis: z.literal(true).exactOptional() }),
  installed: z.object({ postgres: z.array(postgresVersion).max(20), locales, redis: version }),
});

const results: { [Does in keyof TaskResults]: z.ZodType<TaskResults[Does]> } = {
  open: z.object({ created: z.boolean() }),
  test: z.object({
    snapshot,
    started: z.boolean(),
    why: sentence,
    coverage: coverage.exactOptional(),
    roundsUntil: word.exactOptional(),
  }),
  save: z.object({ snapshot, notes, repositoryId: hash.exactOptional() }),
  list: z.object({
    snapshots: z.array(snapshot).max(listedSnapshotsMax),
    identity: identity.exactOptional(),
    moments: momentListingSchema.exactOptional(),
  }),
  describe: z.object({
    contents,
    neededBytes: count,
    spareBytes: count,
    ...hostMajors,
  }),
  'compare-secrets': z.object({
    contents,
    secrets: z.array(secretNameSchema).max(2 * maxSecrets),
    variables: z.array(word).max(20_000),
  }),
  'run-at': z.strictObject({}),
  fetch: z.object({
    releaseDamage: sentence.exactOptional(),
    secrets: z.array(sealedSecretSchema).max(maxSecrets),
    certificates: z.array(z.custom<SealedCertificate>(isSealedCertificate)).max(2 * domainsMax),
    notes,
  }),
  swap: z.object({ path: sentence.nullable() }),
  discard: z.strictObject({}),
  'discard-database': z.object({ path: sentence.nullable() }),
  'start-rounds': z.strictObject({}),
  'end-rounds': z.strictObject({}),
  survey,
  send: z.strictObject({}),
  receive: z.object({ copiedBytes: count, totalBytes: count }),
  'set-aside': z.object({ path: sentence.nullable() }),
  rehearse: z.object({
    release: hash,
    from: hash,
    bytes: count,
    migration: z.object({ failure: sentence, durationMs: count, networkError: word.exactOptional() }),
    droppedTables: z.array(word).max(lossesMax),
    droppedColumns: z.array(word).max(lossesMax),
    lostRows: z.array(z.object({ table: word, before: count, after: count })).max(lossesMax),
    checks: z.array(rehearsedCheck).max(100),
    queries: rehearsedQueries.exactOptional(),
    unrecorded: z.array(word).max(10).exactOptional(),
    requiredColumns: z.array(word).max(lossesMax).exactOptional(),
    output: z.array(clipped(500)).max(120),
  }),
  // The first schema that fits drops the other fields, so those that ask least come last.
  'save-local': z.object({ snapshot: snapshot.nullable(), notes }),
  'fetch-local': z.object({ notes }),
};

const invalidResult = {
  state: 'failed',
  why: 'the host returned an invalid result',
  next: 'the snapshot may be damaged, or from a newer claudecluster: update the cluster, or choose another snapshot',
} as const;

/** An invalid result is a failure, because the host would repeat it forever. */
export const taskStatusSchema: z.ZodType<TaskStatus> = z.union([
  z.object({ state: z.literal('none') }),
  z.object({
    state: z.literal('running'),
    progress: z
      .object({ step: word, bytes: amount.exactOptional(), totalBytes: amount.exactOptional() })
      .exactOptional(),
  }),
  z.object({
    state: z.enum(['failed', 'unknown']),
    why: sentence,
    next: sentence,
    hasLostPeer: z.boolean().exactOptional(),
  }),
  z.object({ state: z.literal('succeeded'), result: z.union(Object.values(results)) }),
  z.object({ state: z.literal('succeeded') }).transform(() => invalidResult),
]);

/** Narrows the answer to `snapshotTask`. The result of another kind of task becomes a failure. */
export function statusOfTask<Does extends keyof TaskResults>(does: Does, status: TaskStatus): TaskStatus<Does> {
  if (status.state !== 'succeeded') return status;
  const parsed = results[does].safeParse(status.result);
  return parsed.success ? { state: 'succeeded', result: parsed.data } : invalidResult;
}
