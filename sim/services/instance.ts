/** One service on one host: the real guard, between models of the service manager and of the application. */

import { createDisk, switchLink } from '../../src/base/files.ts';
import { digestOfDomains } from '../../src/deploy/domains/plan-sites.ts';
import { newDefinition } from '../../src/deploy/model/definition.ts';
import type { ServiceGuardDeps, UnitFacts } from '../../src/guard/service/ports.ts';
import { afterJob } from '../../src/guard/service/requests/jobs.ts';
import { applyRequest } from '../../src/guard/service/requests/requests.ts';
import { afterRun } from '../../src/guard/service/requests/runs.ts';
import { watchTrial } from '../../src/guard/service/verdict/watch.ts';
import { noteCommitted } from '../../src/release/committed.ts';
import { createServiceBase } from '../../src/services/base-directory.ts';
import type { CheckNote, HostRequest, Upstream } from '../../src/services/service-host.ts';
import { isSlot } from '../../src/services/spec.ts';
import type { SimDisk } from '../world/disk.ts';
import { clockOf } from '../world/ports.ts';
import { nobody, type Proc } from '../world/scheduler.ts';
import { assignedPort, type Release } from './applications.ts';
import { SimInstanceChecker } from './check-instance.ts';
import { SimSlotChecker } from './check-slots.ts';
import { SimCopies } from './copies.ts';
import { SimJobRunner } from './jobs.ts';
import { SimLoad } from './load.ts';
import { SimProxy } from './proxy.ts';
import { SimReplicas } from './replicas.ts';
import { SimRunRunner } from './runs.ts';
import { SimSurroundings } from './surroundings.ts';
import {
  type App,
  type Copies,
  type Host,
  type Instance,
  type InstanceChecker,
  type InstanceProxy,
  type Load,
  required,
  type Surroundings,
  type World,
} from './types.ts';
import { SimWeb } from './web.ts';

const disk = createDisk();

export class SimInstance implements Instance {
  readonly world: World;
  readonly host: Host;
  readonly service: string;
  readonly name: string;
  readonly base: string;
  readonly runDir: string;
  readonly disk: SimDisk;
  readonly checker: InstanceChecker;
  readonly copies: Copies = new SimCopies(this);
  readonly proxy: InstanceProxy = new SimProxy(this);
  readonly load: Load = new SimLoad(this);
  readonly surroundings: Surroundings = new SimSurroundings(this);
  readonly output = new Map<string, string[]>();
  web = this.newWeb(nobody);
  replicas = this.newReplicas(nobody);
  runs = this.newRuns(nobody);
  note: CheckNote | null = null;
  portWanted = false;
  lacksVariable = false;
  stoppedManually = false;
  private readonly tmpfs: SimDisk;
  private proc: Proc = nobody;
  private deps: ServiceGuardDeps | undefined;
  private jobs: SimJobRunner | undefined;
  private queue: Promise<unknown> = Promise.resolve();
  private watching = Promise.resolve();
  private watcher = new AbortController();

  constructor(host: Host, service: string) {
    this.world = host.world;
    this.host = host;
    this.service = service;
    this.name = `${service}@${host.id}`;
    this.base = `/${this.name}/${service}`;
    this.runDir = `/${this.name}.run`;
    this.checker = new SimInstanceChecker(this);
    const slotChecker = new SimSlotChecker(this);
    this.disk = this.world.mount(this.name, host, (change, path) => {
      this.checker.diskChanged(change, path);
      this.world.moves?.diskChanged(this, change, path);
      slotChecker.fileChanged(path);
    });
    this.tmpfs = this.world.mount(`${this.name}.run`, host, (_change, path) => slotChecker.fileChanged(path));
  }

  get app(): App | null {
    return this.web.apps.get(this.web.current) ?? null;
  }

  exists(): boolean {
    return this.disk.root.entries.has(this.service);
  }

  has(hash: string): boolean {
    return this.disk.find(`/${this.service}/releases/${hash}`) !== null;
  }

  provision(previous: Release, current: Release): void {
    createServiceBase(this.base, disk);
    for (const { hash } of [previous, current]) this.copies.add(hash);
    noteCommitted(this.base, current.hash, '', disk);
    this.checker.committed = current.hash;
    switchLink(`${this.base}/dist`, `releases/${current.hash}`, disk);
    const domains = current.spec.domain;
    // The site is out of date, but after a recovery the leader must see that it has the right domains.
    const digest = digestOfDomains({ ...newDefinition(current.spec.name, '', null), domains: domains ?? [] }).padEnd(
      16,
      'f',
    );
    const rest = { digest, forwardTo: [], acceptFrom: [], certificates: [], challenges: [] };
    if (domains !== undefined) this.proxy.site = { domains, ...rest };
  }

  boot(): void {
    this.proc = this.host.spawn(this.name);
    this.jobs = new SimJobRunner(this, this.proc, (id, exit) => afterJob(this.guard, id, exit));
    this.web = this.newWeb(this.proc);
    this.replicas = this.newReplicas(this.proc);
    this.runs = this.newRuns(this.proc);
    this.deps = this.guardDeps(this.proc, this.jobs);
    this.tmpfs.root.entries.clear();
    this.tmpfs.version += 1;
    this.queue = this.watching = Promise.resolve();
    this.note = null;
    this.stoppedManually = false;
    this.load.boot();
    this.checker.booted();
    if (!this.exists()) return;
    const isPrepared = this.world.sched.now() === 0;
    this.web.startAfter(isPrepared ? 0 : this.world.random.int(1, 400));
    if (!isPrepared) this.world.sched.after(this.proc, this.world.random.int(1, 400), () => this.watch());
  }

  shutDown(isOrderly: boolean): void {
    if (isOrderly) this.checker.touchedManually();
    this.world.sched.as(this.proc, () => this.web.shutDown(isOrderly));
    if (isOrderly) this.world.sched.as(this.proc, () => this.jobs?.shutDown());
    this.world.sched.as(this.proc, () => {
      this.replicas.shutDown(isOrderly);
      this.runs.shutDown(isOrderly);
    });
    if (this.world.features.balancer !== null) this.world.rotation.heard(this, 'out');
  }

  request(caller: Proc, request: HostRequest): Promise<void> {
    return this.enqueue(caller, () => this.apply(request));
  }

  enqueue<T>(caller: Proc, work: (guard: ServiceGuardDeps) => Promise<T>): Promise<T> {
    const { sched } = this.world;
    return new Promise((resolve, reject) => {
      sched.after(this.proc, 1, () => {
        this.queue = this.queue
          .then(() => work(this.guard))
          .then(
            (result) => sched.after(caller, 1, () => resolve(result)),
            (thrown) => sched.after(caller, 1, () => reject(thrown)),
          );
      });
    });
  }

  inBackground(work: (guard: ServiceGuardDeps) => Promise<unknown>): void {
    this.world.sched.after(this.proc, 0, () => void work(this.guard));
  }

  manually(action: 'stop' | 'start' | 'restart'): void {
    if (!this.host.isUp || !this.exists() || (action === 'start' && !this.stoppedManually)) return;
    this.stoppedManually = action === 'stop';
    this.checker.touchedManually();
    for (const unit of new Set(['web', this.web.current, ...this.web.apps.keys()] as const))
      this.web.restart(unit, 'by-hand');
  }

  restartWatcher(): void {
    const { sched, random } = this.world;
    const { proc } = this;
    if (!this.host.isUp || !this.exists()) return;
    this.watcher.abort();
    this.watcher = new AbortController();
    this.watching = this.watching.then(() => sched.later(proc, random.pick([100, 1_000]), () => {}));
    this.watch();
  }

  portOwner(unit = this.web.current): 'service' | 'other' | 'nobody' {
    const listensAtMs = this.web.apps.get(unit)?.listensAtMs ?? Infinity;
    if (this.world.sched.now() >= listensAtMs) return 'service';
    return this.portWanted && listensAtMs === Infinity ? 'other' : 'nobody';
  }

  illness(unit = this.web.current): string {
    const { world } = this;
    const app = this.web.apps.get(unit);
    if (app === undefined || this.portOwner(unit) !== 'service') return 'connection refused';
    if (app.flaw === 'hangs') return 'no response';
    if (world.sched.now() >= app.failsAtMs || world.outages.has(this.service)) return 'HTTP status 500';
    if (this.surroundings.refusesQueries()) return 'HTTP status 500';
    return world.quorums.get(this.service)?.illness(this) ?? '';
  }

  facts(unit?: Upstream): UnitFacts {
    const missing = this.lacksVariable ? ['TOKEN'] : [];
    return {
      missing,
      envFile: 'env',
      envProblem: '',
      diskFull: this.disk.full,
      portTaken: this.portOwner(unit) === 'other',
    };
  }

  private get guard(): ServiceGuardDeps {
    return required(this.deps, 'guard before the first boot');
  }

  private newWeb(proc: Proc): SimWeb {
    return new SimWeb(this, proc, () => this.guard);
  }

  private newReplicas(proc: Proc): SimReplicas {
    return new SimReplicas(this, proc, () => this.guard);
  }

  private newRuns(proc: Proc): SimRunRunner {
    return new SimRunRunner(this, proc, (id, exit) => afterRun(this.guard, id, exit));
  }

  private async apply(request: HostRequest): Promise<void> {
    this.checker.begins(request);
    try {
      await applyRequest(this.guard, request);
      if (request.verb === 'floor') this.world.oneWay.confirmed(this);
    } finally {
      this.checker.request = null;
    }
  }

  private watch(): void {
    const { guard } = this;
    const { signal } = this.watcher;
    this.watching = this.watching.then(() =>
      watchTrial(guard, { signal, log: (line) => this.world.trace.line(`${this.name}: ${line}`) }),
    );
  }

  private guardDeps(proc: Proc, jobs: SimJobRunner): ServiceGuardDeps {
    const { world, host, service, base, runDir, web, replicas, runs } = this;
    return {
      service,
      base,
      runDir,
      disk,
      bootId: host.bootId,
      clock: clockOf(world, host, proc),
      keyFile: `/${host.id}/secrets/host.key`,
      unit: {
        jobs,
        runs,
        ...(world.moves && { snapshots: world.moves.tasksOf(this, proc, () => this.guard) }),
        async restartReplicas(names, findDue = () => names) {
          for (const name of names) {
            if (isSlot(name)) web.restart(name, 'requested');
            else replicas.restart(name, () => findDue().includes(name));
          }
        },
        ...(world.features.domains && {
          proxy: this.proxy.boot(proc),
          portOf: (spec, slot) =>
            spec.port ?? (spec.domain === undefined ? null : assignedPort(service, slot ?? 'web')),
        }),
        restart: async () => {
          if (proc.dead) return;
          this.stoppedManually = false;
          this.checker.restartAsked();
          web.restart('web', 'requested');
        },
        watch: async () => this.watch(),
        logTail: (release) => this.output.get(release) ?? ['starting'],
        readNote: () => this.note && JSON.stringify(this.note),
        facts: (_spec, slot) => this.facts(slot),
        isBeingStopped: (slot) => web.apps.get(slot ?? 'web')?.stopping === 'by-hand',
        isPortTaken: (_port, slot) => this.portOwner(slot ?? 'web') === 'other',
      },
      releases: this.copies.port(proc),
      readOnlyReleases: world.copies !== 'writable',
    };
  }
}
