/**
 * What a host has seen around the failure of a release. It draws no conclusion: ../blame/causes.ts does that.
 * Every time is CLOCK_MONOTONIC of that host, in ms. An absent fact was not seen.
 */

import { z } from 'zod';
import { missingPathsMax } from '../../ports/conditions.ts';
import { type CheckSign, obstacleCodes } from '../../ports/services.ts';
import { amount, clipped, count, sentence, whyCode, word } from './fields.ts';

const flag = z.literal(true).exactOptional();
const time = z.number();
const path = clipped(4096);
const databaseKind = z.enum(['postgres', 'redis']);

/** The daemon's checks of one database of the service, from the start of the release on. */
const database = z.object({
  kind: databaseKind,
  /** As in `HostDatabases`. */
  log: sentence.exactOptional(),
  /** The service ran with it before the deployment. */
  wasUsed: z.boolean(),
  /** The release's `ready`. */
  readyMs: amount,
  sinceMs: time,
  /** When it first accepted a connection. */
  upAtMs: time.exactOptional(),
  /** The first problem, and the time of the latest one. A start for this deployment is none. */
  outage: z.object({ problem: sentence, lastAtMs: time }).exactOptional(),
  /** When its connections ran out after the release had started. */
  exhaustedAtMs: time.exactOptional(),
  /** When it lost a process for lack of memory. */
  killedAtMs: time.exactOptional(),
});
export type DatabaseFacts = z.infer<typeof database>;

/** The daemon's samples of the memory while two releases of `web` ran. */
const memory = z.object({
  /** The most that the new and the old process of `web` have used. */
  ownBytes: amount,
  oldBytes: amount,
  /** The service's other processes and its databases, at first and at most. */
  firstRestBytes: amount,
  restBytes: amount,
  leastAvailableBytes: z.number(),
  /** When the kernel first killed a process for memory, anywhere on the host. */
  killedAtMs: time.exactOptional(),
  /** When the old process or one of the rest had shrunk to half after that kill, so it was probably the victim. */
  shrunkAtMs: time.exactOptional(),
  longestGapMs: amount,
  /** A process of the release has `limits.memory`. */
  hasLimit: z.boolean(),
});
export type MemoryFacts = z.infer<typeof memory>;

/** How the daemon has followed a trial. */
const trial = z.object({
  readyMs: amount,
  /** When its latest process started; null if none did in this boot. */
  startedAtMs: time.nullable(),
  /** As in `CheckNote`; null if the daemon has made none. */
  lastCheck: z
    .object({ atMs: time, watchingSinceMs: time, healthy: z.boolean(), turnedUnhealthy: z.boolean() })
    .nullable(),
});
export type TrialFacts = z.infer<typeof trial>;

export const silentPort = z.object({ port: count, others: z.array(count).max(3) });

export const checkSign: z.ZodType<CheckSign> = z.object({
  cause: z
    .union([z.enum(['timeout', 'refused', 'no-program']), count])
    .optional()
    .catch(undefined),
  silentPort: silentPort.optional(),
});

export const overload = z.object({ kind: databaseKind, of: z.enum(['connections', 'memory']) });
export type Overload = z.infer<typeof overload>;

/** A shared trial names at most this many other services. */
export const sharedWithMax = 20;

export const failureFacts = z.object({
  /** When the guard looked at the host. */
  atMs: time.exactOptional(),
  /** How many processes of the release have ended on their own. */
  crashes: count.exactOptional(),
  /** How the last of them has ended. */
  lastExit: whyCode.optional(),
  /** Of the check that `lastCheck` of the failure describes. */
  failedCheck: checkSign.optional(),
  /** The files of the release have changed, and it may have changed them itself. */
  modified: flag,
  /** A `MissingData`. */
  missingData: z
    .object({
      paths: z.array(path).max(missingPathsMax),
      mount: path.exactOptional(),
      cover: path.exactOptional(),
      cause: z.enum(['unmounted', 'blank']).exactOptional(),
    })
    .exactOptional(),
  /** A `VolumeProblem`. */
  volumeProblem: z.object({ seen: sentence, next: sentence, preventsStart: flag, needsDenial: flag }).exactOptional(),
  /** The required variables that the host does not set, or why `envFile` cannot be used. */
  variables: z.object({ missing: z.array(word).max(1000), envFile: sentence, envProblem: sentence }).exactOptional(),
  diskFull: flag,
  /** The disk has refused the request to hash the release. */
  unhashable: flag,
  usesReplacedServer: flag,
  hasLostNetwork: flag,
  /** Another program had the port at a start or a crash, or still has it. */
  takenPort: z.object({ port: count.nullable(), isStillTaken: z.boolean() }).exactOptional(),
  /** The guard has refused to start the process beside. The host may no longer show the reason. */
  refusedStart: z.object({ code: z.enum(obstacleCodes), why: sentence }).exactOptional(),
  rebooted: flag,
  stoppedManually: flag,
  /** Absent for a process beside, and under `watch`. */
  trial: trial.exactOptional(),
  /** Under `watch`: an upload has repaired the release since the crash. */
  wasRepaired: flag,
  /** The daemon adds this to every failure. A daemon of 0.9.0 does not. */
  surroundings: z
    .object({ atMs: time, databases: z.array(database).max(2), memory: memory.exactOptional() })
    .exactOptional(),
  /** The services whose trials have shared the host with this one. The daemon adds it. */
  sharedWith: z.array(word).max(sharedWithMax).exactOptional(),
  /** What a guard or a daemon of 0.9.0 has concluded, instead of the facts behind it. */
  excusedAs: z.object({ cause: word, seen: sentence, next: sentence }).exactOptional(),
  overloadedAs: overload.exactOptional(),
});
export type FailureFacts = z.infer<typeof failureFacts>;
