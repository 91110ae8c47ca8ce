/** One service on one host: the real guard, between models of the service manager and of the application. */
import { createDisk, switchLink } from '../../src/base/files.ts';
import { noteCommitted } from '../../src/release/committed.ts';
import { createServiceBase } from '../../src/services/base-directory.ts';
import { afterJob } from '../../src/services/guard/jobs.ts';
import type { ServiceGuardDeps, UnitFacts } from '../../src/services/guard/ports.ts';
import { followWeb } from '../../src/services/guard/replica-requests.ts';
import { applyRequest } from '../../src/services/guard/requests.ts';
import { afterRun } from '../../src/services/guard/runs.ts';
import { afterExit, beforeStart, type ServiceExit } from '../../src/services/guard/start.ts';
import { watchTrial } from '../../src/services/guard/watch.ts';
import type { CheckNote, HostRequest } from '../../src/services/service-host.ts';
import type { SimDisk } from '../world/disk.ts';
import { clockOf } from '../world/ports.ts';
import { type Event, nobody, type Proc } from '../world/scheduler.ts';
import type { Release } from './applications.ts';
import { SimInstanceChecker } from './check-instance.ts';
import { isWrongPassword } from './check-secrets.ts';
import { SimCopies } from './copies.ts';
import { SimJobRunner } from './jobs.ts';
import { SimReplicas } from './replicas.ts';
import { SimRunRunner } from './runs.ts';
import {
  type App,
  type Copies,
  type Host,
  type Instance,
  type InstanceChecker,
  required,
  type World,
} from './types.ts';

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
  app: App | null = null;
  replicas = this.newReplicas(nobody);
  runs = this.newRuns(nobody);
  note: CheckNote | null = null;
  portWanted = false;
  lacksVariable = false;
  stoppedByHand = false;
  private readonly tmpfs: SimDisk;
  private proc: Proc = nobody;
  private deps: ServiceGuardDeps | undefined;
  private jobs: SimJobRunner | undefined;
  /** The next start or exit. */
  private next: Event | null = null;
  private backoffMs = 250;
  private readonly output = new Map<string, string[]>();
  private queue: Promise<unknown> = Promise.resolve();
  private watching = Promise.resolve();

  constructor(host: Host, service: string) {
    this.world = host.world;
    this.host = host;
    this.service = service;
    this.name = `${service}@${host.id}`;
    this.base = `/${this.name}/${service}`;
    this.runDir = `/${this.name}.run`;
    this.checker = new SimInstanceChecker(this);
    this.disk = this.world.mount(this.name, host, (change, path) => this.checker.diskChanged(change, path));
    this.tmpfs = this.world.mount(`${this.name}.run`, host);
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
  }

  boot(): void {
    this.proc = this.host.spawn(this.name);
    this.jobs = new SimJobRunner(this, this.proc, (id, exit) => afterJob(this.guard, id, exit));
    this.replicas = this.newReplicas(this.proc);
    this.runs = this.newRuns(this.proc);
    this.deps = this.guardDeps(this.proc, this.jobs);
    this.tmpfs.root.entries.clear();
    this.tmpfs.version += 1;
    this.queue = this.watching = Promise.resolve();
    this.note = null;
    this.stoppedByHand = false;
    this.checker.booted();
    if (!this.exists()) return;
    const isPrepared = this.world.sched.now() === 0;
    this.schedule(isPrepared ? 0 : this.world.random.int(1, 400), () => this.start());
    if (!isPrepared) this.world.sched.after(this.proc, this.world.random.int(1, 400), () => this.watch());
  }

  shutDown(isOrderly: boolean): void {
    if (isOrderly) this.checker.touchedByHand();
    if (isOrderly && this.app !== null) this.world.sched.as(this.proc, () => this.exit('by-hand'));
    if (isOrderly) this.world.sched.as(this.proc, () => this.jobs?.shutDown());
    this.world.sched.as(this.proc, () => {
      this.replicas.shutDown(isOrderly);
      this.runs.shutDown(isOrderly);
    });
    this.app = null;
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
    if (!this.host.isUp || !this.exists() || (action === 'start' && !this.stoppedByHand)) return;
    this.stoppedByHand = action === 'stop';
    this.checker.touchedByHand();
    this.stopThenStart('by-hand');
  }

  portOwner(): 'service' | 'other' | 'nobody' {
    if (this.app !== null && this.world.sched.now() >= this.app.listensAtMs) return 'service';
    return this.portWanted && (this.app?.listensAtMs ?? Infinity) === Infinity ? 'other' : 'nobody';
  }

  illness(): string {
    const { app, world } = this;
    if (app === null || this.portOwner() !== 'service') return 'connection refused';
    if (app.flaw === 'hangs') return 'no response';
    return world.sched.now() >= app.failsAtMs || world.outages.has(this.service) ? 'HTTP status 500' : '';
  }

  facts(): UnitFacts {
    const missing = this.lacksVariable ? ['TOKEN'] : [];
    return {
      missing,
      envFile: 'env',
      envProblem: '',
      diskFull: this.disk.full,
      portTaken: this.portOwner() === 'other',
    };
  }

  private get guard(): ServiceGuardDeps {
    return required(this.deps, 'guard before the first boot');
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
    } finally {
      this.checker.request = null;
    }
  }

  private schedule(ms: number, act: () => void): void {
    if (this.next !== null) this.world.sched.cancel(this.next);
    this.next = this.world.sched.after(this.proc, ms, act);
  }

  private stopThenStart(how: ServiceExit['how']): void {
    const { app } = this;
    if (app?.stopping) return;
    if (app !== null) app.stopping = how;
    this.backoffMs = 250;
    this.schedule(app?.release.slowToStop ? app.release.spec.stopMs : this.world.random.int(1, 30), () => {
      if (app !== null) this.exit(how);
      if (!this.stoppedByHand) this.schedule(this.world.random.int(1, 20), () => this.start());
    });
  }

  private exit(how: ServiceExit['how']): void {
    this.app = null;
    this.world.trace.line(`${this.name} exits: ${how}`);
    afterExit(this.guard, { how, exitCode: how === 'itself' ? 1 : 0, signal: null });
  }

  private start(): void {
    const { world } = this;
    const plan = beforeStart(this.guard);
    if (this.proc.dead) return;
    world.trace.line(`${this.name} starts ${plan.run === null ? 'nothing' : world.label(plan.release)} ${plan.notes}`);
    if (plan.run !== null) this.launch(world.release(plan.release), plan.run.secrets.PASSWORD);
    this.checker.started(plan.release);
    if (this.checker.trial !== null) world.reach('start', this);
    followWeb(this.guard).catch((thrown: unknown) => world.checker.failed(`the replicas of ${this.name}`, thrown));
  }

  private launch(release: Release, password: string | undefined): void {
    const { random, sched } = this.world;
    const ownFlaw = release.flawIn === 'web' && (release.onlyOn ?? this.host.id) === this.host.id ? release.flaw : null;
    const usualFlaw = isWrongPassword(password) ? random.pick(['crashes', 'never listens'] as const) : ownFlaw;
    const isDamaged = usualFlaw === null && this.copies.damageOf(release.hash).some(({ isFatal }) => isFatal);
    const flaw = isDamaged ? 'crashes' : usualFlaw;
    if (this.world.copies === 'writable' && ownFlaw === 'crashes' && release.hash !== this.checker.committed)
      this.copies.spoil(release.hash, { isHidden: true, isFatal: false });
    const crashes = flaw === 'crashes' || this.portWanted;
    const startMs = sched.now() === 0 ? 0 : random.pick([5, 20, 50, 100, 100, 700]);
    const lifeMs = startMs + random.int(100, release.spec.soakMs + 700);
    const listensAtMs = crashes || flaw === 'never listens' ? Infinity : sched.now() + startMs;
    const failsAtMs = flaw === 'healthy, then failing' ? sched.now() + lifeMs : Infinity;
    this.app = { release, flaw, isDamaged, password, listensAtMs, failsAtMs, stopping: null };
    if (password !== undefined) this.output.set(release.hash, [`connecting with ${password}`]);
    if (this.portWanted && flaw !== 'crashes') this.output.set(release.hash, ['address already in use']);
    if (!crashes && flaw !== 'healthy, then dead') return;
    this.schedule(crashes ? startMs : lifeMs, () => {
      this.exit('itself');
      this.backoffMs = this.checker.trial === null ? Math.min(10_000, 2 * this.backoffMs) : 250;
      this.schedule(this.backoffMs, () => this.start());
    });
  }

  private watch(): void {
    const { guard } = this;
    this.watching = this.watching.then(() =>
      watchTrial(guard, { log: (line) => this.world.trace.line(`${this.name}: ${line}`) }),
    );
  }

  private guardDeps(proc: Proc, jobs: SimJobRunner): ServiceGuardDeps {
    const { world, host, service, base, runDir, replicas, runs } = this;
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
        async restartReplicas(names) {
          for (const name of names) replicas.restart(name);
        },
        restart: async () => {
          if (proc.dead) return;
          this.stoppedByHand = false;
          this.checker.restartAsked();
          this.stopThenStart('requested');
        },
        watch: async () => this.watch(),
        logTail: (release) => this.output.get(release) ?? ['starting'],
        readNote: () => this.note && JSON.stringify(this.note),
        facts: () => this.facts(),
      },
      releases: this.copies.port(proc),
      readOnlyReleases: world.copies !== 'writable',
    };
  }
}
