/**
 * Connects the stories of moves to the world of services, whose checkers all stay on.
 * - story.ts, faults.ts: the user; the faults
 * - data.ts, tasks.ts: the models of the data and of the hosts' tasks
 * - check-data.ts, check-visitors.ts: the checkers. This file adds the state at rest
 */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { isMoving } from '../../src/deploy/snapshots/move/state.ts';
import type { ServiceGuardDeps, SnapshotRunner } from '../../src/guard/service/ports.ts';
import type { Pass } from '../../src/ports/moves.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { InstanceCommand } from '../../src/services/messages.ts';
import { assignedProcesses } from '../services/check-processes.ts';
import type { Daemon, Instance, World } from '../services/types.ts';
import type { Proc } from '../world/scheduler.ts';
import { homeOf, SimDataChecker } from './check-data.ts';
import { fateOfRequest, SimVisitors } from './check-visitors.ts';
import { SimData } from './data.ts';
import { SimTasks, type Transfers } from './tasks.ts';
import type { Moves } from './types.ts';

const repeatable: InstanceCommand[] = ['seal', 'unseal', 'startSnapshotTask', 'stopSnapshotTask'];

export class SimMoves implements Moves<Instance, Daemon>, Transfers {
  readonly world: World;
  readonly data = new SimData();
  readonly senders: Transfers['senders'] = new Map();
  readonly checker: SimDataChecker;
  /** The commands of moves that daemons have received, for the fault that repeats them. */
  readonly commands: { daemon: Daemon; service: string; command: InstanceCommand; request: object }[] = [];
  /** The user aborts a first move while it seals, and the commands of moves arrive again and again. */
  readonly repeatsCommands: boolean;
  hasHadFault = false;
  /** Each pass takes longer than most clients wait. */
  isSlow = false;
  private readonly visitors: SimVisitors;

  constructor(world: World) {
    this.world = world;
    this.repeatsCommands = world.random.fork('repeated commands').chance(0.12);
    this.checker = new SimDataChecker(world, this.data);
    this.visitors = new SimVisitors(world);
  }

  passMs(pass: Pass): number {
    if (this.isSlow) return 65_000;
    return this.world.random.pick(pass === 'hot' ? [100, 100, 800, 800, 5_000] : [100, 100, 400, 2_000]);
  }

  tasksOf(instance: Instance, proc: Proc, guard: () => ServiceGuardDeps): SnapshotRunner {
    return new SimTasks(instance, proc, guard, this);
  }

  starts(instance: Instance, what: string): void {
    this.checker.starts(instance, what);
  }

  receives(daemon: Daemon, service: string, command: InstanceCommand, request: object): void {
    if (repeatable.includes(command)) this.commands.push({ daemon, service, command, request });
  }

  routed(instance: Instance): void {
    if (this.entriesOf(instance.service).includes(instance)) this.visit(instance);
  }

  diskChanged(instance: Instance, change: string, path: string): void {
    if (change === 'unlink' && path.endsWith('/sealed')) this.checker.unsealed(instance);
  }

  deletes(instance: Instance): void {
    this.data.on(instance).state = new Set();
  }

  hasLeft(instance: Instance): boolean {
    return this.checker.hasLeft(instance);
  }

  /** Writes and visits until the run ends. */
  start(): void {
    const { world } = this;
    this.checker.tick();
    for (const service of world.features.domains ? world.services : [])
      for (const instance of this.entriesOf(service)) this.visit(instance);
    const isBusy = !this.isSlow && world.services.some((service) => isMoving(world.definition(service)));
    world.after(isBusy ? world.random.int(20, 200) : 500, () => this.start());
  }

  /** Whether the committed release fails on the host of the service. */
  isFlawedAtHome(service: string): boolean {
    const { world } = this;
    const { flaw, onlyOn } = world.releases.get(world.definition(service)?.current ?? '') ?? {};
    return Boolean(flaw) && onlyOn === homeOf(world, service)?.host.id;
  }

  /** Returns the first thing that a move has left unfinished, or ''. */
  findPending(): string {
    return (
      this.world.services.map((one) => this.findUnfinished(one) || this.checker.findPending(one)).find(Boolean) ?? ''
    );
  }

  private findUnfinished(service: string): string {
    const { world } = this;
    const definition = world.definition(service);
    const home = homeOf(world, service);
    if (isMoving(definition)) return `the move of ${service} is still ${definition?.move?.latest.phase}`;
    const holding = world.instancesOf(service).find(({ proxy }) => proxy.site?.hold);
    if (holding !== undefined) return `${holding.name} still holds requests`;
    const last = this.deploymentsOfUsers(service).at(-1);
    if (last?.deployment?.action === 'stop' && last.outcome === 'committed' && !definition?.stopped)
      return `${service} is started, although its user has stopped it`;
    if (home === undefined || this.mayBeStopped(service) || this.isFlawedAtHome(service)) return '';
    if (definition?.stopped) return `${service} is stopped, although no user has asked for that`;
    const { committed } = home.checker;
    if (committed === emptyRelease) return `${home.name} has no release`;
    if (assignedProcesses(home, committed).web && home.illness() !== '') return `${home.name} does not serve`;
    const drift = world.features.processes ? world.processes.findDrift(home, false) : '';
    if (drift !== '') return `${home.name} ${drift}`;
    const silent = world.features.domains && this.entriesOf(service).find((one) => fateOfRequest(one) !== 'answered');
    return silent ? `${silent.name} does not answer visitors` : '';
  }

  /** The deployments that users have begun, oldest first. */
  private deploymentsOfUsers(service: string): Omit<UpdateRecord, 'tasks'>[] {
    const { ended, running, requests } = this.world.checker;
    return [...ended, ...running.values()].filter((one) => one.service === service && requests.has(one.startedBy));
  }

  /** A user has begun to stop or to remove the service, and has not started it since. */
  private mayBeStopped(service: string): boolean {
    const all = this.deploymentsOfUsers(service);
    const stoppedAt = all.findLastIndex(({ deployment }) => ['stop', 'remove'].includes(deployment?.action ?? ''));
    return (
      stoppedAt >
      all.findLastIndex(({ deployment, outcome }) => deployment?.action === 'start' && outcome === 'committed')
    );
  }

  private visit(instance: Instance): void {
    const { service } = instance;
    const isVisited = this.world.definition(service)?.move !== undefined && !this.mayBeStopped(service);
    if (isVisited) this.visitors.visit(instance, this.whyUnanswered(service));
    else this.visitors.forget(instance);
  }

  private entriesOf(service: string): Instance[] {
    const home = homeOf(this.world, service);
    return this.world.instancesOf(service).filter((one) => one === home || this.hasLeft(one));
  }

  private whyUnanswered(service: string): string | false {
    const { world } = this;
    if (this.hasHadFault) return 'a fault has happened';
    if (this.isSlow) return 'the user has accepted downtime';
    const hasFlaw = [...world.releases.values()].some(({ spec, flaw }) => spec.name === service && flaw !== null);
    return hasFlaw && 'the release fails on the target';
  }
}
