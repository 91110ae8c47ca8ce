/** What a node tells the leader about an instance, its host, a release and a job. */

import { z } from 'zod';
import type { TrialView } from '../../ports/agent.ts';
import { type Adoption, excuseCodes, instanceStates } from '../../ports/services.ts';
import { privateKinds, responseEnds, smokeStates } from '../../ports/smoke.ts';
import { isPublicPorts, specPatterns } from '../../release/service-spec.ts';
import { type DataLayout, isDataLayout } from '../data-layout.ts';
import { parseJobDatabase } from '../job-database.ts';
import { maxSecrets } from '../secrets/format.ts';
import { failureFacts, overload, silentPort } from './failure-facts.ts';
import {
  amount,
  clipped,
  count,
  fixedPortsSchema,
  hash,
  hashOrNone,
  oldProcessSchema,
  openPortsSchema,
  packageNames,
  portsSchema,
  progressSchema,
  releaseRef,
  revision,
  secretNameSchema,
  sentence,
  specSchema,
  tail,
  whyCode,
  word,
} from './fields.ts';
import { localCopyFactsSchema } from './snapshot-info.ts';

/** One `inspect` compares a release with at most this many others. */
export const maxCompared = 4;

/** The verdict of a host for 0.9.0: a cause of failure that does not count against a release. */
const externalCause = z.object({
  code: z.enum(excuseCodes),
  /** What the host saw, and what to do about it. */
  seen: sentence,
  next: sentence,
});
export type ExternalCause = z.infer<typeof externalCause>;

export const tally = z.object({
  requests: count,
  failures: count,
  cut: count.exactOptional(),
  clientErrors: count.exactOptional(),
  abandoned: count.exactOptional(),
  unconfirmed: count.exactOptional(),
  waiting: count.exactOptional(),
});
const comparison = z.object({ seen: tally, before: tally });

const trial: z.ZodType<TrialView> = z.object({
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

const outOfMemory = z.union([
  z.object({ cause: z.literal('limit'), limitBytes: count }),
  z.object({ cause: z.enum(['host', 'unknown']) }),
]);

/** A `RollbackView`, with what the host knows about the cause. */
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
  /** Absent from a guard of 0.9.0, unless a newer daemon reports it. Read it through `hostEvidenceOf`. */
  facts: failureFacts.exactOptional(),
  /** For and from 0.9.0. null: nothing on the host explains the failure. */
  excuse: externalCause.nullable(),
  /** How many times the release was started. */
  starts: count,
  /** The last failed health check, or '' if there was none. */
  lastCheck: sentence,
  /** The host has not hashed the release since the rollback, so it must not be blamed yet. */
  verifying: z.literal(true).exactOptional(),
  /** How the host's copy differed. */
  damage: sentence.exactOptional(),
  /** For a process beside: the further ports and the locked files of the one that serves. */
  held: z.object({ ports: z.array(count).max(10), files: z.array(word).max(10) }).exactOptional(),
  /** The trial failed, but `knownGood` is below the floor, or is the empty release after a move. The host stays on `release`. */
  kept: z.literal(true).exactOptional(),
  /** With the cause 'errors': what the guard compared, and the time from the release's first request to its last, ms. */
  requests: comparison.exactOptional(),
  servedMs: amount.exactOptional(),
  /** Why the release crashed last, if it was for memory. */
  outOfMemory: outOfMemory.exactOptional(),
  /** For and from 0.9.0: what a database of the service ran out of while the release ran. */
  overload: overload.exactOptional(),
});
export type ServiceRollback = z.infer<typeof rollback>;

/** What a host answers to load balancers. */
const rotation = z.object({
  state: z.enum(['in', 'draining', 'out']),
  /** How long it has had this state, ms. */
  forMs: amount,
  /** Whether the host has `services.listen`, and whether anything asked about this service in the last minute. */
  listens: z.boolean(),
  asked: z.boolean(),
});
export type Rotation = z.infer<typeof rotation>;

const adoption: z.ZodType<Adoption> = z.object({
  unit: clipped(256),
  code: sentence,
  user: word,
  asRoot: z.boolean(),
  original: hashOrNone,
  bypassed: sentence.exactOptional(),
});

/** The process of `web` beside the one that serves: the new one before the switch, and the old one after it. */
const beside = z.object({
  release: hash,
  secrets: revision,
  /** The deployment that started it, or '' if it has served. */
  updateId: word,
  incarnation: word,
  state: z.enum(instanceStates),
  reason: sentence,
  /** Since it was first asked to start, ms. */
  forMs: amount,
  /** How often it has ended on its own. One that has never served is not started again after `bootsMax`. */
  crashes: count,
  /** `stopBeside` has been called, and it finishes its requests or stops. */
  ending: z.literal(true).exactOptional(),
  /** It no longer waits for requests, and ends without another `stopBeside`. */
  stopping: z.literal(true).exactOptional(),
  /** The percentage of clients that it has now. */
  share: count.max(100).exactOptional(),
});
export type BesideReport = z.infer<typeof beside>;

/** The latest result of a member's `status` command. */
export const memberReport = z.object({
  /** null: it gave no valid answer, or its process does not run. */
  status: z
    .object({
      leader: z.boolean(),
      caughtUp: z.boolean(),
      mayStop: z.boolean().exactOptional(),
      lag: amount.exactOptional(),
    })
    .nullable(),
  /** Why there is no status, or ''. It never quotes the command's output. */
  problem: sentence,
  /** How long this incarnation has said in every answer that it is caught up, ms. */
  caughtUpForMs: amount,
  /** How long it has not said so, ms. 0 while it does. */
  behindForMs: amount,
  /** The daemon knows that this incarnation has never been caught up. */
  neverCaughtUp: z.literal(true).exactOptional(),
  /** With `withOutput`: what the command printed, with secrets masked. */
  output: tail.exactOptional(),
});
export type MemberReport = z.infer<typeof memberReport>;

export const pagePath = z.string().regex(specPatterns.path);
export const pageResult = z.object({ status: z.int().nullable(), end: z.enum(responseEnds) });

/** A `ServedSecret`. */
export const servedSecret = z.object({
  page: clipped(150),
  path: clipped(150),
  kind: z.enum(privateKinds),
  secret: clipped(128).exactOptional(),
});

/** The latest smoke test on a host, also after its end. */
export const smokeReport = z.object({
  updateId: word,
  state: z.enum(smokeStates),
  /** The pages that have passed, with their last response. */
  tested: z
    .array(pageResult.extend({ page: clipped(150) }))
    .max(64)
    .exactOptional(),
  /** A `SmokeFailure`. */
  failure: z
    .object({ page: clipped(150), listed: z.boolean(), attempts: count, got: clipped(50), gotBefore: clipped(50) })
    .exactOptional(),
  /** The process has failed the test, because it serves a private file. */
  served: servedSecret.exactOptional(),
  /** The previous release fails that page too, or will be asked when it runs again. */
  previous: z.enum(['fails', 'awaited']).exactOptional(),
  /** A page that worked before the migration, and whose latest request to the new release failed. */
  lostPage: pagePath.exactOptional(),
});
export type SmokeReport = z.infer<typeof smokeReport>;

/** A node's own, current view of its instance of one service. */
export const report = z.object({
  /** This field, `reason`, `incarnation` and `healthyForMs` cover all processes of the instance. */
  state: z.enum(instanceStates),
  /** The state of `web` alone, 'absent' if this host has none. Absent if the release has `web` and no other process. */
  web: z.enum(instanceStates).exactOptional(),
  /** Why it is not healthy; '' if it is. */
  reason: sentence,
  /** Identifies the latest start. It also changes with every stop, and with every switch to the empty release. */
  incarnation: word,
  /** The release of that incarnation, and the one that `dist` points to. */
  release: releaseRef,
  installed: hashOrNone,
  /** How long this incarnation has passed every health check, from the first to the latest one, ms. */
  healthyForMs: amount,
  port: z.int().min(1).max(65_535).nullable(),
  trial: trial.nullable(),
  /** What the host has seen during the open trial. */
  trialFacts: failureFacts.exactOptional(),
  /** With `watch`: what it saw at a recent crash of the installed release, and of its databases. */
  crashFacts: failureFacts.exactOptional(),
  /** For and from 0.9.0: the verdicts about those two. */
  excuse: externalCause.nullable(),
  crashExcuse: clipped(200).exactOptional(),
  lastRollback: rollback.nullable(),
  /** The releases on its disk. It always includes the empty release. */
  staged: z.array(hash).max(10_000),
  /** The releases that are not in `staged` because their files have changed, with the first of those files. */
  changed: z
    .array(z.object({ release: hash, why: sentence }))
    .transform((all) => all.slice(-20))
    .exactOptional(),
  /**
   * The disruption that holds the host, or null. `service` is 'claudecluster' for the node's own update. If trials share
   * the host, it is the one of this service, or else any of them.
   */
  heldBy: z.object({ service: word, updateId: word }).nullable(),
  /** Those trials may share the host, and a `hold` of this service would join them or get a place in the queue. */
  mayAskForHold: z.literal(true).exactOptional(),
  /** A reboot holds the host, or has been requested. */
  rebooting: z.literal(true).exactOptional(),
  rotation: rotation.exactOptional(),
  /** The revisions of the secrets that the next start gets, that the latest one got, and that a rollback returns to. */
  secrets: z.object({ installed: revision, running: revision, committed: revision }).exactOptional(),
  adopted: adoption.exactOptional(),
  /** Present if it is stopped, but not by claudecluster, so that the next boot would start it. */
  startsAtBoot: z.literal(true).exactOptional(),
  /** Identifies the current series of passed checks. A failed check, a gap and a restart each end a series. */
  passingSince: z.number().exactOptional(),
  /** It still counts as healthy, but its latest check timed out in this way. A commit needs a later passed one. */
  unanswered: clipped(300).exactOptional(),
  /** As in `InstanceSummary`. */
  outageIn: word.exactOptional(),
  /** The release on trial listens only on loopback, and other machines could connect to the one before it. */
  loopbackOnly: z.literal(true).exactOptional(),
  /** As in `InstanceSummary`. */
  localRollback: clipped(64).exactOptional(),
  /** Present while the node fetches a release of the service. */
  staging: progressSchema.exactOptional(),
  /** During a soak: a report after this time can show that it has ended. */
  soakLeftMs: amount.exactOptional(),
  /** The counts of the latest trial or share, also after its end. Absent if that had neither `judge` nor a share. */
  requests: comparison.exactOptional(),
  /** After a failure with the cause 'errors': the requests of the previous release since it has all traffic again. */
  requestsAfter: tally.exactOptional(),
  /** The guard refuses the commit until these requests of the trial are answered or overdue. */
  undecided: count.exactOptional(),
  /** An earlier replica or slot is still stopping. `release` does not show one from a former trial of the same release. */
  hasOldReplica: z.literal(true).exactOptional(),
  member: memberReport.exactOptional(),
  smoke: smokeReport.exactOptional(),
  /** As in `InstanceSummary`. */
  floor: word.exactOptional(),
  sealed: z.object({ move: word, to: word }).exactOptional(),
  /**
   * The visitors' requests that have ended here during the site's hold. The count has missed none since its `series` began.
   * 0.9.0 sends no series, and starts again from zero without a sign.
   */
  heldRequests: z.object({ series: word.exactOptional(), total: count, failed: count }).exactOptional(),
  /** Absent once that process has ended for good. */
  beside: beside.exactOptional(),
  /** The evidence of the latest `stopBeside` with a `cause`. */
  lastBeside: rollback.exactOptional(),
  /** The further ports of the serving process for which the latest one beside has no counterpart. It outlasts that one. */
  /** The codes of `reason` while it is not healthy. 0.9.0 sends none. */
  signs: z.object({ whyCode: whyCode.exactOptional(), silentPort: silentPort.exactOptional() }).exactOptional(),
  lackedPorts: z.object({ release: hash, ports: portsSchema }).exactOptional(),
  /** As in `InstanceSummary`. */
  exposed: z.literal(true).exactOptional(),
  oldProcess: oldProcessSchema.exactOptional(),
  openPorts: openPortsSchema.exactOptional(),
  furtherPorts: portsSchema.exactOptional(),
  /** The lines about start steps that have failed on trial, and not with the committed release. */
  failedSteps: z.object({ evidence: tail }).exactOptional(),
  /** The names from `nameComplaint` for the healthy start of the committed release. They quote its log. */
  survivedSteps: z.object({ evidence: tail }).exactOptional(),
});
export type InstanceReport = z.infer<typeof report>;

export const dataLayout = z.custom<DataLayout>(isDataLayout, 'the data directories of a release');

/** What the committed release has stored, and the next one would not see. */
const leftData = z.object({
  /** The paths of its `data` that have such files. */
  paths: z.array(sentence).max(64),
  /** Its HOME, if that has files. */
  home: sentence.exactOptional(),
  /** The host could not search them, so they may be empty. */
  unchecked: z.literal(true).exactOptional(),
});
export type LeftData = z.infer<typeof leftData>;

/** The result of the data check of a host's overlays. Paths are as in a manifest. */
const overlayFacts = z.object({
  hasData: z.boolean(),
  /** `web` has a pid file, a lock or a socket in its overlay. */
  hasLocks: z.literal(true).exactOptional(),
  /** The host has the next release already, and that one has no overlays. */
  nextHasNone: z.literal(true).exactOptional(),
  /** The paths of a later release's `data` that the next release mounts too, as the spec has them. */
  nextInherits: z.array(sentence).max(200).exactOptional(),
  /** The directories with data that the next release does not list. `data` cannot have one that is not listable. */
  left: z
    .array(
      z.object({ path: sentence, isListable: z.boolean(), count, hasDatabase: z.boolean(), replacesCode: z.boolean() }),
    )
    .max(20),
  /** Those that the host's release has from the `data` of a later one. */
  leftInherited: z.array(sentence).max(200),
});
export type OverlayFacts = z.infer<typeof overlayFacts>;

/** What preflight needs to know about a host. */
export const hostFacts = z.object({
  /** The requested variables that the host does not set, and the file that sets them. */
  missing: z.array(word).max(1000),
  envFile: sentence,
  /** Why that file cannot be used, without its values; '' if it can. */
  envProblem: sentence,
  /** True where each instance gets a port of its own, as in `dev up`. */
  assignsPorts: z.boolean(),
  /** Free space above the disk reserve. */
  diskAvailableBytes: z.number(),
  /** The committed secrets, as pairs of name and digest of the ciphertext. */
  secrets: z
    .array(z.tuple([secretNameSchema, word]))
    .max(maxSecrets)
    .exactOptional(),
  /** For display. */
  stateDirectory: sentence.exactOptional(),
  /** The paths of the service's `data` directories on this host, of any release. */
  data: z
    .array(sentence)
    .transform((paths) => paths.slice(0, 1000))
    .exactOptional(),
  /** The mounts among and below them, which a removal must not empty. */
  dataMounts: z
    .array(sentence)
    .transform((paths) => paths.slice(0, 20))
    .exactOptional(),
  /** The mounts in the data that restores have replaced, which `snapshots discard` must not empty. */
  asideMounts: z
    .array(sentence)
    .transform((paths) => paths.slice(0, 20))
    .exactOptional(),
  /** On request, from 0.10.0 on. */
  localCopies: localCopyFactsSchema.exactOptional(),
  /** With `withProxy`: why the proxy cannot run, such as the program that has port 80, and the remedy. */
  proxyProblem: z.object({ seen: sentence, next: sentence }).exactOptional(),
  /** With `withProxy`: the memory that the host has available, and what `web` uses now. */
  memory: z.object({ availableBytes: amount, webBytes: amount }).exactOptional(),
  /** With `withImage`: why the service cannot enter an image, and the remedy. */
  imageProblem: z.object({ seen: sentence, next: sentence }).exactOptional(),
  /** With `withImage.network`: TCP passes through an old pasta there, which damages some connections. */
  hasOldPasta: z.literal(true).exactOptional(),
  /** With `reach`: why the host cannot connect. */
  unreachable: sentence.exactOptional(),
  /** Those of `envNames` that the environment file or an adopted unit sets too. */
  overridden: z.array(sentence).max(1000).exactOptional(),
  /** Those of the requested Debian packages that the host lacks. */
  missingPackages: packageNames.exactOptional(),
  /** Those of the requested ports on which another program listens. */
  takenPorts: fixedPortsSchema.exactOptional(),
  /** With `withLastingRequests`, if `web` has any. They can hold up its stop for `stopMs`. */
  lastingRequests: z.object({ count, stopMs: count }).exactOptional(),
  /** With `nextData`, from 0.10.0 on. */
  leftData: leftData.exactOptional(),
  /** With `nextKept`, if the service has overlays there. */
  overlays: overlayFacts.exactOptional(),
  /** With `withReachablePorts`, from 0.10.0 on: where other machines reach the service, apart from assigned ports. */
  reachablePorts: z.custom<number[]>(isPublicPorts, 'ports').exactOptional(),
  /** With `replacedBy`: the `writable` of the committed release, unless that is the one named. */
  writable: z
    .object({
      paths: z.array(sentence).max(64),
      workdir: z.string().max(4096).exactOptional(),
      /** A `WrittenFiles`. Absent if all paths are caches, or if the host cannot search them. */
      written: z
        .object({
          files: z.array(sentence).max(1000),
          counts: z.array(z.int().nonnegative()).max(1000).exactOptional(),
          databases: z.array(sentence).max(1000).exactOptional(),
          unsearched: z.array(sentence).max(64),
        })
        .exactOptional(),
    })
    .exactOptional(),
});
export type HostFacts = z.infer<typeof hostFacts>;

/** What a release costs a host that has the release `from`. */
const releaseChange = z.object({
  from: hash,
  /** The contents that it must fetch, before compression. */
  missingBytes: count,
  /** The disk space of the directories, and of the files that it cannot link. */
  addedBytes: count,
});
export type ReleaseChange = z.infer<typeof releaseChange>;

export const imageSummary = z.object({
  arch: word,
  id: z.string().max(140),
  origin: z.object({ ref: z.string().max(600), digest: z.string().max(140) }).exactOptional(),
  user: z.object({
    uid: count,
    gid: count,
    name: z.string().max(512),
    isSubstitute: z.boolean(),
    ignoresChanges: z.literal(true).exactOptional(),
  }),
  workdir: z.string().max(4096),
  exposed: z.array(count),
  startDigest: word.exactOptional(),
});

/** A verified release on a node's disk. */
export const serviceRelease = z.object({
  version: releaseRef.extend({
    buildHash: hash,
    builtAt: word,
    protocol: z.object({ min: count, max: count }),
    node: word,
  }),
  spec: specSchema,
  image: imageSummary.exactOptional(),
  /** Absent for 24, and from a node of 0.9.0. */
  nodeMajor: z.literal(26).exactOptional(),
  /** From 0.10.0 on. */
  dataLayout: dataLayout.exactOptional(),
  sizeBytes: count,
  inodes: count,
  /** For those releases in `compareWith` whose list the node has. */
  changes: z.array(releaseChange).max(maxCompared).exactOptional(),
  /** With `compareWith`: the disk space of a copy of its `writable` directories. */
  writableBytes: count.exactOptional(),
  /** With `withRepair`: the copy was damaged until its last upload. */
  repaired: z.literal(true).exactOptional(),
});
export type ServiceRelease = z.infer<typeof serviceRelease>;

export const jobStatus = z.object({
  /** 'none': it has not started on this host. 'unknown': it started, and ended without a recorded result. */
  state: z.enum(['none', 'running', 'succeeded', 'failed', 'unknown']),
  /** Such as "exit code 1"; '' while it runs and after a success. */
  why: sentence,
  /** With 'failed', except from 0.9.0. */
  whyCode: whyCode.exactOptional(),
  /** The last lines of its output, with secrets masked, and the number of all lines so far. */
  lines: tail,
  lineCount: count,
  /** The last lines that read like errors, however much has followed them. */
  evidence: tail.exactOptional(),
  /** Only with the service's own PostgreSQL. */
  database: z.unknown().transform(parseJobDatabase).optional(),
});
export type JobStatus = z.infer<typeof jobStatus>;

/** A run of a schedule, or a one-off command. Its output is in the log. */
export const runStatus = jobStatus.pick({ state: true, why: true, whyCode: true }).extend({
  durationMs: amount.exactOptional(),
  /** With 'failed': its command never began on this host, and never will. */
  notStarted: z.literal(true).exactOptional(),
  /** Only for a one-off command. */
  outOfMemory: outOfMemory.exactOptional(),
});
export type RunStatus = z.infer<typeof runStatus>;
