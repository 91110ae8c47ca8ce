/** The fields that the messages about services share. */
import { z } from 'zod';
import { isBuildHash } from '../../base/build-hash.ts';
import { isPartName, isServiceName, partNameRule, serviceNameRule } from '../../base/service-names.ts';
import { openPortCauses, openPortsMax } from '../../ports/conditions.ts';
import { type ServiceSpec, whyCodes } from '../../ports/services.ts';
import {
  invalidSpecField,
  packagesMax,
  publicPortsMax,
  specBytesMax,
  specPatterns,
  specRanges,
} from '../../release/service-spec.ts';
import { isRunId } from '../job.ts';
import { isRevision, isSecretName } from '../secrets/format.ts';

const maxTailLines = 50;

/** A long text is cut instead of refused, so that a talkative application cannot make its node look unreachable. */
export const clipped = (length: number): z.ZodType<string> =>
  z.string().transform((text) => (text.length <= length ? text : `${text.slice(0, length - 1)}…`));

export const word = clipped(200);
export const sentence = clipped(1000);
export const tail = z.array(clipped(500)).transform((lines) => lines.slice(-maxTailLines));
export const hash = z.string().refine(isBuildHash, '64 lower-case hex digits');
/** A node with damaged files may not know a release. */
export const hashOrNone = z.union([hash, z.literal('')]);
export const releaseRef = z.object({ buildHash: hashOrNone, version: word, gitCommit: word });
export const count = z.int().nonnegative();
export const amount = z.number().nonnegative();
/** A timer with a longer delay would fire at once. */
export const durationMs = amount.max(2 ** 31 - 1);
export const revision = z.custom<string>(isRevision, 'a revision of secrets');

export const whyCode = z.enum(whyCodes).catch('other');

export const serviceNameSchema = z.string().refine(isServiceName, serviceNameRule);
export const partNameSchema = z.string().refine(isPartName, partNameRule);
export const runIdSchema = z.string().refine(isRunId, '16 lower-case hex digits');
export const secretNameSchema = z.string().refine(isSecretName, 'the name of a variable');
export const progressSchema = z.object({ files: count, filesTotal: count, bytes: count, bytesTotal: count });

export const packageNames = z.array(z.string().regex(specPatterns.debianPackage)).max(packagesMax);
export const specSchema = z.custom<ServiceSpec>(
  (value) => invalidSpecField(value) === null && JSON.stringify(value).length <= specBytesMax,
  'a valid manifest',
);

const ports = z.array(z.int().min(1).max(65_535));
export const portsSchema = ports.max(openPortsMax);
/** Those of `port` and `publicPorts`. */
export const fixedPortsSchema = ports.max(1 + publicPortsMax);

export const openPortsSchema = z.object({
  ports: portsSchema,
  cause: z.enum(openPortCauses).catch('own'),
});

export const oldProcessSchema = z.object({
  state: z.enum(['stopping', 'killed', 'stuck']).catch('stuck'),
  stopMs: z.number().min(0).max(specRanges.stopMs[1]),
});
