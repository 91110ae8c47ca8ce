/** A model of the service manager's replicas, for one instance in one boot. The real guard decides about each start. */

import { readProcess } from '../../src/guard/service/files.ts';
import type { ServiceGuardDeps } from '../../src/guard/service/ports.ts';
import { isCurrent, readSelection } from '../../src/guard/service/replicas.ts';
import { afterExit, type ServiceExit } from '../../src/guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../src/guard/service/start/replica-start.ts';
import type { StartPlan } from '../../src/guard/service/start/start.ts';
import type { Event, Proc } from '../world/scheduler.ts';
import type { Release } from './applications.ts';
import type { Instance, ReplicaApp, Replicas } from './types.ts';

export class SimReplicas implements Replicas {
  readonly running = new Map<string, ReplicaApp>();
  readonly recycling = new Map<string, ReplicaApp>();
  readonly launching = new Set<string>();
  /** By each replica whose slow guard runs: the requests to restart it that wait for that guard. */
  private readonly waiting = new Map<string, (() => boolean)[]>();
  private readonly launchedAtMs = new Map<string, number>();
  private readonly instance: Instance;
  private readonly proc: Proc;
  private readonly guard: () => ServiceGuardDeps;
  /** The next start or exit of each replica. */
  private readonly next = new Map<string, Event>();

  constructor(instance: Instance, proc: Proc, guard: () => ServiceGuardDeps) {
    this.instance = instance;
    this.proc = proc;
    this.guard = guard;
  }

  restart(name: string, isDue: () => boolean): void {
    const { world } = this.instance;
    const app = this.running.get(name);
    if (this.proc.dead || app?.isStopping) return;
    const waiting = this.waiting.get(name);
    if (waiting !== undefined) return void waiting.push(isDue);
    if (app !== undefined && world.features.slowStarts && this.isUpToDate(name))
      world.violate('one start', `${this.instance.name} restarts ${name}, which is up to date`);
    if (app !== undefined) app.isStopping = true;
    const stopMs = app?.release.slowReplicas ? app.stopMs : world.random.pick([1, 30, 30, 200]);
    this.schedule(name, stopMs, () => {
      this.exit(name, 'requested');
      this.schedule(name, world.random.int(1, 20), () => this.start(name, 250));
    });
    if (app?.isSingleton) world.reach('singleton stops', this.instance);
  }

  crash(name: string, backoffMs = 250): void {
    if (this.running.get(name)?.isStopping !== false) return;
    this.schedule(name, 0, () => {
      this.instance.world.processes.crashes(this.instance, name);
      this.exit(name, 'itself');
      const pauseMs = this.instance.checker.trial === null ? Math.min(10_000, 2 * backoffMs) : 250;
      this.schedule(name, pauseMs, () => this.start(name, pauseMs));
    });
  }

  shutDown(isOrderly: boolean): void {
    if (isOrderly) for (const name of this.running.keys()) this.exit(name, 'by-hand');
    this.running.clear();
    this.recycling.clear();
    this.launching.clear();
  }

  illness(name: string): string {
    const app = this.running.get(name);
    if (app === undefined) return 'not running';
    return this.instance.world.sched.now() >= app.failsAtMs ? 'exit code 1' : '';
  }

  private isUpToDate(name: string): boolean {
    const guard = this.guard();
    const wanted = readSelection(guard, readProcess(guard)).wanted.find((one) => one.name === name);
    return wanted !== undefined && isCurrent(wanted, readProcess(guard, name));
  }

  private schedule(name: string, ms: number, act: () => void): void {
    const { sched } = this.instance.world;
    const before = this.next.get(name);
    if (before !== undefined) sched.cancel(before);
    this.next.set(name, sched.after(this.proc, ms, act));
  }

  private recycle(name: string, app: ReplicaApp): void {
    const { world } = this.instance;
    world.count('worker recycled');
    this.recycling.set(name, app);
    this.exit(name, 'itself');
    this.schedule(name, world.random.pick([250, 1_500]), () => this.start(name, 250));
  }

  private exit(name: string, how: ServiceExit['how']): void {
    if (!this.running.delete(name)) return;
    const { trace, sched, features } = this.instance.world;
    const ranMs = sched.now() - (this.launchedAtMs.get(name) ?? 0);
    const recycles = this.recycling.has(name);
    trace.line(`${this.instance.name} ${name} exits: ${recycles ? 'to recycle' : how}`);
    // An early exit is a crash whatever its code.
    const exitCode = how !== 'itself' || recycles || (features.busy && ranMs < 5_000) ? 0 : 1;
    afterExit(this.guard(), { how, exitCode, signal: null, ranMs }, name);
  }

  private start(name: string, backoffMs: number): void {
    if (this.instance.world.features.slowStarts) this.startSlowly(name, backoffMs);
    else this.follow(name, beforeReplicaStart(this.guard(), name), backoffMs);
  }

  private startSlowly(name: string, backoffMs: number): void {
    const { random } = this.instance.world;
    const waiting: (() => boolean)[] = [];
    this.waiting.set(name, waiting);
    this.schedule(name, random.pick([1, 100, 300]), () => {
      const plan = beforeReplicaStart(this.guard(), name);
      this.launching.add(name);
      this.schedule(name, random.pick([1, 100, 400]), () => {
        this.launching.delete(name);
        this.waiting.delete(name);
        this.follow(name, plan, backoffMs);
        if (waiting.some((isDue) => isDue())) this.restart(name, () => true);
      });
    });
  }

  private follow(name: string, { run, release, why }: StartPlan, backoffMs: number): void {
    const { world } = this.instance;
    if (this.proc.dead) return;
    world.trace.line(`${this.instance.name} ${name} starts ${run === null ? `nothing: ${why}` : world.label(release)}`);
    if (run !== null) this.launch(name, world.release(release), run.secrets.PASSWORD, backoffMs);
    this.recycling.delete(name);
  }

  private launch(name: string, release: Release, password: string | undefined, backoffMs: number): void {
    const { world, host } = this.instance;
    const { random, sched } = world;
    const [process = ''] = name.split('.');
    const { singleton = false, stopMs = 0 } = release.spec.processes?.[process] ?? {};
    const flaw = release.flawIn === process && (release.onlyOn ?? host.id) === host.id ? release.flaw : null;
    const fails = flaw === 'crashes' || flaw === 'hangs' || flaw === 'never listens';
    const lifeMs = fails ? random.pick([5, 20, 100]) : random.int(100, release.spec.soakMs + 1_500);
    const failsAtMs = flaw === null ? Infinity : sched.now() + (fails ? 0 : lifeMs);
    const before = this.recycling.get(name);
    const times = { startedAtMs: before?.release === release ? before.startedAtMs : sched.now(), failsAtMs, stopMs };
    const app = { process, release, flaw, password, ...times, isSingleton: singleton, isStopping: false };
    this.running.set(name, app);
    this.launchedAtMs.set(name, sched.now());
    if (world.features.busy && flaw === null)
      this.schedule(name, random.int(5_000, 7_500), () => this.recycle(name, app));
    world.oneWay.starts(this.instance, release, name);
    world.moves?.starts(this.instance, name);
    world.processes.started(this.instance, name, app);
    if (flaw === 'crashes' || flaw === 'healthy, then dead')
      this.schedule(name, lifeMs, () => this.crash(name, backoffMs));
  }
}
