/** One run of a daemon: the real service node and the real deployments, on simulated ports. */

import {
  type CheckOutcome,
  failedCheck,
  type ProbeRequest,
  passedCheck,
} from '../../src/agent/services/health/probe.ts';
import { createServiceNode, type ServiceNode, type ServiceNodeDeps } from '../../src/agent/services/node.ts';
import { serviceOfId } from '../../src/base/service-names.ts';
import { keys } from '../../src/base/store-keys.ts';
import { clockSkews } from '../../src/cluster/members/clock-skew.ts';
import type { NodeRecord } from '../../src/cluster/members/records.ts';
import { createDeployments, type Deployments } from '../../src/deploy/deployments.ts';
import { ClusterError } from '../../src/errors.ts';
import { hasMarks } from '../../src/guard/service/releases/damage.ts';
import { readDamage } from '../../src/guard/trial/release-integrity.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Logger } from '../../src/ports/logger.ts';
import type { NodeInfo } from '../../src/ports/membership.ts';
import type { InstanceSummary } from '../../src/ports/services.ts';
import { isEnded } from '../../src/rollout/record.ts';
import type { InstanceCommands, ServiceAgent } from '../../src/services/messages.ts';
import { createRotationFiles } from '../../src/services/readiness-files.ts';
import { fakeCertificatePorts } from '../../test/support/fake-certificates.ts';
import { unavailable } from '../world/network.ts';
import { clockOf } from '../world/ports.ts';
import { isInternalErrorLog } from '../world/product-messages.ts';
import type { Proc } from '../world/scheduler.ts';
import { readBack } from '../world/texts.ts';
import { rotationPathsOf } from './balancer.ts';
import { instanceAt, serviceHostOf, unitAt } from './service-host.ts';
import type { App, Daemon, Host, Instance, World } from './types.ts';

const causeOfIllness: Record<string, CheckOutcome['cause']> = {
  'connection refused': 'refused',
  'HTTP status 500': 500,
  'HTTP status 503': 503,
};

const leaseMs = 3_000;
/** Stands for the hour after which a node's clean-up forgets an upload that no deployment has followed. */
const uploadKeptMs = 120_000;

type Hold = InstanceCommands['hold']['request'];

export class SimDaemon implements Daemon {
  readonly host: Host;
  readonly proc: Proc;
  readonly startedAtMs: number;
  readonly node: ServiceNode;
  readonly deployments: Deployments;
  readonly uploads = new Map<string, number>();
  private readonly world: World;
  private readonly clock: Clock;
  readonly calls = new Set<{ refuse(): void; hang(): void }>();
  heartbeat = { atMs: -Infinity, draining: false, wallOffsetMs: 0, services: {} as Record<string, InstanceSummary> };
  private hasLed = false;

  constructor(host: Host) {
    const { world, id } = host;
    const { sched } = world;
    this.host = host;
    this.world = world;
    this.proc = host.spawn(id);
    this.startedAtMs = sched.now();
    this.proc.onEnd = () => {
      for (const call of this.calls) call.refuse();
    };
    this.clock = clockOf(world, host, this.proc);
    const store = world.store.port(this.proc, false);
    const shared = { clock: this.clock, logger: loggerOf(world, this.proc) };
    const read = <T>(value: () => T): Promise<T> => store.get(keys.epoch).then(value);
    this.deployments = createDeployments({
      ...shared,
      store,
      selfNodeId: id,
      heartbeatMs: 1_000,
      certificatePorts: fakeCertificatePorts(this.clock),
      membership: { getAllNodes: () => read(() => withSkews(world, world.hosts.map(SimDaemon.describe))) },
      raft: {
        isLeader: () => world.leader === this && this.hasLease(),
        leadership: () => read(() => ({ leader: world.leader?.host.id ?? null, epoch: world.epoch })),
      },
      agents: ({ nodeId }) => this.agentOf(world.host(nodeId)),
    });
    this.node = createServiceNode({
      ...shared,
      nodeId: id,
      base: `/${id}`,
      own: `/${id}`,
      bootId: host.bootId,
      host: serviceHostOf(host, this.proc),
      rotationFiles: world.features.balancer === null ? undefined : createRotationFiles(rotationPathsOf(host)),
      releases: this.transfers(),
      probe: (request) => this.probe(request),
      databaseCheckOf: (_kind, service) => host.instance(service).surroundings.createCheck(),
      isPortOpen: async (port) => instanceAt(host, port).portOwner(unitAt(port)) !== 'nobody',
      requestPage: async ({ port }) => world.smoke.answer(instanceAt(host, port), unitAt(port)),
      draining: () => host.ownUpdate === 'drain',
      touch: () => sched.later(this.proc, 3, () => this.beat()),
      storeEpoch: () => read(() => world.epoch),
      rebootHost: world.rebootHostOf?.(host, this.proc),
      updateEnded: async (updateId) => {
        const service = serviceOfId(updateId);
        if (service === null) return (await store.get(keys.updateRecord(updateId))) !== null;
        const record = await this.deployments.journalOf(service).get(updateId);
        return record === null || isEnded(record);
      },
    });
    sched.after(this.proc, 0, () => {
      void this.node.run(new AbortController().signal);
      this.beat();
    });
  }

  hasLease(): boolean {
    return this.world.sched.now() - this.heartbeat.atMs < leaseMs;
  }

  isConnected(): boolean {
    return this.proc.frozenUntil <= this.world.sched.now() && this.world.net.both(this.host.id, 'store');
  }

  beat(): void {
    if (!this.isConnected()) return;
    const { world, host } = this;
    if (world.leader === this && !this.hasLease()) world.leader = null;
    const services = this.node.summaries();
    for (const [service, atMs] of this.uploads) {
      const { state = 'absent', site, beside } = services[service] ?? {};
      if (state !== 'absent' || world.sched.now() - atMs > uploadKeptMs) this.uploads.delete(service);
      else if (site === undefined && beside === undefined) delete services[service];
    }
    this.heartbeat = {
      atMs: world.sched.now(),
      draining: host.ownUpdate === 'drain',
      wallOffsetMs: host.wallOffsetMs,
      services,
    };
    host.announced = this;
    const { leader } = world;
    if (leader?.isConnected()) world.sched.after(leader.proc, 1, () => leader.deployments.hear([host.id]));
  }

  lead(): void {
    if (this.hasLed) this.deployments.wake();
    else this.world.sched.after(this.proc, 0, () => void this.deployments.lead(new AbortController().signal));
    this.hasLed = true;
  }

  freeze(ms: number): void {
    this.proc.frozenUntil = this.world.sched.now() + ms;
    for (const call of this.calls) call.hang();
  }

  static describe({ id, role, announced, world }: Host): NodeInfo {
    const heartbeat = announced?.hasLease() ? announced.heartbeat : null;
    return {
      nodeId: id,
      address: id,
      role,
      status: heartbeat === null ? 'offline' : heartbeat.draining ? 'draining' : 'active',
      lastSeen: heartbeat?.atMs ?? null,
      lastSeenMsAgo: heartbeat === null ? null : world.sched.now() - heartbeat.atMs,
      incarnation: '',
      heartbeatSeq: 0,
      release: null,
      trial: null,
      protocol: globalThis.simVersion.protocol,
      services: heartbeat?.services ?? {},
      ...(world.features.moves && heartbeat !== null && { platform: { arch: 'x64' } }),
    };
  }

  private agentOf(to: Host): ServiceAgent {
    const { world, proc } = this;
    const { net, sched } = world;
    return {
      call: (service, command, request, limits) => {
        if (proc.dead) return new Promise(() => {});
        const isPoll = command === 'report' || command === 'run' || command === 'member';
        if (!isPoll) world.reach(command, to.instance(service));
        if (world.features.quorum > 0 && 'updateId' in request)
          world.members.sent(this, to.instance(service), command, String(request.updateId));
        const addressee = to.daemon;
        const arrive: Parameters<typeof net.call>[3] = (answer, refuse, hang) => {
          const { daemon } = to;
          // A connection ends with its daemon, so neither a late command nor a copy reaches the next one.
          if (daemon === null || daemon !== addressee) return to.isUp ? refuse() : hang();
          const call = { refuse, hang };
          const serve = async (): Promise<void> => {
            const isLate = 'updateId' in request && !isRunning(world, service, String(request.updateId));
            if (world.features.snapshots) world.snapshots.receives(to.instance(service), command, request);
            world.moves?.receives(daemon, service, command, request);
            try {
              const result = world.snapshots.serves(to.instance(service), command, request)
                ? world.snapshots.serve(to.instance(service), command, request)
                : await daemon.node.call(service, command, request);
              if (command === 'hold') world.shared.asked(to.instance(service), request as Hold, true);
              if (isLate) world.checker.acceptedLate(to.instance(service), command);
              if (world.features.assets) world.assets.served(to.instance(service), command, request);
              answer(() => result);
            } catch (thrown) {
              if (daemon.proc.dead) return;
              if (command === 'hold') world.shared.asked(to.instance(service), request as Hold, false);
              world.checker.failed(`${command} ${service}@${to.id}`, thrown);
              answer(() => Promise.reject(thrown));
            }
            daemon.calls.delete(call);
          };
          daemon.calls.add(call);
          if (daemon.proc.frozenUntil > sched.now()) hang();
          sched.after(daemon.proc, 0, serve);
        };
        return net.call(proc, to.id, limits?.timeoutMs ?? 3_000, arrive as never, isPoll ? '' : command);
      },
    };
  }

  private async probe({ port, timeoutMs }: ProbeRequest): Promise<CheckOutcome> {
    const instance = instanceAt(this.host, port);
    const { world, web } = instance;
    const unit = unitAt(port);
    const app = web.apps.get(unit);
    const timeout = failedCheck(`no response within ${timeoutMs / 1_000}s`, 'timeout');
    if (world.features.busy && app !== undefined) {
      if (await this.staysBusy(instance, app, timeoutMs)) return timeout;
      if (web.apps.get(unit) !== app) return failedCheck('the connection closed without a response');
    }
    const illness = instance.illness(unit);
    if (unit === web.current) instance.checker.probed(illness === '');
    else if (app !== undefined && world.outages.has(instance.service))
      world.checker.mistaken.set(app.release.hash, 'an outside dependency was down');
    if (world.features.domains && app !== undefined && illness === '') {
      world.traffic.passed(instance, app);
      world.overlap.passed(instance, app);
    }
    if (illness === '') return passedCheck;
    world.quorums.get(instance.service)?.failedCheck(instance);
    if (illness !== 'no response') return failedCheck(illness, causeOfIllness[illness]);
    // The connection closes when the process ends.
    for (let ms = 0; ms < timeoutMs && web.apps.get(unit) === app; ms += 250) await this.clock.sleep(250);
    return timeout;
  }

  /** Waits while a slow request blocks the process, which happens at most once. Returns whether the check timed out. */
  private async staysBusy(instance: Instance, app: App, timeoutMs: number): Promise<boolean> {
    const { random, sched, checker, trace } = this.world;
    const sinceMs = sched.now();
    const isOnTrial = instance.app === app && instance.checker.trial?.release === app.release.hash;
    if (isOnTrial && app.hasPassed && app.silentUntilMs === undefined && random.chance(0.2)) {
      const forMs = random.pick([3_000, 7_000, 7_000, 14_500, this.world.hasNoFaults ? 12_000 : 25_000]);
      trace.line(`${instance.name} is busy for ${forMs} ms`);
      app.silentUntilMs = sinceMs + forMs;
      if (forMs > 15_000) {
        checker.suspects.add(app.release.hash);
        this.world.impact.hit(this.host, 'long silence', forMs);
      }
    }
    if (isOnTrial && instance.illness() === '') app.hasPassed = true;
    while (sched.now() < (app.silentUntilMs ?? 0) && instance.web.apps.get(app.unit) === app) {
      if (sched.now() - sinceMs >= timeoutMs) {
        if (instance.app === app) instance.checker.timedOut(sinceMs);
        return true;
      }
      await this.clock.sleep(250);
    }
    return false;
  }

  private transfers(): ServiceNodeDeps['releases'] {
    const { world, host, proc, clock } = this;
    const find = (on: Host, service: string, hash: string) => {
      if (on.instance(service).copies.isIntact(hash)) return world.release(hash);
      if (on.instance(service).has(hash)) throw new ClusterError('verify-failed', `the copy of ${on.id} is damaged`);
      throw new ClusterError('not-found', `${on.id} lacks the release`);
    };
    /** A node only compares its own copy, unless it knows of damage. */
    const overlooks = (service: string, hash: string): boolean => {
      const { copies, base } = host.instance(service);
      const damage = world.copies === 'damaged' ? copies.damageOf(hash) : [];
      return damage.length > 0 && damage.every(({ isHidden }) => isHidden) && !hasMarks(base);
    };
    return {
      inspect: async (service, { release, rehash }) =>
        !rehash && overlooks(service, release) ? world.release(release) : find(host, service, release),
      async stage(service, { release, from, builtAt }) {
        // Linking many files may take longer than the start of a process.
        if (world.features.assets) await clock.sleep(world.random.pick([10, 1_400]));
        if ((builtAt === undefined || from.nodeId === host.id) && overlooks(service, release))
          return { bytesTransferred: 0 };
        const { copies, base } = host.instance(service);
        const isMarked = world.copies !== 'intact' && readDamage(base).some((one) => one.release === release);
        if (!isMarked && copies.isIntact(release)) return { bytesTransferred: 0 };
        const source = world.host(from.nodeId);
        if (!source.daemon?.isConnected()) throw unavailable(`${source.id} does not respond`);
        source.daemon.uploads.delete(service);
        const { sizeBytes } = find(source, service, release);
        await host.instance(service).request(proc, { verb: 'import', release });
        return { bytesTransferred: sizeBytes };
      },
    };
  }
}

/** A reboot commands instances too. */
function isRunning({ checker, store }: World, service: string, id: string): boolean {
  const reboot = store.get(keys.update);
  return checker.isRunning(service, id) || (reboot !== null && (readBack(reboot.value) as { id: string }).id === id);
}

/** Adds how far the clock in each voter's heartbeat is from the median. */
function withSkews(world: World, nodes: NodeInfo[]): NodeInfo[] {
  if (world.clockJumps.length === 0) return nodes;
  const voters = nodes.filter(({ role, status }) => role === 'voter' && status !== 'offline');
  const skews = clockSkews(
    voters.map(({ nodeId, role }) => ({ nodeId, role, heartbeatMs: 1_000 }) as NodeRecord),
    new Map(voters.map(({ nodeId }) => [nodeId, world.host(nodeId).announced?.heartbeat.wallOffsetMs ?? 0])),
  );
  return nodes.map((node) => {
    const clockAheadMs = skews.get(node.nodeId);
    return clockAheadMs === undefined ? node : { ...node, clockAheadMs };
  });
}

export function loggerOf(world: World, proc: Proc): Logger {
  const info = (fields: object, message: string): void => world.secrets.scan('the log', [fields, message]);
  const warn = (fields: object, message: string): void => {
    if (proc.dead) return;
    const { err, refusals } = fields as { err?: { code: string; message: string }; refusals?: { seen: string }[] };
    const text = `${proc.name}: ${message} ${err?.message ?? refusals?.[0]?.seen ?? ''}`;
    world.trace.line(text);
    info(fields, message);
    if (isInternalErrorLog(message) || err?.code === 'internal') world.violate('internal', text);
  };
  const logger: Logger = { debug() {}, info, warn, error: warn, child: () => logger };
  return logger;
}
