/**
 * The messages about a service on one node: the leader's commands with their results, and queries of the log. Each has
 * one schema, and its type is inferred from it. Guards and root's programs import only the types.
 * This file has the commands, and exports the rest from messages/: reports.ts, builds.ts, logs.ts and their fields.ts.
 *
 * Unknown fields are dropped, so that a newer node may add some. A worker may be hostile, and the leader copies its
 * words into the store, so every field of a result is validated, and texts and lists are cut to a limit.
 */

import { z } from 'zod';
import { addressPattern, nodeIdPattern } from '../base/address.ts';
import type { PeerCertificate, Site } from '../ports/proxy.ts';
import type { MemberAddress } from '../ports/quorum.ts';
import { jobKinds, passwordHolders, type SealedSecrets } from '../ports/services.ts';
import { smokeScopes } from '../ports/smoke.ts';
import type { SnapshotTask } from '../ports/snapshots.ts';
import { isFloor } from '../release/floor.ts';
import {
  dataPathsMax,
  domainsMax,
  isDataPath,
  isDomain,
  smokePagesMax,
  specPatterns,
} from '../release/service-spec.ts';
import { isMemberList } from './assignment.ts';
import { buildIdSchema, buildOrderSchema } from './messages/builds.ts';
import {
  clipped,
  count,
  durationMs,
  fixedPortsSchema,
  hash,
  hashOrNone,
  packageNames,
  partNameSchema,
  revision,
  runIdSchema,
  secretNameSchema,
} from './messages/fields.ts';
import {
  dataLayout,
  hostFacts,
  jobStatus,
  maxCompared,
  memberReport,
  pagePath,
  pageResult,
  report,
  runStatus,
  serviceRelease,
  tally,
} from './messages/reports.ts';
import { sealedSecretSchema, taskStatusSchema } from './messages/snapshots.ts';
import type { HostTop, TopQuery } from './messages/top.ts';
import type { ServiceTraffic, TrafficQuery } from './messages/traffic.ts';
import { isPublicKey, isSealedSecrets, isWrappedKey, maxSecrets } from './secrets/format.ts';
import { isHost, isPeerCertificate, isSite } from './site.ts';
import { isSnapshotTask } from './snapshots/format.ts';

export { buildIdSchema, buildOrderSchema, buildRequestSchema, localBuildRequestSchema } from './messages/builds.ts';
export { partNameSchema, progressSchema, runIdSchema, secretNameSchema, serviceNameSchema } from './messages/fields.ts';
export { type LogLine, type LogPage, type LogQuery, logPageSchema, logQuerySchema } from './messages/logs.ts';
export {
  type BesideReport,
  type ExternalCause,
  type HostFacts,
  type InstanceReport,
  type JobStatus,
  type LeftData,
  type MemberReport,
  maxCompared,
  type OverlayFacts,
  type ReleaseChange,
  type Rotation,
  type RunStatus,
  type ServiceRelease,
  type ServiceRollback,
} from './messages/reports.ts';

const noArguments: z.ZodType<object> = z.object({});
const kind = z.enum(jobKinds);
const dataPaths = z.array(z.string().refine(isDataPath)).max(dataPathsMax);
export const sitePathsMax = 1_000;
/** Of files, from the top of a static site. */
export const sitePaths = z.array(z.string().max(4_096)).max(sitePathsMax);
/** The process that the command starts is not healthy until it has passed this smoke test. */
const smoke = z.enum(smokeScopes).exactOptional();
/** Nor is it healthy if it serves a private file of its release. A node of 0.9.0 ignores this. */
const checkPrivate = z.literal(true).exactOptional();
/** The listed pages and `/`. */
const pagesMax = smokePagesMax + 1;
/** With `smoke`: the pages that worked before the migration. They are tested whatever the old process answers now. */
const worked = z
  .array(pageResult.extend({ page: pagePath }))
  .max(pagesMax)
  .exactOptional();
const publicKey = z.custom<string>(isPublicKey, "a host's public key");
const sealed = z.custom<SealedSecrets>(isSealedSecrets, 'encrypted secrets');

/** Names the deployment and the leadership that a command belongs to, so that a node can refuse a former leader. */
const fenced = z.object({ updateId: z.string().max(100), epoch: count });
export type Fenced = z.infer<typeof fenced>;

export interface CommandRow {
  request: z.ZodType<object>;
  result: z.ZodType;
  /** The default. The long ones include hashing a release, and `stage` adds the timeout of its transfer. */
  timeoutMs: number;
  /** The audit log omits it. */
  readOnly?: true;
}

/** The leader's commands for one service on one node. Repeating a command has no further effect. */
export const instanceCommands = {
  /** A node that has never seen the service reports it as absent. */
  report: { request: noArguments, result: report, timeoutMs: 10_000, readOnly: true },
  /** The requests of a release on this host in the last `forMs`, in its last minute, and in the rest of the hour. */
  requests: {
    request: z.object({
      release: hash,
      forMs: durationMs,
      /** The leader watches the release with these limits and this baseline, so the host confirms hanging requests. */
      watch: z.object({ percent: z.number(), factor: z.number(), before: tally }).exactOptional(),
    }),
    result: z.object({ seen: tally, lastMinute: tally, before: tally }),
    timeoutMs: 10_000,
    readOnly: true,
  },
  /**
   * Requests pages from the process that serves, once for each `id`. Repeat it until `done`. Only a `patient` page gets
   * the attempts of a smoke test. `results` is empty if the service is stopped, or may not speak HTTP.
   */
  pages: {
    request: z.object({
      id: z.string().max(200),
      pages: z.array(z.object({ page: pagePath, patient: z.boolean() })).max(pagesMax),
      /** `PageChecks.calls`. */
      calls: z.array(pagePath).max(pagesMax).exactOptional(),
      withinMs: durationMs,
    }),
    result: z.object({
      release: hashOrNone,
      results: z.array(pageResult).max(pagesMax),
      redirected: pagePath.exactOptional(),
      done: z.boolean(),
    }),
    timeoutMs: 10_000,
    readOnly: true,
  },
  /** `data` may start a root program, so it can be left out. Default: it is included. */
  facts: {
    request: z.object({
      requires: z.array(z.string().regex(specPatterns.variable)),
      /** The names under `env` in the next release. A node of 0.9.0 ignores them. */
      envNames: z.array(z.string().regex(specPatterns.variable)).exactOptional(),
      withData: z.boolean().exactOptional(),
      withProxy: z.boolean().exactOptional(),
      withReachablePorts: z.boolean().exactOptional(),
      /** A node of 0.9.0 ignores it. */
      withLastingRequests: z.boolean().exactOptional(),
      /** The host may repeat the answer of a probe that has failed within this time. */
      withImage: z
        .object({ retryAfterMs: z.number().min(0), network: z.literal(true).exactOptional() })
        .exactOptional(),
      packages: packageNames.exactOptional(),
      /** The ports on which `web` is to listen. */
      ports: fixedPortsSchema.exactOptional(),
      /** The release that the host is to run next. */
      replacedBy: hash.exactOptional(),
      /** Asks for the local copies, and with 'measure' also for the size of the next one. A node of 0.9.0 ignores it. */
      localCopies: z.enum(['list', 'measure']).exactOptional(),
      /** Where that release expects its files. A node of 0.9.0 ignores it. */
      nextData: dataLayout.exactOptional(),
      /** The `data` and `writable` of the next release, for the data check of overlays. A node of 0.9.0 has none. */
      nextKept: z
        .object({ paths: z.array(z.string().max(200)).max(200), workdir: z.string().max(4096).exactOptional() })
        .exactOptional(),
      /** The proxy of another node, to which the host tries to connect. */
      reach: z.object({ host: z.string().refine(isHost), port: z.int().min(1).max(65_535) }).exactOptional(),
    }),
    result: hostFacts,
    timeoutMs: 30_000,
    readOnly: true,
  },
  /** Describes a release, and compares it with its list. Throws 'not-found' or 'verify-failed'. */
  inspect: {
    request: z.object({
      release: hash,
      compareWith: z.array(hash).max(maxCompared).exactOptional(),
      /** Hashes the copy. */
      rehash: z.literal(true).exactOptional(),
      /** Asks for `repaired`. The node reports each repair once. */
      withRepair: z.literal(true).exactOptional(),
    }),
    result: serviceRelease,
    timeoutMs: 120_000,
    readOnly: true,
  },
  /**
   * Fetches a release, or verifies the copy on disk and repairs it. `builtAt` is from the stamp of a new upload: the
   * copy is then hashed, and one with another stamp takes over the source's file times. With `asUpload`, the copy
   * waits for its deployment like a pushed release.
   */
  stage: {
    request: z.object({
      release: hash,
      from: z.object({ nodeId: z.string().regex(nodeIdPattern), address: z.string().max(300).regex(addressPattern) }),
      timeoutMs: durationMs,
      builtAt: z.string().max(40).exactOptional(),
      asUpload: z.literal(true).exactOptional(),
    }),
    result: z.object({ bytesTransferred: count }),
    timeoutMs: 120_000,
  },
  /**
   * Takes or releases the host hold. It throws 'unavailable' while another disruption has it. An unused hold expires.
   * A used one lasts until the trial, rollback or restart has ended.
   * With `drainMs` the instance leaves the rotation, and an unused hold lasts that much longer. With `sharesHost`, the
   * side-by-side trial that follows may run together with others that have it.
   */
  hold: {
    request: fenced.extend({
      held: z.boolean(),
      drainMs: durationMs.exactOptional(),
      sharesHost: z.literal(true).exactOptional(),
    }),
    result: z.null(),
    timeoutMs: 10_000,
  },
  /**
   * Runs the `status` command of a service with `quorum`; the run begins after the request. `release` is a staged one,
   * whose commands apply while the running release has no `quorum`. A command that fails gives a report without a status.
   */
  member: {
    request: z.object({ release: hash.exactOptional(), withOutput: z.literal(true).exactOptional() }),
    result: memberReport,
    timeoutMs: 25_000,
    readOnly: true,
  },
  /**
   * Runs the `stepDown` command, unless `status` says that this member does not lead. It needs no host hold. `to` is
   * another member of the host's assignment. `problem` is '' or why the command failed. `release` is as in `member`.
   */
  stepDown: {
    request: fenced.extend({ to: z.string().regex(nodeIdPattern), release: hash.exactOptional() }),
    result: z.object({ problem: clipped(300) }),
    timeoutMs: 60_000,
  },
  /** Keeps the instance in rotation whatever its health, or ends that. */
  lastResort: { request: z.object({ epoch: count, on: z.boolean() }), result: z.null(), timeoutMs: 10_000 },
  /** Starts a job with a staged release and stored secrets, at most once for each `updateId` and kind. */
  startJob: {
    request: fenced.extend({ kind, release: hash, secrets: revision }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /** Ends a running job. One that has not started never will. */
  stopJob: { request: fenced.extend({ kind }), result: z.null(), timeoutMs: 120_000 },
  job: {
    request: z.object({ updateId: fenced.shape.updateId, kind }),
    result: jobStatus,
    timeoutMs: 30_000,
    readOnly: true,
  },
  /** Creates the host's key pair if it is missing. */
  hostKey: { request: noArguments, result: z.object({ publicKey }), timeoutMs: 30_000, readOnly: true },
  /** Stores a revision without using it. It is stored only if the host has a key for every secret. */
  storeSecrets: {
    request: z.object({ epoch: count, sealed }),
    result: z.object({ missing: z.array(secretNameSchema).max(maxSecrets) }),
    timeoutMs: 30_000,
  },
  /** Returns, by name, the keys that this host has for these secrets, encrypted for another host. */
  shareSecrets: {
    request: z.object({ epoch: count, sealed, publicKey }),
    result: z.object({
      keys: z
        .record(secretNameSchema, z.custom<string>(isWrappedKey))
        .refine((keys) => Object.keys(keys).length <= maxSecrets),
    }),
    timeoutMs: 30_000,
  },
  /**
   * Stores the site, and makes the proxy serve it. It needs no host hold. `missing` has the domains whose key the host
   * cannot decrypt; they keep their previous certificate. `peerKey` is the public key of the host's proxy, as PEM.
   */
  site: {
    request: z.object({ epoch: count, site: z.custom<Site>(isSite, 'a site') }),
    result: z.object({
      missing: z.array(z.string().refine(isDomain)).max(2 * domainsMax),
      peerKey: clipped(1000),
      /** Why the host cannot enforce the site's `access`, and so serves nothing. */
      closed: clipped(500).exactOptional(),
    }),
    timeoutMs: 60_000,
  },
  /** Returns, by the id of each certificate that this host has, its key encrypted for another host. */
  shareCertificates: {
    request: z.object({ epoch: count, publicKey }),
    result: z.object({
      keys: z.record(hash, z.custom<string>(isWrappedKey)).refine((keys) => Object.keys(keys).length <= 2 * domainsMax),
    }),
    timeoutMs: 30_000,
  },
  peerCertificate: {
    request: z.object({ epoch: count, peer: z.custom<PeerCertificate>(isPeerCertificate, 'a certificate') }),
    result: z.null(),
    timeoutMs: 60_000,
  },
  /**
   * Starts `web` of a staged release beside the process that serves, and gives it no request. It needs no host hold,
   * begins no trial and has no deadline. A process that is beside already stays if it has this release and these
   * secrets, has not failed, and `fresh` is not set; otherwise it is replaced. `secrets` defaults to the committed ones.
   */
  startBeside: {
    request: fenced.extend({
      release: hash,
      bootsMax: z.int().min(1).max(100),
      secrets: revision.exactOptional(),
      fresh: z.boolean().exactOptional(),
      smoke,
      worked,
      checkPrivate,
    }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /**
   * Lets the process beside finish its requests, for at most `stop` from the first call, and stops it. A call waits only
   * briefly, so repeat it until the report has no `beside`. It does nothing during a trial, which needs that process.
   * With `cause`, the host records why the process failed. Between deployments, `updateId` names the last one.
   */
  stopBeside: {
    request: fenced.extend({ cause: z.enum(['boots', 'healthy-deadline', 'errors']).exactOptional() }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /**
   * Sends this percentage of the clients to the process beside, until the switch or `stopBeside`; 0 ends that. It needs
   * no host hold and begins no trial. It throws 'refused' unless this incarnation is healthy. If the process fails, the
   * host takes the share away, stops the process and reports `lastBeside`. `judge` is as in `activate`.
   */
  share: {
    request: fenced.extend({
      incarnation: z.string().max(200),
      percent: z.int().min(0).max(99),
      judge: z.literal(true).exactOptional(),
      usual: tally.exactOptional(),
    }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /**
   * Puts a release on trial, and starts a stopped service. Throws 'unavailable' without the host hold.
   * `secrets` is a stored revision, by default the committed one. Another revision alone also begins a trial.
   * With `beside`, the traffic moves to the process of that incarnation. It throws 'refused' unless that one is healthy.
   */
  activate: {
    request: fenced.extend({
      release: hash,
      trialMs: durationMs,
      healthTimeoutMs: durationMs,
      bootsMax: z.int().min(1).max(100),
      secrets: revision.exactOptional(),
      beside: z.string().max(200).exactOptional(),
      smoke,
      worked,
      checkPrivate,
      /** As in `hold`. Without it, the trial begins only on a host that has no other holder. */
      sharesHost: z.literal(true).exactOptional(),
      /** The release starts without the data of the earlier overlays. */
      leavesOverlays: z.literal(true).exactOptional(),
      /** Failed requests may fail the trial, by the limits of the release. */
      judge: z.literal(true).exactOptional(),
      /** The last hour that they are compared with. Default: that of the release that serves on this host. */
      usual: tally.exactOptional(),
    }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /** Throws 'refused' unless this incarnation has been healthy, and a member also caught up, for the release's `soak`. */
  commit: { request: fenced.extend({ incarnation: z.string().max(200) }), result: z.null(), timeoutMs: 120_000 },
  rollback: { request: fenced, result: z.null(), timeoutMs: 120_000 },
  /** The host forgets the data that it misses, so the start that follows creates it empty. */
  acceptEmptyData: { request: fenced, result: z.null(), timeoutMs: 120_000 },
  /** Runs once for each `updateId`. Throws 'unavailable' without the host hold. `beside` is as in `activate`. */
  operate: {
    request: fenced.extend({
      action: z.enum(['restart', 'stop', 'start']),
      process: partNameSchema.exactOptional(),
      beside: z.string().max(200).exactOptional(),
    }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /**
   * Stores the assignment unless the host has a newer one, and starts and stops processes to match the stored one. It
   * needs no host hold and waits for no stop. `held` has the singletons that the host may run, or that have not ended
   * yet. One that is missing there has ended, and only a newer assignment starts it again.
   */
  assign: {
    request: z.object({
      epoch: count,
      sequence: count,
      node: z.object({
        nodeId: z.string().regex(nodeIdPattern),
        role: z.enum(['voter', 'worker']),
        labels: z.record(z.string().regex(specPatterns.labelKey), z.string().regex(specPatterns.labelValue)),
      }),
      singletons: z.array(partNameSchema).max(100),
      members: z.custom<MemberAddress[]>(isMemberList, 'members and their addresses').exactOptional(),
      onlyWeb: z.literal(true).exactOptional(),
    }),
    result: z.object({ assigned: z.tuple([count, count]), held: z.array(partNameSchema).max(100) }),
    timeoutMs: 120_000,
  },
  /**
   * Starts the command of a schedule in the committed release, at most once for each `id`, and ends it after
   * `timeoutMs`. It needs no host hold, and runs beside other runs and jobs.
   */
  startRun: {
    request: z.object({ epoch: count, id: runIdSchema, schedule: partNameSchema, timeoutMs: durationMs }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /** Ends a run. One that has not started never will. */
  stopRun: { request: z.object({ epoch: count, id: runIdSchema }), result: z.null(), timeoutMs: 120_000 },
  /** Starts no program of root while the run lasts, so the leader may ask often. */
  run: { request: z.object({ id: runIdSchema }), result: runStatus, timeoutMs: 30_000, readOnly: true },
  /**
   * Starts a task at most once for each `id`, also for a service that the host has never seen. It needs no host hold.
   * A 'swap' fails unless the service is stopped, and throws 'unavailable' while one of its processes has not ended.
   */
  startSnapshotTask: {
    request: z.object({ epoch: count, id: runIdSchema, task: z.custom<SnapshotTask>(isSnapshotTask, 'a task') }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /** Starts root's queue and these sandboxes for a deployment that has begun. They end when idle. */
  wake: {
    request: z.object({ receivers: count, senders: count }),
    result: z.null(),
    timeoutMs: 3_000,
    readOnly: true,
  },
  /** Identifies the files of a release below these paths. `missing` has the paths without any. */
  digestPaths: {
    request: z.object({ release: hash, paths: dataPaths }),
    result: z.object({ digest: hash, missing: dataPaths }),
    timeoutMs: 30_000,
    readOnly: true,
  },
  /** From protocol 9 on: returns those of the paths that a release serves with `static`. */
  publishedFiles: {
    request: z.object({ release: hash, paths: sitePaths }),
    result: sitePaths,
    timeoutMs: 10_000,
    readOnly: true,
  },
  /** Tells a task to end. One that has not started never will. */
  stopSnapshotTask: { request: z.object({ epoch: count, id: runIdSchema }), result: z.null(), timeoutMs: 120_000 },
  /** Starts no program of root while the task lasts. `statusOfTask` narrows the result. */
  snapshotTask: { request: z.object({ id: runIdSchema }), result: taskStatusSchema, timeoutMs: 30_000, readOnly: true },
  /** Returns the data key of a repository's keys, encrypted for another host. Throws 'refused' if this host has none. */
  shareSnapshotKeys: {
    request: z.object({ epoch: count, keys: sealedSecretSchema, publicKey }),
    result: z.object({ key: z.custom<string>(isWrappedKey) }),
    timeoutMs: 30_000,
  },
  /**
   * Lets one client run this build on the host. `secrets` is a stored revision, or '' if the recipe lists no secret.
   * It needs no host hold.
   */
  prepareBuild: {
    request: z.object({ epoch: count, order: buildOrderSchema, secrets: revision }),
    result: z.null(),
    timeoutMs: 30_000,
  },
  /** Names the release that a build has imported. Throws 'not-found' for a build that is unknown or has not succeeded. */
  buildResult: {
    request: z.object({ id: buildIdSchema }),
    result: z.object({ release: hash, notes: z.array(z.string()).exactOptional() }),
    timeoutMs: 30_000,
    readOnly: true,
  },
  /**
   * From its return on, the host starts no release below this version, also after a reboot. A lower floor than the
   * host's changes nothing. It needs no host hold and no release, and stops no process.
   */
  floor: {
    request: z.object({ epoch: count, below: z.string().refine(isFloor) }),
    result: z.null(),
    timeoutMs: 30_000,
  },
  /**
   * From its return on, the host starts nothing of the stopped service, also after a reboot, and only
   * its databases may still run. Throws 'refused' unless it is stopped, and 'unavailable' while a process has not ended.
   */
  seal: {
    request: z.object({ epoch: count, move: runIdSchema, to: z.string().regex(nodeIdPattern) }),
    result: z.null(),
    timeoutMs: 120_000,
  },
  /** Removes the seal of this move, if the host has it. That move never seals the host again. It starts nothing. */
  unseal: { request: z.object({ epoch: count, move: runIdSchema }), result: z.null(), timeoutMs: 120_000 },
  /** See deploy/passwords/api.ts. From protocol 9 on. Each repetition of 'add' creates further passwords. */
  passwords: {
    request: z.object({ epoch: count, step: z.enum(['add', 'withdraw']) }),
    result: z.object({ holders: z.array(z.enum(passwordHolders)).max(passwordHolders.length).nullable() }),
    timeoutMs: 120_000,
  },
  /** Deletes the releases, secrets and `data` directories of an absent instance. Its other files stay. */
  remove: {
    request: z.object({ epoch: count, keepData: z.boolean().exactOptional() }),
    result: z.null(),
    timeoutMs: 120_000,
  },
} satisfies Record<string, CommandRow>;

export type InstanceCommand = keyof typeof instanceCommands;

export type InstanceCommands = {
  [C in InstanceCommand]: {
    request: z.infer<(typeof instanceCommands)[C]['request']>;
    result: z.infer<(typeof instanceCommands)[C]['result']>;
  };
};

/** The commands that need the host's private key, as the daemon passes them on after it has checked the epoch. */
export type SecretCommands = {
  [C in 'hostKey' | 'storeSecrets' | 'shareSecrets' | 'shareSnapshotKeys']: Admitted<C>;
};
/** The same for the commands that change the proxy. */
export type SiteCommands = { [C in 'site' | 'shareCertificates' | 'peerCertificate']: Admitted<C> };

interface Admitted<C extends InstanceCommand> {
  request: Omit<InstanceCommands[C]['request'], 'epoch'>;
  result: InstanceCommands[C]['result'];
}

/** The services of one node. Throws ClusterError, with 'unavailable' if the node does not respond. */
export interface ServiceAgent {
  call<C extends InstanceCommand>(
    service: string,
    command: C,
    request: InstanceCommands[C]['request'],
    limits?: { timeoutMs: number; signal?: AbortSignal },
  ): Promise<InstanceCommands[C]['result']>;
  /** Any voter may ask. Default: the node has no figures. */
  traffic?(query: TrafficQuery, limits?: { timeoutMs: number }): Promise<ServiceTraffic[]>;
  /** Likewise. */
  top?(query: TopQuery, limits?: { timeoutMs: number }): Promise<HostTop>;
}

export type ServiceAgents = (node: { nodeId: string; address: string }) => ServiceAgent;
