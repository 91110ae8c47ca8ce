/** Parses what a build's sandbox says about its result. The script could have written it, so it is cut and cleaned. */

import { z } from 'zod';
import { isBuildHash } from '../../../base/build-hash.ts';
import { errorIn } from '../../../base/process-output.ts';
import { fieldsOf } from '../../../base/strict-fields.ts';
import { ClusterError, type ErrorCode } from '../../../errors.ts';
import type { BuildBasis, BuildResult } from '../../../ports/builds.ts';
import { basisBytesMax } from '../../../services/build-protocol.ts';

const notesMax = 20;
const textLengthMax = 1_000;

/** Other codes would make a client retry, look for another leader, or call for an operator. */
const codes: ErrorCode[] = [
  ...(['release-invalid', 'verify-failed', 'transfer-failed', 'refused', 'not-found'] as const),
  ...(['usage', 'config', 'disk', 'unavailable', 'internal'] as const),
];

/** The texts reach terminals and the audit log. */
const clean = (text: string): string => text.slice(0, textLengthMax).replace(/[^\P{Cc}\n]/gu, ' ');

const resultSchema = z.object({
  release: z.string().refine(isBuildHash),
  notes: z.array(z.string()).transform((notes) => notes.slice(0, notesMax).map(clean)),
  isSpooled: z.boolean().default(false),
});

/** Returns null unless the text is a BuildResult as JSON. */
export const parseBuildResult = (text: string): (BuildResult & { isSpooled: boolean }) | null =>
  resultSchema.safeParse(fieldsOf(text)).data ?? null;

/** The daemon calls `stat` for each. */
const programsMax = 2_000;

const basisSchema = z.object({
  rules: z.object({
    fixed: z.array(z.string()),
    lookedUp: z.array(z.string()),
    shape: z.string(),
    otherBytes: z.number(),
  }),
  programs: z.array(z.string().startsWith('/')).max(programsMax),
  system: z.string(),
  lastsMs: z.number().optional(),
  lines: z.array(z.string().transform(clean)).max(notesMax),
});

/** Returns null unless the bytes are a small BuildBasis as JSON. */
export const parseBuildBasis = (data: Buffer): BuildBasis | null =>
  data.length > basisBytesMax ? null : (basisSchema.safeParse(fieldsOf(data.toString())).data ?? null);

/** Returns null unless the text is an `errorLine`. */
export function parseBuildError(text: string): ClusterError | null {
  const error = errorIn(text.trimEnd().split('\n', 1).join(''));
  if (error === null) return null;
  const { seen, wanted, next, evidence } = error.detail;
  return new ClusterError(codes.includes(error.code) ? error.code : 'release-invalid', clean(error.message), {
    ...(seen && { seen: clean(seen) }),
    ...(wanted && { wanted: clean(wanted) }),
    ...(next && { next: clean(next) }),
    ...(evidence && { evidence: evidence.map(clean) }),
  });
}
