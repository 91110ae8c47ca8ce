/** A model of the service manager's units of `web`, for one instance in one boot: the one in place, and the two slots. */

import { readProcess } from '../../src/guard/service/files.ts';
import type { ServiceGuardDeps } from '../../src/guard/service/ports.ts';
import { followWeb } from '../../src/guard/service/requests/replica-requests.ts';
import { followSlot } from '../../src/guard/service/slots/slot-requests.ts';
import { placeOf } from '../../src/guard/service/slots/stored-slots.ts';
import { afterExit, type ServiceExit } from '../../src/guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../src/guard/service/start/replica-start.ts';
import { beforeStart } from '../../src/guard/service/start/start.ts';
import { killedForMemory } from '../../src/services/out-of-memory.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import type { Event, Proc } from '../world/scheduler.ts';
import type { Release } from './applications.ts';
import { isWrongPassword } from './check-secrets.ts';
import { holderOfInnerPort } from './inner-port.ts';
import { greedMs } from './surroundings.ts';
import type { App, Instance, Web } from './types.ts';

export class SimWeb implements Web {
  readonly apps = new Map<Upstream, App>();
  current: Upstream = 'web';
  private readonly instance: Instance;
  private readonly proc: Proc;
  private readonly guard: () => ServiceGuardDeps;
  /** The next start or exit of each unit. */
  private readonly next = new Map<Upstream, Event>();
  private readonly backoffsMs = new Map<Upstream, number>();

  constructor(instance: Instance, proc: Proc, guard: () => ServiceGuardDeps) {
    this.instance = instance;
    this.proc = proc;
    this.guard = guard;
  }

  startAfter(ms: number, unit: Upstream = 'web'): void {
    this.schedule(unit, ms, () => (unit === 'web' ? this.start() : this.startSlot(unit)));
  }

  restart(unit: Upstream, how: ServiceExit['how']): void {
    const { world } = this.instance;
    const app = this.apps.get(unit);
    if (this.proc.dead || app?.stopping) return;
    if (app !== undefined) {
      if (how === 'requested') for (const one of [world.overlap, world.members]) one.stops(this.instance, app);
      app.stopping = how;
    }
    this.backoffsMs.delete(unit);
    this.schedule(unit, app?.release.slowToStop ? app.release.spec.stopMs : world.random.int(1, 30), () => {
      this.exit(unit, how);
      if (!this.instance.stoppedManually || (unit !== 'web' && how === 'requested'))
        this.startAfter(world.random.int(1, 20), unit);
    });
  }

  crash(): void {
    const unit = this.current;
    if (this.apps.get(unit)?.stopping === null) this.schedule(unit, 0, () => this.die(unit));
  }

  shutDown(isOrderly: boolean): void {
    if (isOrderly) for (const unit of this.apps.keys()) this.exit(unit, 'by-hand');
    this.apps.clear();
  }

  private schedule(unit: Upstream, ms: number, act: () => void): void {
    const { sched } = this.instance.world;
    const before = this.next.get(unit);
    if (before !== undefined) sched.cancel(before);
    this.next.set(unit, sched.after(this.proc, ms, act));
  }

  private exit(unit: Upstream, how: ServiceExit['how'], details: Partial<ServiceExit> = {}): void {
    const late = how === 'requested' && this.apps.get(unit)?.release.slowToStop && ({ timedOut: true } as const);
    if (!this.apps.delete(unit)) return;
    const slot = unit === 'web' ? undefined : unit;
    this.instance.world.trace.line(`${this.instance.name}${slot === undefined ? '' : ` ${slot}`} exits: ${how}`);
    afterExit(this.guard(), { how, exitCode: how === 'itself' ? 1 : 0, signal: null, ...late, ...details }, slot);
  }

  private die(unit: Upstream, isForMemory = false): void {
    const { checker, surroundings } = this.instance;
    if (isForMemory) surroundings.countKill();
    this.exit(
      unit,
      'itself',
      isForMemory ? { exitCode: null, signal: 'SIGKILL', ...killedForMemory({ cause: 'host' }) } : {},
    );
    const backoffMs = checker.trial === null ? Math.min(10_000, 2 * (this.backoffsMs.get(unit) ?? 250)) : 250;
    this.backoffsMs.set(unit, backoffMs);
    this.startAfter(backoffMs, unit);
  }

  private start(): void {
    const { world, name, checker } = this.instance;
    const plan = beforeStart(this.guard());
    if (this.proc.dead) return;
    const start = world.features.domains ? readProcess(this.guard()) : null;
    const waits = placeOf(start) === 'leaving';
    this.current = start?.slot ?? 'web';
    const inSlot = this.current === 'web' ? 'nothing' : `${world.label(plan.release)} in ${this.current}`;
    const what = waits ? 'after its slots have ended' : plan.run === null ? inSlot : world.label(plan.release);
    world.trace.line(`${name} starts ${what} ${plan.notes}`);
    if (plan.run !== null) this.launch('web', world.release(plan.release), plan.run.secrets.PASSWORD);
    if (!waits) checker.started(plan.release);
    if (checker.trial !== null) world.reach('start', this.instance);
    followWeb(this.guard()).catch((thrown: unknown) => world.checker.failed(`the replicas of ${name}`, thrown));
  }

  private startSlot(slot: Upstream): void {
    const { world, name, checker } = this.instance;
    const { run, release, why } = beforeReplicaStart(this.guard(), slot);
    if (this.proc.dead) return;
    world.trace.line(`${name} ${slot} starts ${run === null ? `nothing: ${why}` : world.label(release)}`);
    if (run !== null) checker.slotStarted(this.launch(slot, world.release(release), run.secrets.PASSWORD));
    if (run !== null && slot !== this.current) world.reach('starts beside', this.instance);
    followSlot(this.guard()).catch((thrown: unknown) => world.checker.failed(`${slot} of ${name}`, thrown));
  }

  private launch(unit: Upstream, release: Release, password: string | undefined): App {
    const { world, host, copies, checker, output, portWanted, surroundings } = this.instance;
    const { random, sched } = world;
    const ownFlaw = release.flawIn === 'web' && (release.onlyOn ?? host.id) === host.id ? release.flaw : null;
    const usualFlaw = isWrongPassword(password) ? random.pick(['crashes', 'never listens'] as const) : ownFlaw;
    const isDamaged = usualFlaw === null && copies.damageOf(release.hash).some(({ isFatal }) => isFatal);
    const flaw = isDamaged ? 'crashes' : usualFlaw;
    if (world.copies === 'writable' && ownFlaw === 'crashes' && release.hash !== checker.committed)
      copies.spoil(release.hash, { isHidden: true, isFatal: false });
    const collides = release.innerServer === 'exits' && holderOfInnerPort(this.instance) !== undefined;
    const isNew = release.hash !== checker.committed;
    const lacksMemory = (ownFlaw !== null && release.greed === 'memory') || (isNew && !surroundings.fitsBeside());
    const lacksDatabase = isNew && release.exitsWithoutDatabase && surroundings.isDatabaseDown();
    const crashes = flaw === 'crashes' || portWanted || collides || lacksMemory || lacksDatabase;
    const startsMs = world.features.defaultTimes ? [20, 100, 700, 700, 2_500, 8_000] : [5, 20, 50, 100, 100, 700];
    const startMs = sched.now() <= (unit === 'web' ? 0 : 60) ? 0 : random.pick(startsMs);
    // A process beside proves nothing until its host switches, so some fail only then.
    const waitMs = unit === 'web' ? 0 : random.pick([0, 400, 400, 1_500]);
    const lifeMs = startMs + waitMs + random.int(100, release.spec.soakMs + 700);
    const listensAtMs = crashes || flaw === 'never listens' ? Infinity : sched.now() + startMs;
    const failsAtMs = flaw === 'healthy, then failing' ? sched.now() + lifeMs : Infinity;
    const isInnerLate = release.innerServer === 'random' && random.chance(0.8);
    const times = {
      launchedAtMs: sched.now(),
      startMs,
      listensAtMs,
      failsAtMs,
      innerAtMs: listensAtMs + (isInnerLate ? 1_500 : 0),
    };
    const app: App = { unit, release, flaw, isDamaged, password, ...times, stopping: null };
    this.apps.set(unit, app);
    world.members.started(this.instance, app);
    world.oneWay.starts(this.instance, release, unit);
    world.moves?.starts(this.instance, unit);
    // As in the journal, the lines of earlier starts stay.
    const write = (line: string) => output.set(release.hash, [...(output.get(release.hash) ?? []), line].slice(-3));
    if (password !== undefined) write(`connecting with ${password}`);
    if ((portWanted || collides) && flaw !== 'crashes') write('address already in use');
    if (lacksMemory) this.schedule(unit, startMs + greedMs, () => this.die(unit, true));
    else if (crashes || flaw === 'healthy, then dead')
      this.schedule(unit, crashes ? startMs : lifeMs, () => this.die(unit));
    return app;
  }
}
