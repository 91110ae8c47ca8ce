/**
 * Whose signatures a cluster believes: a document with keys and how many of them must sign. A next version counts when it is
 * signed by enough keys of the one before and by enough of its own, so that a node goes from the one that it holds to the
 * newest without asking anybody. The ideas are TUF's, the machinery is not.
 */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import { publicKey, type Signed, signedSchema, signersOf } from './envelope.ts';

/** Valid key names. They are also used as file names. */
export const keyName = /^[a-z0-9][a-z0-9.-]{0,39}$/;

const distinct = (values: string[]): boolean => new Set(values).size === values.length;

const keysSchema = z
  .object({
    type: z.literal('keys'),
    /** Increases by one with each change of the key set. */
    version: z.int().min(1),
    /** The number of keys that must sign a release or the next version. */
    threshold: z.int().min(1),
    keys: z
      .array(z.object({ name: z.string().regex(keyName), key: publicKey }))
      .min(1)
      .max(50),
    /** Releases that must not run, regardless of their signatures. */
    revoked: z.array(z.string().regex(/^[0-9a-f]{64}$/)),
  })
  .refine(
    ({ keys }) => distinct(keys.map(({ key }) => key)) && distinct(keys.map(({ name }) => name)),
    'duplicate key or key name',
  )
  .refine(({ keys, threshold }) => threshold <= keys.length, 'the threshold exceeds the number of keys');
export type Keys = z.infer<typeof keysSchema>;

/** Versions of the key set, oldest first, as stored in keys.json and in a signed release. */
export const chainSchema = z.array(signedSchema).max(1_000);

const refused = (message: string, seen: string, wanted: string): ClusterError =>
  new ClusterError('refused', message, {
    seen,
    wanted,
    next: 'use the unmodified keys.json that the last `claudecluster keys …` command wrote',
  });

/** The text to sign. Throws ClusterError 'usage' for an invalid key set. */
export function keysText(keys: Keys): string {
  const parsed = keysSchema.safeParse(keys);
  if (parsed.success) return JSON.stringify(parsed.data);
  throw new ClusterError('usage', `invalid key set: ${parsed.error.issues[0]?.message}`);
}

/** Throws ClusterError 'refused' if the text is truncated or not a key set. */
export function readKeys({ text }: Signed): Keys {
  const parsed = parseAs(text, keysSchema);
  if ('value' in parsed) return parsed.value;
  throw refused('the key set is truncated or damaged', parsed.problem, 'a key set created by `claudecluster keys`');
}

/** Throws ClusterError 'refused' if the signatures do not reach the threshold of `by`. */
function needEnough(signed: Signed, by: Keys, whose: string): void {
  const { good } = signersOf(signed, by.keys);
  if (good.length >= by.threshold) return;
  const { version } = readKeys(signed);
  throw refused(
    `version ${version} of the key set is signed by too few of ${whose}`,
    `${good.length}${good.length === 0 ? '' : ` (${good.join(', ')})`}`,
    `${by.threshold} of ${by.keys.map(({ name }) => name).join(', ')}`,
  );
}

/**
 * Validates the first key set, which an operator installs. Throws ClusterError 'refused' unless its own keys signed it.
 */
export function firstKeys(signed: Signed): Keys {
  const keys = readKeys(signed);
  needEnough(signed, keys, 'its own keys');
  return keys;
}

/** Validates the direct successor of `held`. Throws ClusterError 'refused'. */
export function nextKeys(held: Keys, signed: Signed): Keys {
  const keys = readKeys(signed);
  if (keys.version !== held.version + 1) {
    throw refused(
      'this key set is not the next version of the trusted one',
      `version ${keys.version}`,
      `version ${held.version + 1}`,
    );
  }
  needEnough(signed, held, 'the previous keys');
  needEnough(signed, keys, 'its own keys');
  return keys;
}

/**
 * Follows a chain from `held` to its newest version, skipping older ones. Throws ClusterError 'refused' at the first
 * version that is not a valid successor.
 */
export function followKeys(held: Signed, chain: Signed[]): Signed {
  let newest = held;
  for (const next of chain) {
    if (readKeys(next).version <= readKeys(newest).version) continue;
    nextKeys(readKeys(newest), next);
    newest = next;
  }
  return newest;
}
