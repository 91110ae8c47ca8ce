/** The schemas of what a host says about a snapshot and about its local copies, in a task's result or in its facts. */
import { z } from 'zod';
import type { LocalCopyFacts } from '../../ports/local-copies.ts';
import { type SnapshotInfo, snapshotReasons } from '../../ports/snapshots.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { listedCopiesMax } from '../snapshots/local-copies.ts';
import { count, hash, word } from './fields.ts';

export const snapshotInfoSchema: z.ZodType<SnapshotInfo> = z.object({
  id: hash,
  at: z.iso.datetime({ offset: true }).max(40),
  cluster: word,
  nodeId: z.string().regex(specPatterns.nodeId),
  reason: z.enum(snapshotReasons),
  version: word,
  bytes: count,
  final: z.literal(true).exactOptional(),
  local: z.literal(true).exactOptional(),
});

const localCopy = z.object({
  snapshot: snapshotInfoSchema,
  release: hash,
  sqliteFiles: count,
  postgresBytes: count.exactOptional(),
  postgresMajor: count.exactOptional(),
});

export const hostMajors = {
  postgresMajors: z.array(count).max(20).exactOptional(),
  currentMajor: count.exactOptional(),
};

export const localCopyFactsSchema: z.ZodType<LocalCopyFacts> = z.object({
  kept: z.array(localCopy).max(listedCopiesMax),
  spareBytes: count,
  nextBytes: count.exactOptional(),
  ...hostMajors,
});
