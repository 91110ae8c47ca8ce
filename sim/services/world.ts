/** The simulated cluster: hosts, network and store, with a model of heartbeats and elections. */

import { keys } from '../../src/base/store-keys.ts';
import type { Definition } from '../../src/deploy/model/definition.ts';
import { noteExemption } from '../exemptions.ts';
import { createSimDisk, type SimDisk } from '../world/disk.ts';
import { createGroup } from '../world/group.ts';
import { createNetwork, type Network } from '../world/network.ts';
import { wallStart } from '../world/ports.ts';
import { createRandom, type Random } from '../world/random.ts';
import { createScheduler, nobody, type Scheduler } from '../world/scheduler.ts';
import { createStore, type SimStore } from '../world/store.ts';
import { installSystem } from '../world/system.ts';
import { readBack } from '../world/texts.ts';
import { createTrace, type Trace } from '../world/trace.ts';
import type { Violation } from '../world/types.ts';
import { type Release, serviceNames } from './applications.ts';
import { SimAssetChecker } from './check-assets.ts';
import { SimClusterChecker } from './check-cluster.ts';
import { SimErrorChecker } from './check-errors.ts';
import { SimJobChecker } from './check-jobs.ts';
import { SimOneWayChecker } from './check-one-way.ts';
import { SimOverlapChecker } from './check-overlap.ts';
import { SimProcessChecker } from './check-processes.ts';
import { SimQuorumChecker } from './check-quorum.ts';
import { SimRotationChecker } from './check-rotation.ts';
import { SimScheduleChecker } from './check-schedules.ts';
import { SimSecretChecker } from './check-secrets.ts';
import { SimSharedChecker } from './check-shared.ts';
import { SimSmokeChecker } from './check-smoke.ts';
import { SimTrafficChecker } from './check-traffic.ts';
import { type Features, featuresOf } from './features.ts';
import { SimHost } from './host.ts';
import { SimImpact } from './impact.ts';
import type { Moment } from './moments.ts';
import { SimQuorum } from './quorum.ts';
import { SimSnapshots } from './snapshots.ts';
import {
  type ClusterChecker,
  type Daemon,
  type ErrorChecker,
  type Host,
  type Impact,
  type Instance,
  type JobChecker,
  type OneWayChecker,
  type OverlapChecker,
  type ProcessChecker,
  type Quorum,
  type QuorumChecker,
  type RotationChecker,
  required,
  type ScheduleChecker,
  type SecretChecker,
  type SmokeChecker,
  type Snapshots,
  type TrafficChecker,
  type World,
} from './types.ts';

interface Mount {
  disk: SimDisk;
  host: Host;
  onChange: ((change: string, path: string) => void) | undefined;
}

export class SimWorld implements World {
  readonly random: Random;
  readonly trace: Trace;
  readonly sched: Scheduler;
  readonly net: Network;
  readonly store: SimStore;
  readonly features: Features;
  readonly copies: World['copies'];
  readonly slowWork: Random;
  readonly checker: ClusterChecker;
  readonly rotation: RotationChecker = new SimRotationChecker(this);
  readonly jobs: JobChecker = new SimJobChecker(this);
  readonly snapshots: Snapshots = new SimSnapshots(this);
  readonly secrets: SecretChecker = new SimSecretChecker(this);
  readonly processes: ProcessChecker = new SimProcessChecker(this);
  readonly schedules: ScheduleChecker = new SimScheduleChecker(this);
  readonly impact: Impact = new SimImpact(this);
  readonly traffic: TrafficChecker;
  readonly overlap: OverlapChecker = new SimOverlapChecker(this);
  readonly assets = new SimAssetChecker(this);
  readonly shared = new SimSharedChecker(this);
  readonly smoke: SmokeChecker = new SimSmokeChecker(this);
  readonly errors: ErrorChecker;
  readonly members: QuorumChecker = new SimQuorumChecker(this);
  readonly oneWay: OneWayChecker = new SimOneWayChecker(this);
  readonly quorums = new Map<string, Quorum>();
  readonly services: string[];
  readonly hosts: Host[];
  readonly releases = new Map<string, Release>();
  readonly outcomes: Record<string, number> = {};
  readonly onMoment: ((moment: Moment, instance: Instance) => void)[] = [];
  readonly outages = new Set<string>();
  violation: Violation | null = null;
  leader: Daemon | null = null;
  epoch = 0;
  unfinished = 0;
  hasNoFaults = true;
  busyUntilMs = 0;
  readonly clockJumps: World['clockJumps'] = [];
  private readonly wallOffsetMs: number;
  /** With the nodes that were removed. */
  private readonly allHosts: Host[];
  private readonly mounts = new Map<string, Mount>();

  /** @param fixed replaces what the seed would choose; the default is one service */
  constructor(seed: number, keepLines: boolean, fixed?: { hosts: number; services?: number; features: Features }) {
    const random = createRandom(seed, 'services');
    const trace = createTrace(keepLines, () => this.sched.now());
    const sched = createScheduler(trace);
    const net = createNetwork(sched, random);
    // The store has a host of its own. A lost quorum is a partition from it.
    const group = createGroup(['store'], { writesPerS: 0, catchUpPerS: 0 }, { sched, random, net, trace });
    group.leader = 'store';
    group.start('store');
    this.random = random;
    this.features = fixed?.features ?? featuresOf(seed);
    this.traffic = new SimTrafficChecker(this, seed);
    this.errors = new SimErrorChecker(this, seed);
    // The first due time of a schedule comes during the first deployment.
    this.wallOffsetMs = this.features.schedules ? 120_000 - random.int(300, 3_000) : 0;
    this.slowWork = random.fork('copies');
    this.copies =
      !fixed && !this.features.moves && this.slowWork.chance(0.15)
        ? this.slowWork.pick(['damaged', 'damaged', 'writable'])
        : 'intact';
    this.trace = trace;
    this.sched = sched;
    this.net = net;
    this.store = createStore({ sched, group, net, isVoter: () => false, nested: [keys.schedules, keys.domains.all] });
    this.checker = new SimClusterChecker(this);
    this.install();
    // Most stories are small, because the cost grows with hosts times services.
    const serviceCount = !fixed && random.chance(0.15) ? random.pick([2, 2, 2, 3]) : (fixed?.services ?? 1);
    this.services = this.features.sharedTrials ? serviceNames : serviceNames.slice(0, serviceCount);
    const { balancer, labels, processes, schedules, domains, quorum, oneWay, moves } = this.features;
    const fewest = balancer !== null || labels || processes || moves ? 2 : 1;
    const length =
      (this.features.oneServer ? 1 : fixed?.hosts) ??
      (quorum > 0
        ? quorum + Number(quorum < 5 && random.chance(0.1))
        : random.pick(random.chance(schedules || domains || oneWay || moves ? 0.35 : 0.18) ? [3, 3, 4] : [fewest, 2]));
    const voters = fixed ? 3 : random.pick([1, 3, 3]);
    this.hosts = Array.from({ length }, (_, at) => new SimHost(this, `n${at + 1}`, at < voters ? 'voter' : 'worker'));
    this.allHosts = [...this.hosts];
    for (const host of this.hosts) host.wallOffsetMs = this.wallOffsetMs;
    for (const service of quorum > 0 ? this.services : [])
      this.quorums.set(service, new SimQuorum(this, this.instancesOf(service).slice(-quorum)));
  }

  wallMs(): number {
    return wallStart + this.wallOffsetMs + this.sched.now();
  }

  mount(name: string, host: Host, onChange?: Mount['onChange']): SimDisk {
    const disk = createSimDisk();
    this.mounts.set(name, { disk, host, onChange });
    return disk;
  }

  host(id: string): Host {
    return required(
      this.allHosts.find((one) => one.id === id),
      id,
    );
  }

  instancesOf(service: string): Instance[] {
    return this.hosts.map((host) => host.instance(service));
  }

  release(hash: string): Release {
    return required(this.releases.get(hash), hash);
  }

  label(hash: string | null): string {
    return this.releases.get(hash ?? '')?.spec.version ?? 'nothing';
  }

  definition(service: string): Definition | null {
    const kv = this.store.get(keys.definition(service));
    return kv === null ? null : (readBack(kv.value) as Definition);
  }

  after(ms: number, act: () => void): void {
    this.sched.after(nobody, ms, act);
  }

  finishAfter(ms: number, act?: () => void): void {
    this.unfinished += 1;
    this.after(ms, () => {
      this.unfinished -= 1;
      act?.();
    });
  }

  reach(moment: Moment, instance: Instance): void {
    for (const listener of this.onMoment) listener(moment, instance);
  }

  count(outcome: string): void {
    this.outcomes[outcome] = (this.outcomes[outcome] ?? 0) + 1;
  }

  exempt(promise: string, reason: string): void {
    noteExemption(this.outcomes, promise, reason);
  }

  violateIfCalm(of: string | { service: string; id: string }, promise: string, text: string): void {
    const [service, id] = typeof of === 'string' ? [of] : [of.service, of.id];
    this.violate(promise, text, this.impact.whyDisturbed(service, id));
  }

  violate(promise: string, text: string, exemption?: string | false): void {
    if (exemption) return void this.exempt(promise, exemption);
    if (this.violation !== null) return;
    this.violation = { promise, text, atMs: this.sched.now() };
    this.trace.line(`VIOLATION ${promise}: ${text}`);
  }

  tick(): void {
    this.impact.observe();
    if (this.unfinished > 0) this.busyUntilMs = this.sched.now();
    if (this.leader?.hasLease() === false) this.leader = null;
    if (this.features.oneWay) this.oneWay.tick();
    for (const host of this.hosts) {
      host.daemon?.beat();
      if (host.isUp) for (const instance of host.instances) instance.checker.tick();
    }
    if (this.leader === null) this.elect();
  }

  elect(candidates = this.hosts): void {
    const able = candidates.flatMap(({ role, daemon }) => (role === 'voter' && daemon?.isConnected() ? [daemon] : []));
    if (able.length === 0) return;
    this.leader = this.random.pick(able);
    this.epoch += 1;
    this.store.put(keys.epoch, String(this.epoch));
    this.trace.line(`${this.leader.host.id} leads in epoch ${this.epoch}`);
    this.leader.lead();
  }

  private install(): void {
    const { sched, mounts } = this;
    installSystem(
      {
        diskOf: (name) => required(mounts.get(name), name).disk,
        nowMs: sched.now,
        before(name, change, path) {
          const actor = sched.actor();
          if (actor !== nobody && !actor.dead) mounts.get(name)?.host.beforeWrite(change, path);
          if (actor.dead) throw new Error(`${actor.name} has ended`);
        },
        afterChange: (name, change, path) => {
          if (this.features.secrets && change === 'write')
            this.secrets.scan(`/${name}${path}`, mounts.get(name)?.disk.find(path));
          mounts.get(name)?.onChange?.(change, path);
        },
      },
      () => mounts.get(sched.actor().hostId)?.host,
    );
  }
}
