/**
 * Parses what a node says about its services. A worker may be hostile, and the leader copies its words into the store.
 * So every field is validated, texts and lists are cut to a limit, and unknown fields are dropped.
 */
import { z } from 'zod';
import { isBuildHash } from '../base/build-hash.ts';
import {
  type InstanceCommand,
  type InstanceCommands,
  type LogPage,
  maxCompared,
  type ServiceSpec,
} from '../ports/services.ts';
import { invalidSpecField, specBytesMax } from '../release/service-spec.ts';
import { isWrappedKey, maxSecrets } from '../services/secrets/format.ts';
import { parseDocument, progressSchema } from './documents.ts';
import { maxCursorLength, maxLogLines, publicKey, revision, secretName } from './service-requests.ts';

/** A long text is cut instead of refused, so that a talkative application cannot make its node look unreachable. */
const clipped = (length: number): z.ZodType<string> =>
  z.string().transform((text) => (text.length <= length ? text : `${text.slice(0, length - 1)}…`));

const maxTailLines = 50;
const word = clipped(200);
const sentence = clipped(1000);
const tail = z.array(clipped(500)).transform((lines) => lines.slice(-maxTailLines));
const hash = z.string().refine(isBuildHash, '64 lower-case hex digits');
/** A node with damaged files may not know a release. */
const hashOrNone = z.union([hash, z.literal('')]);
const count = z.int().nonnegative();
const amount = z.number().nonnegative();
const port = z.int().min(1).max(65_535).nullable();
const releaseRef = z.object({ buildHash: hashOrNone, version: word, gitCommit: word });

const excuse = z
  .object({
    code: z.enum(['daemon-away', 'leader-away', 'reboot', 'disk-full', 'port-taken', 'missing-variable', 'by-hand']),
    seen: sentence,
    next: sentence,
  })
  .nullable();

const trial = z.object({
  updateId: word,
  release: hashOrNone,
  knownGood: hashOrNone,
  epoch: count,
  switched: z.boolean(),
  bootsUsed: count,
  bootsMax: count,
  healthyInMs: z.number().nullable(),
  commitInMs: z.number(),
  spared: count.exactOptional(),
  replaced: z
    .array(word)
    .transform((all) => all.slice(-100))
    .exactOptional(),
});

const rollback = z.object({
  updateId: word,
  release: hashOrNone,
  knownGood: hashOrNone,
  cause: word,
  why: sentence,
  exitCode: z.int().nullable(),
  signal: word.nullable(),
  logTail: tail,
  at: word,
  excuse,
  starts: count,
  lastCheck: sentence,
  verifying: z.literal(true).exactOptional(),
  damage: sentence.exactOptional(),
});

const rotation = z.object({
  state: z.enum(['in', 'draining', 'out']),
  forMs: amount,
  listens: z.boolean(),
  asked: z.boolean(),
});

const adoption = z.object({
  unit: clipped(256),
  code: sentence,
  user: word,
  asRoot: z.boolean(),
  original: hashOrNone,
  bypassed: sentence.exactOptional(),
});

const spec = z.custom<ServiceSpec>(
  (value) => invalidSpecField(value) === null && JSON.stringify(value).length <= specBytesMax,
  'a valid manifest',
);

const results: { [C in InstanceCommand]: z.ZodType<InstanceCommands[C]['result']> } = {
  report: z.object({
    state: z.enum(['healthy', 'starting', 'unhealthy', 'stopped', 'absent']),
    reason: sentence,
    incarnation: word,
    release: releaseRef,
    installed: hashOrNone,
    healthyForMs: amount,
    port,
    trial: trial.nullable(),
    excuse,
    lastRollback: rollback.nullable(),
    staged: z.array(hash).max(10_000),
    changed: z
      .array(z.object({ release: hash, why: sentence }))
      .transform((all) => all.slice(-20))
      .exactOptional(),
    heldBy: z.object({ service: word, updateId: word }).nullable(),
    rotation: rotation.exactOptional(),
    secrets: z.object({ installed: revision, running: revision, committed: revision }).exactOptional(),
    adopted: adoption.exactOptional(),
    startsAtBoot: z.literal(true).exactOptional(),
    passingSince: z.number().exactOptional(),
    outageIn: word.exactOptional(),
    loopbackOnly: z.literal(true).exactOptional(),
    localRollback: clipped(64).exactOptional(),
    staging: progressSchema.exactOptional(),
    soakLeftMs: amount.exactOptional(),
  }),
  facts: z.object({
    missing: z.array(word).max(1000),
    envFile: sentence,
    envProblem: sentence,
    assignsPorts: z.boolean(),
    diskAvailableBytes: z.number(),
    secrets: z
      .array(z.tuple([secretName, word]))
      .max(maxSecrets)
      .exactOptional(),
    data: z
      .array(sentence)
      .transform((paths) => paths.slice(0, 1000))
      .exactOptional(),
  }),
  inspect: z.object({
    version: releaseRef.extend({
      buildHash: hash,
      builtAt: word,
      protocol: z.object({ min: count, max: count }),
      node: word,
    }),
    spec,
    sizeBytes: count,
    inodes: count,
    changes: z
      .array(z.object({ from: hash, missingBytes: count, addedBytes: count }))
      .max(maxCompared)
      .exactOptional(),
    writableBytes: count.exactOptional(),
  }),
  stage: z.object({ bytesTransferred: count }),
  hold: z.null(),
  lastResort: z.null(),
  startJob: z.null(),
  stopJob: z.null(),
  job: z.object({
    state: z.enum(['none', 'running', 'succeeded', 'failed', 'unknown']),
    why: sentence,
    lines: tail,
    lineCount: count,
  }),
  hostKey: z.object({ publicKey }),
  storeSecrets: z.object({ missing: z.array(secretName).max(maxSecrets) }),
  shareSecrets: z.object({
    keys: z.record(secretName, z.custom<string>(isWrappedKey)).refine((keys) => Object.keys(keys).length <= maxSecrets),
  }),
  activate: z.null(),
  commit: z.null(),
  rollback: z.null(),
  operate: z.null(),
  remove: z.null(),
};

/** Reads the answer of the node at `address`. Throws ClusterError 'internal' with the name of the invalid field. */
export function readInstanceResult<C extends InstanceCommand>(
  command: C,
  json: string,
  address: string,
): InstanceCommands[C]['result'] {
  return parseDocument(results[command], `an answer to \`${command}\``, json, address).checked;
}

const logPage = z.object({
  lines: z.array(z.object({ at: word, release: hashOrNone, version: word, text: clipped(64 * 1024) })).max(maxLogLines),
  cursor: z.string().max(maxCursorLength),
  more: z.boolean(),
  earlier: z.string().max(maxCursorLength).exactOptional(),
});

/** Throws like `readInstanceResult`. */
export function readLogPage(json: string, address: string): LogPage {
  return parseDocument(logPage, "a service's log", json, address).checked;
}
