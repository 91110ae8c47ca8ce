/** Keeps `web`, one of its slots, or one replica of a service running, as its systemd unit does on an installed host. */

import { fstatSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { hostAndPort } from '../../base/address.ts';
import { quietly, readOrEmpty } from '../../base/files.ts';
import { whenAborted } from '../../base/signals.ts';
import { within } from '../../base/within.ts';
import { earlierDataOf } from '../../guard/service/data/earlier-data.ts';
import { rememberData } from '../../guard/service/data/missing-data.ts';
import { readProcess, specOf } from '../../guard/service/files.ts';
import type { RunPlan, ServiceGuardDeps } from '../../guard/service/ports.ts';
import { readReplicas } from '../../guard/service/replicas.ts';
import { followWeb } from '../../guard/service/requests/replica-requests.ts';
import { unfinishedRuns } from '../../guard/service/requests/runs.ts';
import { followSlot } from '../../guard/service/slots/slot-requests.ts';
import { readSlots } from '../../guard/service/slots/slots.ts';
import { afterExit, codeOfExit, describeExit, type ServiceExit } from '../../guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../guard/service/start/replica-start.ts';
import { beforeStart, type StartPlan } from '../../guard/service/start/start.ts';
import { logTailLines } from '../../guard/service/verdict/stack-traces.ts';
import { openTrial } from '../../guard/trial/trial-view.ts';
import type { Logger } from '../../ports/logger.ts';
import { webProcess } from '../../ports/services.ts';
import { imageSettingsOf } from '../../release/image-settings.ts';
import { releasePath } from '../../release/store.ts';
import { deleteTrees } from '../../release/trash.ts';
import { siteCommand } from '../../sandbox/files/command.ts';
import { besideProcess, type Image, ownNetwork } from '../../sandbox/image/enter.ts';
import { watcherName } from '../../sandbox/image/program.ts';
import { followerName } from '../../sandbox/image/resolver-files.ts';
import { type KeepDeps, keepWritten } from '../../sandbox/keep-written.ts';
import { explain, outsideImage } from '../../sandbox/launch.ts';
import { createQuorumRunner, noResult } from '../../sandbox/quorum-command.ts';
import { createData, linkData, vanishedData } from '../../services/data.ts';
import { accessesOf, type DatabaseRunners, withPasswords } from '../../services/database-access.ts';
import { usedEngines } from '../../services/databases.ts';
import { readEnvFile } from '../../services/env-file.ts';
import {
  defaultPath,
  memberVariables,
  nodeVariables,
  pruneBytecode,
  serviceEnvironment,
} from '../../services/environment.ts';
import type { LogLine } from '../../services/messages.ts';
import { keeperName, type NetworkPlan, planNetwork } from '../../services/network.ts';
import { usesOverlays } from '../../services/overlays/begin.ts';
import { readInherited } from '../../services/overlays/kept-paths.ts';
import { type OverlayKey, processOwner } from '../../services/overlays/store.ts';
import { findOwnView } from '../../services/overlays/views.ts';
import {
  type ExceededLimit,
  exceededLimit,
  membersOf,
  type ProcessRow,
  scanProcesses,
} from '../../services/process-tracking.ts';
import { createMask } from '../../services/secrets/mask.ts';
import type { ExecResult, QuorumRequest, QuorumResult } from '../../services/service-host.ts';
import { takenPortError } from '../../services/sockets.ts';
import { isSlot, specOfProcess, startDirectory } from '../../services/spec.ts';
import { rulesOf } from '../../services/spec-format.ts';
import { copyOf, ensureCopy } from '../../services/writable.ts';
import { type HeldSocket, holdSocket } from './held-socket.ts';
import { type Launched, type LaunchOptions, launch } from './launch.ts';
import type { ServicePaths } from './layout.ts';
import { familyFiles } from './layout.ts';
import type { ViewOrder, Views } from './overlays.ts';
import { proxyAddresses } from './ports.ts';

export interface RunnerDeps {
  guard: ServiceGuardDeps;
  paths: ServicePaths;
  logger: Logger;
  databases: DatabaseRunners;
  views: Views;
  /** Added to the environment of every process. */
  env: Record<string, string>;
  fileServerArgv(): string[];
  /** See `NetworkPlan.keeper`. */
  keeper(): string[];
  writeLog(lines: LogLine[]): void;
  /** A replica or a slot. Default: `web`. */
  replica?: string;
}

export type Planned = Pick<NonNullable<StartPlan['run']>, 'dir' | 'spec' | 'secrets' | 'port'> &
  Pick<RunPlan, 'outside'> &
  Pick<Image, 'scratch'> &
  Pick<ViewOrder, 'unit'> &
  Partial<Pick<NetworkPlan, 'door' | 'furtherDoors'>>;

interface Run extends Planned {
  release: string;
  runQuorumCommand: ReturnType<typeof createQuorumRunner>;
  options: LaunchOptions;
  launched: Launched;
  startedAtMs: number;
  /** The limit that it is being killed for, or ''. */
  exceeded: ExceededLimit | null;
  lastCheck: string;
  /** The time from its first signal to SIGKILL. */
  stopMs: number;
}

const backoff = { minMs: 250, maxMs: 10_000, resetAfterMs: 10_000 };
/** `dev down` waits at most this long for a service. */
export const shutdownGraceMs = 10_000;
/** The time to stop for processes whose main process has exited. */
export const leftoverGraceMs = 2_000;
/** A new process is measured often for this long. */
const youngMs = 15_000;

/** The keeper of an image's network and its children outlast the main process for a moment, and may be exiting. */
function isOfApplication({ pid, parent }: ProcessRow): boolean {
  const [own, ofParent] = [pid, parent].map((one) => readOrEmpty(`/proc/${one}/cmdline`) ?? '');
  // A process that exits has no command line.
  if (!own || (!ofParent && parent !== 1)) return false;
  return (
    ![keeperName, followerName, watcherName].some((name) => own.startsWith(name)) && !ofParent?.startsWith(keeperName)
  );
}

export class Runner {
  private readonly deps: RunnerDeps;
  private readonly files: ReturnType<typeof familyFiles>;
  /** The temporary directories of an image, which its checks share. Each start gets empty ones. */
  private readonly scratch: string;
  private readonly unit: string;
  /** Aborts to end the current run or pause. */
  private interrupt = new AbortController();
  private loop: Promise<void> | null = null;
  private closed = false;
  private run: Run | null = null;
  private socket: HeldSocket | null = null;
  private check: Promise<ExecResult> | null = null;
  /** The evidence is kept in memory, because the disk may be full. */
  private tail = { release: '', lines: [] as string[] };

  constructor(deps: RunnerDeps) {
    this.deps = deps;
    this.files = familyFiles(deps.paths, deps.replica);
    this.unit = deps.replica ?? webProcess;
    this.scratch = join(deps.paths.scratch, this.unit);
  }

  restart(): void {
    this.interrupt.abort();
    this.loop ??= this.keepRunning();
  }

  /** See `ServiceUnit.shortenStop`. */
  shortenStop(stopMs: number): void {
    if (this.run !== null) this.run.stopMs = stopMs;
  }

  async close(): Promise<void> {
    this.closed = true;
    this.interrupt.abort();
    await Promise.all([this.loop, this.check]);
    await this.holdPort(null);
  }

  /**
   * Creates the directories of a release, and returns the options that start it. Throws errno errors or ClusterError.
   * @param writer names its lines in the log
   * @param overlay the one to open for a start. Default: the unit keeps its views
   */
  async prepare(
    release: string,
    { dir, spec, secrets, port, outside, scratch, unit, door = null, furtherDoors = [] }: Planned,
    writer: Pick<LogLine, 'process' | 'job'> = {},
    overlay?: Omit<OverlayKey, 'release'>,
  ): Promise<LaunchOptions> {
    const { paths, guard } = this.deps;
    const { clock } = guard;
    quietly(() => mkdirSync(paths.state, { recursive: true, mode: 0o700 }));
    // The link is relative, because the directory of a local cluster can be moved.
    if (spec.data !== undefined) linkData(paths.base, relative(paths.base, paths.state));
    createData(paths.state, spec, dir, vanishedData(paths.base, paths.state, spec), earlierDataOf(paths.base, release));
    // A release without the line may not need it any more.
    for (const { kind, field } of usedEngines(paths, spec))
      await this.deps.databases[kind].start().catch((thrown: unknown) => spec[field] && Promise.reject(thrown));
    rememberData(guard);
    const access = accessesOf(this.deps.databases);
    const mask = createMask(Object.values(withPasswords(secrets, access)));
    const onLines = (lines: string[]): void => {
      const at = clock.wallIso();
      this.deps.writeLog(lines.map((line) => ({ at, release, version: spec.version, ...writer, text: mask(line) })));
    };
    if (overlay !== undefined && usesOverlays(paths.base, release)) {
      const variables = { ...readEnvFile(paths.envFile).values, ...secrets };
      const log = (line: string): void => onLines([line]);
      await this.deps.views.open({ unit, key: { release, ...overlay }, spec, variables, log });
    }
    // Without mounts, only a copy of the whole release can have writable directories.
    await ensureCopy(paths.base, release, 'release');
    const copy = copyOf(paths.base, release);
    const top = spec.writable === undefined || spec.image ? dir : copy;
    const cwd = join(top, startDirectory(spec));
    for (const used of [dir, copy]) pruneBytecode(paths.state, dirname(used));
    const host = { PATH: defaultPath(), ...nodeVariables(paths.nodeConfig), ...memberVariables(paths.base) };
    const proxy = (spec.uses ?? spec.network) && proxyAddresses(dirname(paths.nodeConfig));
    const proxyHttp = proxy?.http;
    const settings = outside ? undefined : imageSettingsOf(spec, dir);
    const ofRelease = { spec, release, dir: top, image: settings };
    const own = serviceEnvironment({ ...paths, ...ofRelease, proxyHttp, port, secrets, access, host });
    const env = { ...own, ...this.deps.env };
    const { mark } = this.files;
    const options = {
      argv: spec.run,
      expansion: rulesOf(spec),
      spec,
      cwd,
      env,
      limits: spec.limits,
      mark,
      clock,
      onLines,
    };
    if (settings) {
      // The domains of a local cluster lead to loopback.
      const furtherPorts = [proxy?.http, proxy?.https].flatMap((one) => (one ? [hostAndPort(one).port] : []));
      const network = ownNetwork(
        planNetwork(spec, { keeper: this.deps.keeper(), access, proxyHttp, door, furtherDoors, furtherPorts }),
      );
      const written = {
        copy,
        overlay: findOwnView(paths.views, unit, release),
        inherited: readInherited(paths.base, release),
      };
      return {
        ...options,
        image: { settings, dir, ...written, state: paths.state, network, ...(scratch && { scratch }) },
      };
    }
    return spec.image ? { ...options, ...outsideImage(spec, env, host.PATH) } : options;
  }

  keepDeps(release: string, unit: string, { onLines }: Pick<LaunchOptions, 'onLines'>): KeepDeps {
    const { guard, paths } = this.deps;
    const findProcess = (from: string): string | undefined => {
      const records = [...readSlots(guard), ...readReplicas(guard)];
      const [name] = records.find(([, one]) => one.release === from && one.state === 'running') ?? [];
      return name ?? (unfinishedRuns(guard).some((run) => run.release === from) ? 'a command' : undefined);
    };
    const { base, state } = paths;
    const treeOf = (from: string): string => copyOf(base, from);
    return {
      base,
      state,
      release,
      clock: guard.clock,
      treeOf,
      views: join(paths.views, unit),
      findProcess,
      log: (line) => onLines([line]),
    };
  }

  logTail(release: string): string[] {
    return this.tail.release === release ? this.tail.lines : [];
  }

  /** Kills the service if it exceeds a limit. An older service is searched for new processes only if `thorough`. */
  enforceLimits(table: () => ProcessRow[], thorough: boolean): void {
    const { run } = this;
    if (run === null || run.exceeded !== null) return;
    const { family } = run.launched;
    if (thorough || this.deps.guard.clock.nowMs() - run.startedAtMs < youngMs)
      family.known = membersOf(family, table());
    else if (run.spec.limits.memoryBytes === undefined) return;
    run.exceeded = exceededLimit(family.known, { memoryBytes: totalmem() / 2, tasks: 1024, ...run.spec.limits });
    if (run.exceeded !== null) void run.launched.end(() => 0);
  }

  /** The check's output goes to the log, which viewers cannot read. */
  execCheck(timeoutMs: number): Promise<ExecResult> {
    this.check ??= this.runCheck(timeoutMs).finally(() => {
      this.check = null;
    });
    return this.check;
  }

  isRunning(): boolean {
    return this.run !== null;
  }

  /** The command gets the port and the secrets of the running process. Throws like `prepare`. */
  async runQuorumCommand(request: QuorumRequest): Promise<QuorumResult> {
    const { run } = this;
    const { base } = this.deps.paths;
    const { release } = request;
    if (run === null) return noResult('the service is not running');
    if (release === run.release) {
      const { cwd, env, image } = run.options;
      return run.runQuorumCommand({ ...run, cwd, image, env: { ...env, ...memberVariables(base) } }, request);
    }
    const staged = specOf(base, release);
    if (staged === null) return noResult('the release is not on this host');
    const planned = { ...run, dir: releasePath(base, release), spec: specOfProcess(staged), scratch: this.scratch };
    return run.runQuorumCommand({ ...(await this.prepare(release, planned)), ...planned }, request);
  }

  private async runCheck(timeoutMs: number): Promise<ExecResult> {
    const { run } = this;
    if (run === null) return { failure: 'the service is not running' };
    if (run.spec.health.kind !== 'exec') return { failure: 'the running release has no exec check' };
    let output: string[] = [];
    const onLines = (lines: string[]): void => {
      output = [...output, ...lines].slice(-5);
    };
    const { argv } = run.spec.health;
    const beside = besideProcess(run.options, run.launched.family.main?.pid ?? 0);
    const check = launch({ ...beside, argv, entry: 'direct', mark: `${run.options.mark}/check`, onLines });
    const exit = await within(run.options.clock, timeoutMs, check.exited);
    await check.end(() => 0);
    const status = exit === null ? `no result within ${timeoutMs} ms` : describeExit({ how: 'itself', ...exit });
    const failure = exit?.exitCode === 0 ? '' : `the check failed: ${status}`;
    if (failure !== '' && failure !== run.lastCheck) run.options.onLines(output.map((line) => `health check: ${line}`));
    run.lastCheck = failure;
    return { failure, whyCode: exit === null ? 'timeout' : codeOfExit({ how: 'itself', ...exit }) };
  }

  private async keepRunning(): Promise<void> {
    const { guard, logger } = this.deps;
    let pauseMs = backoff.minMs;
    while (!this.closed) {
      this.interrupt = new AbortController();
      const { signal } = this.interrupt;
      const sinceMs = guard.clock.nowMs();
      await this.runOnce(signal).catch((thrown: unknown) =>
        logger.error({ seen: String(thrown) }, 'cannot start; retrying'),
      );
      const hasRecycled = readProcess(guard, this.deps.replica)?.recycled;
      if (hasRecycled || guard.clock.nowMs() - sinceMs >= backoff.resetAfterMs || openTrial(guard.base) !== null)
        pauseMs = backoff.minMs;
      await guard.clock.sleep(pauseMs, signal);
      pauseMs = signal.aborted ? backoff.minMs : Math.min(2 * pauseMs, backoff.maxMs);
    }
  }

  private async runOnce(signal: AbortSignal): Promise<void> {
    const { guard, logger, replica } = this.deps;
    const ended = (exit: ServiceExit): void => afterExit(guard, exit, replica);
    const {
      release,
      run: planned,
      why,
      notes,
    } = replica === undefined ? beforeStart(guard) : beforeReplicaStart(guard, replica);
    logger.info({ release, notes }, why || 'starting');
    if (replica === undefined || isSlot(replica))
      void (replica === undefined ? followWeb : followSlot)(guard).catch((thrown: unknown) =>
        logger.error({ seen: String(thrown) }, 'cannot start the other processes'),
      );
    if (this.tail.release !== release) this.tail = { release, lines: [] };
    const run = await this.start(release, planned, signal).catch((thrown: unknown) => {
      if (thrown === signal.reason) {
        ended({ how: this.closed ? 'by-hand' : 'requested', exitCode: null, signal: 'SIGTERM' });
        return null;
      }
      ended({
        how: 'itself',
        exitCode: null,
        signal: null,
        why: `cannot start: ${explain(thrown)}`,
      });
      throw thrown;
    });
    if (run === null) return this.deps.views.close(this.unit).then(() => whenAborted(signal));
    this.run = run;
    const exit = await Promise.race([run.launched.exited, whenAborted(signal).then(() => null)]);
    this.run = null;
    if (exit !== null) {
      if (run.exceeded !== null) run.options.onLines([`claudecluster: killed: ${run.exceeded.why}`]);
      const ranMs = guard.clock.nowMs() - run.startedAtMs;
      ended({ how: 'itself', ...exit, ranMs, ...run.exceeded });
    }
    const graceMs = exit === null ? run.stopMs : Math.min(run.spec.stopMs, leftoverGraceMs);
    const first = rulesOf(run.spec).firstSignal;
    const toldAtMs = guard.clock.nowMs();
    const hasForked = exit?.exitCode === 0 && membersOf(run.launched.family, scanProcesses()).some(isOfApplication);
    await run.launched.end(() => (this.closed ? Math.min(graceMs, shutdownGraceMs) : graceMs), first);
    quietly(() => rmSync(this.files.main));
    await this.deps.views.close(this.unit);
    const late = guard.clock.nowMs() - toldAtMs >= graceMs && ({ timedOut: true } as const);
    if (exit === null)
      ended({ how: this.closed ? 'by-hand' : 'requested', exitCode: null, signal: 'SIGTERM', ...late });
    else if (hasForked) {
      run.options.onLines(['claudecluster: the program forked into the background; `run` must stay in the foreground']);
    }
  }

  /** The port stays open between two processes. null frees it. */
  private async holdPort(port: number | null): Promise<void> {
    if ((port === null) === (this.socket === null)) return;
    const { paths } = this.deps;
    this.socket?.close();
    this.socket = null;
    if (port === null) return quietly(() => rmSync(paths.socket));
    this.socket = await holdSocket(port, (fd) => quietly(() => writeFileSync(paths.socket, String(fstatSync(fd).ino))));
  }

  private async start(release: string, planned: StartPlan['run'], signal: AbortSignal): Promise<Run | null> {
    if (planned?.isPortTaken) throw takenPortError(planned.port);
    await this.holdPort(planned?.spec.socket ? planned.port : null);
    await deleteTrees([this.scratch]);
    if (planned === null) return null;
    const { guard, replica } = this.deps;
    const { clock } = guard;
    const { tail, unit } = this;
    const prepared = await this.prepare(
      release,
      {
        ...planned,
        unit,
        scratch: this.scratch,
        door: planned.spec.socket ? null : planned.port,
        furtherDoors: planned.spec.publishedPorts ?? [],
      },
      replica === undefined || isSlot(replica) ? {} : { process: replica },
      { secrets: readProcess(guard, replica)?.secrets ?? '', owner: processOwner(unit) },
    );
    const onLines = (lines: string[]): void => {
      tail.lines = [...tail.lines, ...lines].slice(-logTailLines);
      prepared.onLines(lines);
    };
    const options = { ...prepared, onLines };
    await keepWritten({ ...this.keepDeps(release, unit, options), signal });
    const site = siteCommand(planned.spec, options.env, this.deps.fileServerArgv());
    const launched = launch({ ...options, ...site, socket: this.socket?.descriptor() });
    quietly(() => writeFileSync(this.files.main, JSON.stringify(launched.family.main)));
    const runQuorumCommand = createQuorumRunner(guard.base, prepared.onLines);
    return {
      ...planned,
      unit,
      release,
      runQuorumCommand,
      options,
      launched,
      startedAtMs: clock.nowMs(),
      exceeded: null,
      lastCheck: '',
      stopMs: planned.spec.stopMs,
    };
  }
}
