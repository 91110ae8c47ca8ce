/** The schemas of the types in ports/builds.ts. */
import { z } from 'zod';
import { nodeIdPattern } from '../../base/address.ts';
import type { BuildOrder, BuildRecipe, BuildRequest, LocalBuildRequest } from '../../ports/builds.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { parseReference, referenceForm } from '../image-reference.ts';
import { maxSecrets } from '../secrets/format.ts';
import { count, hash, secretNameSchema, specSchema } from './fields.ts';

export const recipeLimits = { scriptLength: 16 * 1024, timeoutMs: 24 * 3_600_000 } as const;
/** A `BuildOrder` names at most this many hosts. */
export const platformsMax = 32;

/** It names a unit and a directory on the build host. */
export const buildIdSchema = z.string().regex(/^[0-9a-f]{16}$/, '16 lower-case hex digits');

const script = z
  .string()
  .min(1)
  .max(recipeLimits.scriptLength)
  .refine((text) => !text.includes('\0'), 'no NUL character');

/** An unknown setting is refused, because the caller relies on its effect. */
const recipe: z.ZodType<BuildRecipe> = z
  .strictObject({
    image: z
      .string()
      .refine((text) => parseReference(text) !== null, referenceForm)
      .exactOptional(),
    install: z.strictObject({ script, inputs: z.array(z.string().min(1).max(255)).max(64) }).exactOptional(),
    script: script.exactOptional(),
    output: z.string().refine(isDataPath, 'a relative path inside the source').exactOptional(),
    node: z
      .string()
      .regex(/^[ -~]{1,200}$/, 'a version or a range of Node.js')
      .exactOptional(),
    secrets: z.array(secretNameSchema).max(maxSecrets),
    timeoutMs: z.int().min(1).max(recipeLimits.timeoutMs),
    memoryBytes: z.int().positive().exactOptional(),
  })
  .refine(
    (one) => (one.install !== undefined || one.script !== undefined) === (one.image === undefined),
    '`install` or `script`, or else `image`',
  );

const unbuilt = z.object({
  spec: specSchema.refine(
    ({ v, built, dataDirectories }) => v === 2 && built === undefined && dataDirectories === undefined,
    'a manifest of format 2 without `built` and `dataDirectories`',
  ),
  source: hash,
  takeDomain: z.boolean().exactOptional(),
});
export const localBuildRequestSchema: z.ZodType<LocalBuildRequest> = unbuilt;
export const buildRequestSchema: z.ZodType<BuildRequest> = unbuilt.extend({
  recipe,
  rebuild: z.boolean().exactOptional(),
});

const version = z.string().max(100);
const buildTarget = z.object({
  nodeId: z.string().regex(nodeIdPattern),
  arch: version,
  node: version.exactOptional(),
  node26: version.exactOptional(),
  python: version.exactOptional(),
  libc: version.exactOptional(),
});

export const buildOrderSchema: z.ZodType<BuildOrder> = z.object({
  id: buildIdSchema,
  spec: specSchema,
  recipe,
  source: hash,
  rebuild: z.boolean().exactOptional(),
  hosts: z.array(buildTarget).max(platformsMax),
  bytesMax: count,
});
