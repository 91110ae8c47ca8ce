/** A cluster for unit tests of deployments: a store in memory, a stepped clock, and hosts that follow a script. */

import { createHash, randomBytes } from 'node:crypto';
import { keys } from '../../src/base/store-keys.ts';
import type { Control } from '../../src/cluster/control/control-api.ts';
import { memoryStore } from '../../src/cluster/testing/memory-store.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { FinishedBuild } from '../../src/deploy/builds/api.ts';
import { createDeployments } from '../../src/deploy/deployments.ts';
import type { DeployPlan, DeployRequest } from '../../src/deploy/service-api.ts';
import { ClusterError } from '../../src/errors.ts';
import type { TrialView } from '../../src/ports/agent.ts';
import type { BuildOrder, BuildTicket } from '../../src/ports/builds.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { OldProcess } from '../../src/ports/conditions.ts';
import type { Logger } from '../../src/ports/logger.ts';
import type { NodeInfo } from '../../src/ports/membership.ts';
import type { RoundsState } from '../../src/ports/rounds.ts';
import type {
  Adoption,
  Assignment,
  InstanceState,
  JobKind,
  ProcessSpec,
  ProcessSummary,
  ServiceSpec,
} from '../../src/ports/services.ts';
import type { RoundsPlan, SnapshotTask, TaskStatus } from '../../src/ports/snapshots.ts';
import type { Comparison } from '../../src/ports/traffic.ts';
import { higherFloor, isBelow } from '../../src/release/floor.ts';
import { isEnded } from '../../src/rollout/record.ts';
import { emptyRelease, emptyReleaseRef } from '../../src/services/base-directory.ts';
import type {
  BesideReport,
  ExternalCause,
  HostFacts,
  InstanceCommand,
  InstanceCommands,
  InstanceReport,
  JobStatus,
  Rotation,
  RunStatus,
  ServiceAgent,
  ServiceRelease,
  ServiceRollback,
} from '../../src/services/messages.ts';
import { secretDigest } from '../../src/services/secrets/revisions.ts';
import { hasProcesses, selectProcesses } from '../../src/services/spec.ts';
import { fakeCertificatePorts } from './fake-certificates.ts';
import { steppedClock } from './stepped-clock.ts';

/** The process of `web` that gets no request. */
interface Beside {
  release: string;
  secrets: string;
  updateId: string;
  incarnation: string;
  startedMs: number;
  endsMs?: number;
  share?: number;
}

interface Instance {
  beside?: Beside | undefined;
  lastBeside?: ServiceRollback;
  furtherPorts?: number[] | undefined;
  /** The release whose requests it counts, from its trial or its share on. */
  counted?: string | undefined;
  site?: { digest: string } | undefined;
  installed: string;
  staged: Set<string>;
  starts: number;
  startedMs: number;
  stopped: boolean;
  /** It was stopped before its trial, so a rollback stops it again. */
  wasStopped?: boolean;
  trial: TrialView | null;
  lastRollback: ServiceRollback | null;
  secrets: { installed: string; committed: string; stored: Set<string> };
  drainsSinceMs: number | null;
  lastResort: boolean;
  floor?: string;
  sealed?: { move: string; to: string } | undefined;
  plan?: RoundsPlan | undefined;
  /** What it reports while it has a plan. Default: a restorable moment that is always new. */
  rounds?: Omit<RoundsState, 'revision'> | undefined;
  localRollback?: { id: string; release: string };
  assignment?: Assignment;
  /** When each singleton that was told to stop has ended. */
  endsMs: Map<string, number>;
}

type Commands = { [C in InstanceCommand]: (request: InstanceCommands[C]['request']) => unknown };

const startMs = 200;
const crashLoopMs = 600;
const noJob: JobStatus = { state: 'none', why: '', lines: [], lineCount: 0 };

class FakeHost {
  online = true;
  /** The versions, the revisions of secrets, and the processes of a version ("2 worker") that crash on this host. */
  broken = new Set<string>();
  singletonStopMs = 0;
  /** The versions that never become healthy beside `web`, and how long that process takes to finish its requests. */
  hangs = new Set<string>();
  besideStopMs = 0;
  /** The further ports that each version lacks when it starts beside `web`. */
  readonly lacks = new Map<string, number[]>();
  /** That time is the process's own shutdown, so it ends without another command. */
  isBesideDrained = false;
  /** What the host reports during that shutdown. Default: nothing. */
  oldProcessState: OldProcess['state'] | undefined;
  /** The latest `operate`. */
  operation: InstanceCommands['operate']['request'] | undefined;
  requests = (_: InstanceCommands['requests']['request']): InstanceCommands['requests']['result'] => ({
    seen: { requests: 0, failures: 0 },
    lastMinute: { requests: 0, failures: 0 },
    before: { requests: 0, failures: 0 },
  });
  /** What the proxy counts for each version. It fails nothing until a test calls `failRequests`. */
  readonly counts = new Map<string, Comparison>();
  /** What the serving process answers to every page, and whether those requests have ended. */
  pageStatus = 200;
  hasPages = true;
  excuse: ExternalCause | null = null;
  heldBy: InstanceReport['heldBy'] = null;
  info: Partial<NodeInfo> = {};
  facts: HostFacts = {
    missing: [],
    envFile: 'shop.env',
    envProblem: '',
    assignsPorts: false,
    diskAvailableBytes: 1e9,
    writable: { paths: [] },
  };
  /** Variables that are missing only if they are required. */
  unset = new Set<string>();
  /** The Debian packages that it lacks. */
  uninstalled = new Set<string>();
  /** Other programs listen on them. */
  takenPorts = new Set<number>();
  runsImages = true;
  readiness = { listens: false, asked: false };
  adopted: Adoption | undefined;
  findings: Pick<
    InstanceReport,
    'passingSince' | 'outageIn' | 'loopbackOnly' | 'exposed' | 'openPorts' | 'requestsAfter' | 'smoke'
  > = {};
  /** What the host adds to a rollback, such as the result of the hash. */
  verdict: Pick<ServiceRollback, 'verifying' | 'damage' | 'facts'> = {};
  /** The rotation just before each stop, and when that was. */
  readonly stops: (Rotation & { atMs: number })[] = [];
  /** Each move of the traffic. */
  readonly switches: { version: string | undefined; atMs: number }[] = [];
  /** By deployment and kind. A job runs until the test ends it. */
  readonly jobs = new Map<string, JobStatus & { kind: JobKind; secrets?: string }>();
  /** By id. A run lasts until the test ends it. */
  readonly runs = new Map<string, RunStatus>();
  /** By id. A build has a release once the test has run it. */
  readonly builds = new Map<string, { order: BuildOrder; secrets: string; release?: string; notes?: string[] }>();
  /** The tasks of snapshots, by id. `answer` gives a new one its status. */
  readonly tasks = new Map<string, { task: SnapshotTask; status: TaskStatus }>();
  answer = (_task: SnapshotTask, _id: string): TaskStatus => ({ state: 'running' });
  /** The ids of the tasks that have given or taken a plan of rounds. They are not in `tasks`. */
  readonly planTasks = new Set<string>();
  readonly instances = new Map<string, Instance>();
  /** The digests of each stored revision. */
  private readonly digests = new Map<string, [string, string][]>();
  private readonly publicKey = randomBytes(32).toString('base64url');
  private readonly clock: Clock;
  private readonly releases: Map<string, ServiceRelease>;

  constructor(clock: Clock, releases: Map<string, ServiceRelease>) {
    this.clock = clock;
    this.releases = releases;
  }

  instance(service: string): Instance {
    const instance = this.instances.get(service) ?? {
      installed: emptyRelease,
      staged: new Set([emptyRelease]),
      starts: 0,
      startedMs: 0,
      stopped: false,
      trial: null,
      lastRollback: null,
      secrets: { installed: '', committed: '', stored: new Set(['']) },
      drainsSinceMs: null,
      lastResort: false,
      endsMs: new Map(),
    };
    this.instances.set(service, instance);
    return instance;
  }

  report(service: string): InstanceReport {
    const one = this.instance(service);
    if (this.stateOf(one) === 'unhealthy' && this.clock.nowMs() - one.startedMs >= crashLoopMs)
      this.rollBack(one, 'boots');
    const state = this.stateOf(one);
    const { installed, trial, lastRollback } = one;
    const { installed: running, committed } = one.secrets;
    return {
      state,
      ...(this.processesOf(one) && { web: this.webOf(one) }),
      installed,
      trial,
      lastRollback: lastRollback && { ...lastRollback, ...this.verdict },
      ...(one.beside && { beside: this.besideOf(one.beside) }),
      ...(one.beside?.endsMs !== undefined &&
        this.oldProcessState && { oldProcess: { state: this.oldProcessState, stopMs: 30_000 } }),
      ...(one.lastBeside && { lastBeside: { ...one.lastBeside, ...this.verdict } }),
      ...this.lackedPortsOf(one),
      ...(one.furtherPorts && { furtherPorts: one.furtherPorts }),
      ...(trial !== null && state === 'healthy' && this.soakLeftOf(one)),
      ...this.countsOf(one),
      ...this.findings,
      ...(one.floor && { floor: one.floor }),
      ...(one.sealed && { sealed: one.sealed }),
      reason: state === 'healthy' ? '' : state,
      incarnation: `#${one.starts}`,
      release: this.releases.get(installed)?.version ?? emptyReleaseRef,
      healthyForMs: state === 'healthy' ? this.clock.nowMs() - one.startedMs - startMs : 0,
      port: null,
      excuse: null,
      staged: [...one.staged],
      heldBy: this.heldBy,
      rotation: this.rotationOf(one),
      ...(running + committed === '' ? {} : { secrets: { installed: running, running, committed } }),
      ...(this.adopted === undefined ? {} : { adopted: this.adopted }),
      ...(one.localRollback?.release === installed && { localRollback: one.localRollback.id }),
    };
  }

  commands(service: string): Commands {
    const one = this.instance(service);
    const checkHold = (updateId: string): void => {
      if (this.heldBy?.updateId !== updateId) throw new ClusterError('unavailable', 'the host is busy');
    };
    return {
      site: ({ site }) => {
        one.site = site.domains.length === 0 ? undefined : { digest: site.digest };
        return { missing: [], peerKey: '' };
      },
      shareCertificates: () => ({ keys: {} }),
      peerCertificate: () => null,
      startBeside: ({ updateId, release, secrets = one.secrets.committed, fresh }) => {
        if (one.trial !== null) throw new ClusterError('refused', 'it is on trial');
        const spec = this.releases.get(release)?.spec;
        if (spec === undefined || !selectProcesses(spec, one.assignment ?? null).web) return;
        const { beside } = one;
        const stays =
          !fresh && beside?.release === release && beside.secrets === secrets && this.besideOf(beside).crashes === 0;
        const startedMs = this.clock.nowMs();
        one.beside = stays
          ? { ...beside, updateId }
          : { release, secrets, updateId, incarnation: `@${startedMs}`, startedMs };
      },
      stopBeside: ({ updateId, cause }) => {
        if (one.beside === undefined || one.trial !== null) return;
        const { release } = one.beside;
        if (cause) one.lastBeside = this.evidenceOf({ updateId, release, knownGood: one.installed }, cause);
        one.beside.endsMs ??= this.clock.nowMs() + this.besideStopMs;
        if (this.clock.nowMs() >= one.beside.endsMs) one.beside = undefined;
      },
      share: ({ incarnation, percent }) => {
        this.requireHealthy(one, incarnation);
        if (one.beside) one.beside.share = percent;
        one.counted = one.beside?.release;
      },
      report: () => {
        this.finishExit(one);
        return this.report(service);
      },
      requests: (asked) => this.requests(asked),
      pages: ({ pages }) => ({
        release: one.installed,
        results: pages.map(() => ({ status: this.pageStatus, end: 'whole' })),
        done: this.hasPages,
      }),
      facts: ({ requires, packages = [], ports = [], withImage, nextData }) => ({
        ...(nextData && { leftData: { paths: [] } }),
        ...this.facts,
        ...(withImage && !this.runsImages && { imageProblem: { seen: 'no namespaces', next: 'allow them' } }),
        missingPackages: packages.filter((name) => this.uninstalled.has(name)),
        takenPorts: ports.filter((port) => this.takenPorts.has(port)),
        secrets: this.digests.get(one.secrets.committed) ?? [],
        missing: [...this.facts.missing, ...requires.filter((name) => this.unset.has(name))],
      }),
      inspect: ({ release }) => {
        if (!one.staged.has(release) && this.releases.get(release)?.spec.built)
          throw new ClusterError('not-found', `${service} has no such release`);
        return this.releases.get(release);
      },
      stage: ({ release }) => ({ bytesTransferred: one.staged.add(release).size }),
      hold: ({ updateId, held, drainMs }) => {
        if (held) this.heldBy ??= { service, updateId };
        checkHold(updateId);
        if (drainMs !== undefined) one.drainsSinceMs ??= this.clock.nowMs();
        if (!held) one.drainsSinceMs = null;
        if (!held && one.trial === null) this.heldBy = null;
      },
      member: () => ({ status: null, problem: 'it has no status command', caughtUpForMs: 0, behindForMs: 0 }),
      stepDown: () => ({ problem: 'it has no stepDown command' }),
      floor: ({ below }) => Object.assign(one, { floor: higherFloor(one.floor, below) }),
      seal: ({ move, to }) => Object.assign(one, { sealed: { move, to } }),
      unseal: ({ move }) => one.sealed?.move === move && Object.assign(one, { sealed: undefined }),
      passwords: () => ({ holders: null }),
      lastResort: ({ on }) => Object.assign(one, { lastResort: on }),
      acceptEmptyData: () => {},
      startJob: ({ updateId, kind, secrets }) =>
        this.jobs.has(updateId + kind) || this.jobs.set(updateId + kind, { ...noJob, state: 'running', kind, secrets }),
      stopJob: ({ updateId, kind }) =>
        this.jobs.set(updateId + kind, { ...noJob, state: 'failed', why: 'stopped', kind }),
      job: ({ updateId, kind }) => ({ ...(this.jobs.get(updateId + kind) ?? noJob) }),
      startRun: ({ id }) => this.runs.has(id) || this.runs.set(id, { state: 'running', why: '' }),
      stopRun: ({ id }) => {
        if (!this.runs.has(id)) this.runs.set(id, { state: 'failed', why: 'not started: stopped', notStarted: true });
        if (this.runs.get(id)?.state === 'running') this.runs.set(id, { state: 'failed', why: 'stopped' });
      },
      run: ({ id }) => this.runs.get(id) ?? { state: 'none', why: '' },
      startSnapshotTask: ({ id, task }) => {
        if ('keys' in task && !task.keys.keys[this.publicKey]) throw new ClusterError('refused', 'it has no key');
        if (task.does === 'start-rounds' || task.does === 'end-rounds') {
          one.plan = task.does === 'start-rounds' ? task.plan : undefined;
          if (one.plan && !one.plan.keys.keys[this.publicKey]) throw new ClusterError('refused', 'it has no key');
          this.planTasks.add(id);
        } else if (!this.tasks.has(id)) this.tasks.set(id, { task, status: this.answer(task, id) });
      },
      stopSnapshotTask: ({ id }) => {
        const found = this.tasks.get(id);
        if (found?.status.state === 'running') found.status = { state: 'failed', why: 'stopped', next: '' };
      },
      snapshotTask: ({ id }) =>
        this.planTasks.has(id) ? { state: 'succeeded', result: {} } : (this.tasks.get(id)?.status ?? { state: 'none' }),
      wake: () => null,
      publishedFiles: () => [],
      digestPaths: ({ release, paths }) => {
        const { FILES: digest } = this.releases.get(release)?.spec.env ?? {};
        return { digest, missing: digest === undefined ? paths : [] };
      },
      shareSnapshotKeys: ({ keys }) => ({ key: keys.keys[this.publicKey] }),
      prepareBuild: ({ order, secrets }) => this.builds.set(order.id, { order, secrets }),
      buildResult: ({ id }) => {
        const { release, notes } = this.builds.get(id) ?? {};
        if (release === undefined) throw new ClusterError('not-found', `there is no finished build ${id}`);
        return { release, ...(notes && { notes }) };
      },
      hostKey: () => ({ publicKey: this.publicKey }),
      storeSecrets: ({ sealed }) => {
        const missing = sealed.secrets.filter((secret) => !(this.publicKey in secret.keys)).map(({ name }) => name);
        if (missing.length === 0) one.secrets.stored.add(sealed.revision);
        this.digests.set(
          sealed.revision,
          sealed.secrets.map((secret) => [secret.name, secretDigest(secret)]),
        );
        return { missing };
      },
      shareSecrets: ({ sealed }) => ({
        keys: Object.fromEntries(sealed.secrets.map((secret) => [secret.name, secret.keys[this.publicKey]])),
      }),
      activate: ({ updateId, epoch, release, secrets = one.secrets.committed, beside, judge }) => {
        checkHold(updateId);
        one.counted = judge && release;
        this.requireHealthy(one, beside);
        if (!one.secrets.stored.has(secrets)) throw new ClusterError('not-found', 'the revision is not stored');
        one.wasStopped = one.stopped;
        one.trial = {
          updateId,
          epoch,
          release,
          knownGood: one.installed,
          switched: true,
          bootsUsed: 1,
          bootsMax: 3,
          healthyInMs: null,
          commitInMs: 1,
        };
        if (beside === undefined) this.run(one, release);
        else this.moveTraffic(one);
        one.secrets.installed = secrets;
      },
      commit: () => {
        if (this.report(service).healthyForMs < (this.releases.get(one.installed)?.spec.soakMs ?? 0))
          throw new ClusterError('refused', 'not stable');
        one.secrets.committed = one.secrets.installed;
        one.trial = null;
        this.heldBy = null;
      },
      rollback: () => {
        const isRestart = one.trial === null && this.operation?.beside !== undefined && one.beside?.updateId === '';
        if (isRestart) this.moveTraffic(one);
        else this.rollBack(one, 'leader');
      },
      operate: (request) => {
        checkHold(request.updateId);
        this.requireHealthy(one, request.beside);
        this.operation = request;
        if (request.beside !== undefined) this.moveTraffic(one);
        else this.run(one, one.installed, request.action === 'stop');
      },
      assign: (given) => {
        const { epoch, sequence } = one.assignment ?? given;
        if (given.epoch > epoch || (given.epoch === epoch && given.sequence >= sequence))
          this.change(one, { assignment: given });
        const stored = one.assignment ?? given;
        const held = new Set([...stored.singletons, ...this.singletons(service)]);
        return { assigned: [stored.epoch, stored.sequence], held: [...held] };
      },
      remove: ({ keepData }) => {
        if (keepData !== true) delete this.facts.data;
        this.instances.delete(service);
      },
    };
  }

  /** Acts as the guard does after its verdict on a trial or a share. */
  failRequests(service: string): void {
    const one = this.instance(service);
    const { trial, beside } = one;
    if (trial !== null) this.rollBack(one, 'errors');
    else void this.commands(service).stopBeside({ updateId: beside?.updateId ?? '', epoch: 0, cause: 'errors' });
    Object.assign((trial ? one.lastRollback : one.lastBeside) ?? {}, this.countsOf(one), { servedMs: 4_000 });
  }

  private countsOf({ counted = '' }: Instance): Pick<InstanceReport, 'requests'> {
    const requests = this.counts.get(this.releases.get(counted)?.version.version ?? '');
    return requests === undefined ? {} : { requests };
  }

  private roundsOf({ plan, rounds }: Instance): RoundsState | undefined {
    if (plan === undefined) return undefined;
    const now = this.clock.wallIso();
    const parts = { files: { savedUntil: now, everyMs: plan.everyMs } };
    return { revision: plan.revision, ...(rounds ?? { spans: [{ from: now, to: now }], parts }) };
  }

  node(nodeId: string): NodeInfo {
    const services = [...this.instances.keys()].map((name) => {
      const { installed, release, state, trial, secrets, adopted, outageIn, localRollback, staged } = this.report(name);
      const { assignment } = this.instance(name);
      this.finishExit(this.instance(name));
      const { beside, oldProcess, furtherPorts } = this.report(name);
      const more = {
        oldProcess,
        furtherPorts,
        rounds: this.roundsOf(this.instance(name)),
        site: this.instance(name).site,
        floor: this.instance(name).floor,
        sealed: this.instance(name).sealed,
        beside: beside && { release: beside.release, state: beside.state },
        secrets: secrets?.installed,
        adopted,
        outageIn,
        localRollback,
        // A test damages the installed release by taking it out of `staged`.
        ...(!staged.includes(installed) && { damaged: [installed], damage: 'server.js has different content' }),
        lastResort: this.instance(name).lastResort || undefined,
        processes: this.processesOf(this.instance(name)),
        assigned: assignment && [assignment.epoch, assignment.sequence],
      };
      return [
        name,
        { release: installed, version: release.version, state, ...more, ...(trial === null ? {} : { onTrial: true }) },
      ];
    });
    return {
      nodeId,
      address: `${nodeId}:1`,
      role: 'voter',
      status: this.online ? 'active' : 'offline',
      lastSeen: 0,
      lastSeenMsAgo: 0,
      incarnation: '1',
      heartbeatSeq: 1,
      release: null,
      trial: null,
      protocol: { min: 1, max: 9 },
      ...(this.online && { platform: { arch: 'x64' } }),
      services: Object.fromEntries(this.online ? services : []),
      ...this.info,
    };
  }

  private soakLeftOf({ installed, startedMs }: Instance): Pick<InstanceReport, 'soakLeftMs'> {
    const spec = this.releases.get(installed)?.spec;
    return spec?.domain ? { soakLeftMs: Math.max(0, startedMs + startMs + spec.soakMs - this.clock.nowMs()) } : {};
  }

  private finishExit(one: Instance): void {
    if (this.isBesideDrained && this.clock.nowMs() >= (one.beside?.endsMs ?? Infinity)) one.beside = undefined;
  }

  private lackedPortsOf({ beside, lastBeside }: Instance): Pick<InstanceReport, 'lackedPorts'> {
    const { release = '' } = beside ?? lastBeside ?? {};
    const ports = this.lacks.get(this.releases.get(release)?.version.version ?? '');
    return ports === undefined ? {} : { lackedPorts: { release, ports } };
  }

  private besideOf({ startedMs, endsMs, ...beside }: Beside): BesideReport {
    const forMs = this.clock.nowMs() - startedMs;
    const version = this.releases.get(beside.release)?.version.version ?? '';
    const isBroken = this.broken.has(version) || this.broken.has(beside.secrets);
    const crashes = isBroken ? Math.min(3, Math.floor((3 * forMs) / crashLoopMs)) : 0;
    const isStarting = isBroken || forMs < startMs || this.hangs.has(version);
    const state = crashes === 3 ? 'unhealthy' : isStarting ? 'starting' : 'healthy';
    return {
      ...beside,
      state,
      reason: state === 'healthy' ? '' : state,
      forMs,
      crashes,
      ...(endsMs !== undefined && { ending: true, ...(this.isBesideDrained && { stopping: true }) }),
    };
  }

  private requireHealthy({ beside }: Instance, incarnation: string | undefined): void {
    if (incarnation !== undefined && (beside?.incarnation !== incarnation || this.besideOf(beside).state !== 'healthy'))
      throw new ClusterError('refused', 'that process is not healthy');
  }

  /** The process beside serves from now on, and the one that served is beside. */
  private moveTraffic(one: Instance): void {
    const { installed, starts, startedMs, secrets, stopped } = one;
    const old = { release: installed, secrets: secrets.installed, updateId: '', incarnation: `#${starts}`, startedMs };
    this.switches.push({
      version: this.releases.get(one.beside?.release ?? '')?.version.version,
      atMs: this.clock.nowMs(),
    });
    const hasNoSlot = installed === emptyRelease || this.releases.get(installed)?.spec.overlap === false;
    this.change(one, {
      installed: one.beside?.release ?? installed,
      beside: hasNoSlot || stopped ? undefined : old,
      stopped: false,
      starts: starts + 1,
      startedMs: this.clock.nowMs() - startMs,
    });
  }

  private evidenceOf(
    about: Pick<ServiceRollback, 'updateId' | 'release' | 'knownGood'>,
    cause: string,
  ): ServiceRollback {
    const exit = { exitCode: 1, signal: null, logTail: ['boom'], starts: 3 };
    return { ...about, ...exit, cause, why: cause, at: '', excuse: this.excuse, lastCheck: '' };
  }

  private rotationOf(one: Instance): Rotation {
    const nowMs = this.clock.nowMs();
    if (one.drainsSinceMs !== null && !one.lastResort)
      return { ...this.readiness, state: 'draining', forMs: nowMs - one.drainsSinceMs };
    const state = one.lastResort || this.webOf(one) === 'healthy' ? 'in' : 'out';
    return { ...this.readiness, state, forMs: Math.max(0, nowMs - one.startedMs - startMs) };
  }

  /** The singletons that run, or have not ended yet. */
  singletons(service: string): string[] {
    const one = this.instance(service);
    const ending = [...one.endsMs].filter(([, atMs]) => atMs > this.clock.nowMs()).map(([name]) => name);
    return [...new Set([...this.startedSingletons(one), ...ending])];
  }

  private startedSingletons(one: Instance): string[] {
    return (this.processesOf(one) ?? []).flatMap(({ name, singleton }) => (singleton && !one.stopped ? name : []));
  }

  private change(one: Instance, changes: Partial<Instance>): void {
    for (const name of this.startedSingletons(one)) one.endsMs.set(name, this.clock.nowMs() + this.singletonStopMs);
    Object.assign(one, changes);
  }

  private processesOf(one: Instance): ProcessSummary[] | undefined {
    const spec = this.releases.get(one.installed)?.spec;
    if (spec === undefined || !hasProcesses(spec)) return undefined;
    const { web, replicas } = selectProcesses(spec, one.assignment ?? null);
    const shared = this.sharedStateOf(one);
    return [...new Set([...(web ? ['web'] : []), ...replicas.map(({ process }) => process)])].map((name) => {
      const { count = 1, singleton } = spec.processes?.[name] ?? {};
      const state = shared === 'healthy' && this.broken.has(`${spec.version} ${name}`) ? 'unhealthy' : shared;
      return { name, state, count, healthy: state === 'healthy' ? count : 0, ...(singleton && { singleton }) };
    });
  }

  private webOf(one: Instance): InstanceState {
    const processes = this.processesOf(one);
    return processes ? (processes.find(({ name }) => name === 'web')?.state ?? 'absent') : this.sharedStateOf(one);
  }

  private stateOf(one: Instance): InstanceState {
    return this.processesOf(one)?.some(({ state }) => state === 'unhealthy') ? 'unhealthy' : this.sharedStateOf(one);
  }

  private sharedStateOf({ installed, stopped, startedMs, secrets }: Instance): InstanceState {
    if (installed === emptyRelease) return 'absent';
    if (stopped) return 'stopped';
    if (this.clock.nowMs() - startedMs < startMs) return 'starting';
    if (this.broken.has(secrets.installed)) return 'unhealthy';
    return this.broken.has(this.releases.get(installed)?.version.version ?? '') ? 'unhealthy' : 'healthy';
  }

  run(one: Instance, installed: string, stopped = false): void {
    if (one.installed !== emptyRelease) this.stops.push({ ...this.rotationOf(one), atMs: this.clock.nowMs() });
    this.change(one, {
      installed,
      stopped,
      drainsSinceMs: null,
      starts: one.starts + 1,
      startedMs: this.clock.nowMs(),
    });
  }

  private rollBack(one: Instance, cause: string): void {
    if (one.trial === null) return;
    one.lastRollback = this.evidenceOf(one.trial, cause);
    const before = this.releases.get(one.trial.knownGood)?.version.version;
    if (one.floor && before && isBelow(before, one.floor)) one.lastRollback.kept = true;
    else if (one.beside?.release === one.trial.knownGood) this.moveTraffic(one);
    else this.run(one, one.trial.knownGood, one.wasStopped);
    one.secrets.installed = one.secrets.committed;
    one.trial = null;
    this.heldBy = null;
  }
}

export function processSpec(more: Partial<ProcessSpec> = {}): ProcessSpec {
  return { run: ['work'], count: 1, env: {}, health: { kind: 'process' }, limits: {}, stopMs: 1_000, ...more };
}

export function shopSpec(version: string, more: Partial<ServiceSpec> = {}): ServiceSpec {
  return {
    v: 1,
    name: 'shop',
    version,
    run: ['app'],
    port: null,
    health: { kind: 'exec', argv: ['check'] },
    hosts: { names: [], roles: [] },
    env: {},
    requires: [],
    readyMs: 3_000,
    soakMs: 1_000,
    stopMs: 1_000,
    atOnce: 1,
    limits: {},
    ...more,
  };
}

const image = {
  arch: 'x64',
  id: 'sha256:1d',
  origin: { ref: 'registry.test/shop:1', digest: 'sha256:d1' },
  user: { uid: 1000, gid: 1000, name: 'app', isSubstitute: true },
  workdir: '/app',
  exposed: [],
};

const root = { uid: 0, gid: 0, name: 'root', isSubstitute: false, ignoresChanges: true as const };

function releaseOf(version: string, more: Partial<ServiceSpec>): ServiceRelease {
  const spec = shopSpec(version, more);
  const buildHash = createHash('sha256').update(JSON.stringify(spec)).digest('hex');
  return {
    spec,
    ...(spec.image && { image: spec.imageDefaults || spec.imageUser ? { ...image, user: root } : image }),
    sizeBytes: 100,
    inodes: 1,
    version: { buildHash, version, gitCommit: '', builtAt: '', node: '', protocol: { min: 0, max: 0 } },
  };
}

/** Hosts h1 to h3, with h1 as the leader. The loops stop with the clock. */
export function fakeServices() {
  const clock = steppedClock();
  const memory = memoryStore();
  const releases = new Map<string, ServiceRelease>();
  const hosts = new Map<string, FakeHost>();
  const host = (nodeId: string): FakeHost => {
    const found = hosts.get(nodeId) ?? new FakeHost(clock, releases);
    hosts.set(nodeId, found);
    return found;
  };
  for (const nodeId of ['h1', 'h2', 'h3']) host(nodeId);
  /** Every call to a host, as "command nodeId". */
  const calls: string[] = [];
  const quiet = (): void => undefined;
  const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
  const agents = ({ nodeId }: { nodeId: string }): ServiceAgent => ({
    async call(service, command, request) {
      if (!host(nodeId).online) throw new ClusterError('unavailable', 'no response');
      calls.push(`${command} ${nodeId}`);
      return host(nodeId).commands(service)[command](request) as never;
    },
  });
  let leadership = { leader: '', epoch: 0 };
  /** The leader as the only voter: its lease, and its election after a stall, without a new process. */
  const alone = { hasLease: true, electAgain: (): void => {} };
  const lead = (leader: string, epoch: number) => {
    leadership = { leader, epoch };
    memory.put(keys.epoch, String(epoch));
    let ownEpoch = epoch;
    alone.electAgain = () => {
      leadership = { leader, epoch: ++ownEpoch };
      memory.put(keys.epoch, String(ownEpoch));
      alone.hasLease = true;
    };
    const deployments = createDeployments({
      epochIfOnlyVoter: () => (hosts.size > 1 ? null : alone.hasLease ? ownEpoch : 0),
      store: memory.store,
      clock,
      logger,
      agents,
      selfNodeId: leader,
      heartbeatMs: 1_000,
      certificatePorts: fakeCertificatePorts(clock),
      membership: { getAllNodes: async () => [...hosts].map(([nodeId, one]) => one.node(nodeId)) },
      raft: { isLeader: () => alone.hasLease && leadership.epoch === ownEpoch, leadership: async () => leadership },
    });
    void deployments.lead(new AbortController().signal);
    return { deployments, control: deployments.control, updates: deployments.route({} as Control) };
  };
  const world = {
    clock,
    memory,
    logger,
    host,
    hosts,
    calls,
    alone,
    ...lead('h1', 1),
    elect: (leader: string, epoch: number): void => void Object.assign(world, lead(leader, epoch)),
    upload(version: string, spec: Partial<ServiceSpec> = {}, facts: Partial<ServiceRelease> = {}): DeployRequest {
      const release = { ...releaseOf(version, spec), ...facts };
      const { buildHash } = release.version;
      releases.set(buildHash, release);
      host(leadership.leader).instance(release.spec.name).staged.add(buildHash);
      return { service: release.spec.name, action: 'deploy', release: buildHash, by: 'ann', isOperator: true };
    },
    /** Runs an admitted build on its host. No two builds have the same hash. */
    build({ id, node: { nodeId } }: BuildTicket, changes: Partial<ServiceSpec> = {}): FinishedBuild {
      const build = host(nodeId).builds.get(id);
      if (build === undefined) throw new Error(`${nodeId} has no order ${id}`);
      const { spec } = build.order;
      const release = releaseOf(spec.version, { ...spec, ...changes });
      build.release = createHash('sha256').update(`${id} ${releases.size}`).digest('hex');
      releases.set(build.release, { ...release, version: { ...release.version, buildHash: build.release } });
      host(nodeId).instance(spec.name).staged.add(build.release);
      return { service: spec.name, id, nodeId };
    },
    async until({ id }: UpdateRecord, holds: (record: UpdateRecord) => boolean = isEnded): Promise<UpdateRecord> {
      for (let step = 0; ; step += 1) {
        const record = await world.updates.getUpdate(id);
        if (holds(record)) return record;
        if (step > 400) throw new Error(`timed out: ${JSON.stringify(record.waiting ?? record.failure)}`);
        await clock.pass(400);
      }
    },
    run: async (request: Partial<DeployRequest>): Promise<UpdateRecord> =>
      world.until(
        await world.control.start({ service: 'shop', action: 'deploy', by: 'ann', isOperator: true, ...request }),
      ),
    deploy: (version: string, spec: Partial<ServiceSpec> = {}): Promise<UpdateRecord> =>
      world.run(world.upload(version, spec)),
    plan: (request: Partial<DeployRequest>): Promise<DeployPlan> =>
      world.control.plan({ service: 'shop', action: 'deploy', by: 'ann', isOperator: true, ...request }),
    /** For each host: the version if it is healthy, otherwise the state. */
    runs: (): string =>
      [...hosts.values()]
        .map((one) => one.report('shop'))
        .map(({ state, release }) => (state === 'healthy' ? release.version : state))
        .join(' '),
  };
  return world;
}

export type World = ReturnType<typeof fakeServices>;

/** Runs `before` ahead of each such command. */
export function intercept(
  world: World,
  nodeId: string,
  command: InstanceCommand,
  before: (request: unknown) => unknown,
): void {
  const host = world.host(nodeId);
  const commands = host.commands.bind(host);
  host.commands = (service) => ({
    ...commands(service),
    [command]: async (request: never) => {
      await before(request);
      return commands(service)[command](request);
    },
  });
}

/** A cluster that runs version 1 of "shop". */
export async function runningShop(spec: Partial<ServiceSpec> = {}): Promise<World> {
  const world = fakeServices();
  await world.deploy('1', spec);
  world.calls.length = 0;
  return world;
}
