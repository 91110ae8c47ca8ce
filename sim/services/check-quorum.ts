/** Compares each stop of a member with the truth of quorum.ts. It reads no report. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import { readMembers } from '../../src/services/assignment.ts';
import type { InstanceCommand } from '../../src/services/messages.ts';
import type { App, Daemon, Instance, Member, Quorum, QuorumChecker, World } from './types.ts';

/** The oldest answer that the leader may act on: a `status` that hangs twice, and a call that times out. */
const staleMs = 15_000;
/** The leader asks a member again if its answer has waited longer than this for the others. */
const freshMs = 1_000;

/** The first command that tells a host to stop its process. */
interface Order {
  updateId: string;
  app: App | null;
  /** The leader must know of everything that had happened by then. */
  knownUntilMs: number;
  sentAtMs: number;
}

export class SimQuorumChecker implements QuorumChecker {
  private readonly world: World;
  /** When each leader last took the hold of each instance. */
  private readonly holds = new WeakMap<Daemon, Map<Instance, number>>();
  private readonly orders = new Map<Instance, Order>();
  /** The processes that a trial has started, until it keeps them. */
  private readonly onTrial = new WeakSet<App>();
  /** By deployment: the changes of the service's leader before it, if all members were fit at its start. */
  private readonly changesBefore = new Map<string, number>();

  constructor(world: World) {
    this.world = world;
  }

  sent(by: Daemon, instance: Instance, command: InstanceCommand, updateId: string): void {
    const nowMs = this.world.sched.now();
    const holds = this.holds.get(by) ?? new Map<Instance, number>();
    if (command === 'hold') this.holds.set(by, holds.set(instance, nowMs));
    if (command !== 'activate' && command !== 'operate') return;
    const { app } = instance;
    const before = this.orders.get(instance);
    if (before?.updateId === updateId && before.app === app) return;
    const oldestMs = by.proc.frozenUntil > nowMs - staleMs ? -Infinity : nowMs - staleMs;
    const knownUntilMs = Math.max(holds.get(instance) ?? 0, oldestMs);
    this.orders.set(instance, { updateId, app, knownUntilMs, sentAtMs: nowMs });
  }

  started(instance: Instance, app: App): void {
    const { world } = this;
    const { service, checker, base, name } = instance;
    const members = world.quorums.get(service)?.members.map((one) => one.instance.host.id);
    if (members === undefined || checker.trial === null) return;
    this.onTrial.add(app);
    const known = readMembers(base).map(({ nodeId }) => nodeId);
    if (app.release.spec.quorum !== undefined && `${known}` !== `${members}`)
      world.violate('members', `${name} starts with the members [${known}]`);
  }

  stops(instance: Instance, app: App): void {
    const { world } = this;
    const quorum = world.quorums.get(instance.service);
    const member = quorum?.memberOf(instance);
    if (quorum === undefined || member === undefined) return;
    quorum.update();
    if (quorum.exists() && quorum.counts(member)) {
      const late = this.caughtUpLate(member, app) && 'the member was down at the last check';
      this.requirePermission(quorum, member, this.whyExempt(quorum, instance, app) || late);
    }
    member.fitAtMs = -Infinity;
  }

  commits(instance: Instance, { release }: Trial): void {
    const { world } = this;
    const { app, service, name } = instance;
    const member = world.quorums.get(service)?.memberOf(instance);
    if (member === undefined || app === null) return;
    this.onTrial.delete(app);
    const { quorum, soakMs } = world.release(release).spec;
    if (quorum !== undefined && world.sched.now() - member.caughtUpAtMs < soakMs)
      world.violate('caught up', `${name} commits before it has been caught up for its soak`);
  }

  begins({ id, service }: UpdateRecord): void {
    const quorum = this.world.quorums.get(service);
    quorum?.update();
    const isFit = (one: Member): boolean => quorum?.counts(one) === true && one.app?.flaw === null;
    if (!quorum?.members.every(isFit)) return;
    const isHeld = ({ instance }: Member): boolean => {
      const holder = instance.host.daemon?.node.heldBy();
      return holder?.service === service && holder.updateId !== id;
    };
    if (quorum.members.some(isHeld)) this.world.exempt('one change of leader', 'an earlier deployment holds a member');
    else this.changesBefore.set(id, quorum.changes);
  }

  ends({ id, service, outcome, target, deployment, failure }: UpdateRecord): void {
    const { world } = this;
    const quorum = world.quorums.get(service);
    const before = this.changesBefore.get(id);
    if (failure?.kind === 'quorum') world.count('gate stayed closed');
    if (quorum === undefined || before === undefined || deployment?.quorum === undefined) return;
    if (outcome !== 'committed' || world.releases.get(target.buildHash)?.flaw) return;
    const changes = quorum.changes - before;
    if (quorum.members.length < 3 || changes === 0) return;
    if (changes === 1) world.count('leader changed once');
    else
      world.violateIfCalm(
        { service, id },
        'one change of leader',
        `${id} changes the leader of ${service} ${changes} times`,
      );
  }

  isAllowedToStay(instance: Instance): boolean {
    const quorum = this.world.quorums.get(instance.service);
    if (quorum === undefined) return false;
    const isSound = (one: Member): boolean => quorum.counts(one) && one.app?.flaw === null;
    const others = quorum.members.filter((one) => one.instance !== instance);
    // A member that runs no process can always be changed.
    if (instance.app === null) return false;
    return others.length > 0 && (instance.app.flaw === 'no status' || others.filter(isSound).length < quorum.majority);
  }

  private whyExempt(quorum: Quorum, instance: Instance, app: App): string | false {
    const { world } = this;
    const record = world.checker.running.get(instance.service);
    const order = this.orders.get(instance);
    const { action, options } = world.checker.requestOf(order?.updateId ?? '') ?? {};
    // The rollback of a trial needs no permission. A release that the floor has kept is no longer on trial.
    if (this.onTrial.has(app) && instance.checker.request?.verb !== 'activate' && order?.app !== app)
      return 'the rollback of a trial';
    if (quorum.members.length === 1 || options?.acceptDowntime) return 'one member, or accepted downtime';
    if (action === 'stop' || action === 'remove') return 'the service ends';
    // A service that was never deployed, or has been stopped or removed, has no quorum to keep.
    const definition = world.definition(instance.service);
    if (definition?.stopped || (definition?.current == null && (record?.revertBegun || record?.kind !== 'update')))
      return 'the service ends';
    const releases = [world.releases.get(record?.target.buildHash ?? ''), app.release];
    return releases.every((release) => release?.spec.quorum === undefined) && 'neither release has `quorum`';
  }

  /** A process that first caught up after the leader's last check was down then, so its stop needed no permission. */
  private caughtUpLate({ instance, caughtUpAtMs }: Member, app: App): boolean {
    const order = this.orders.get(instance);
    if (order?.app !== app || caughtUpAtMs === Infinity) return false;
    return caughtUpAtMs > Math.max(order.knownUntilMs, order.sentAtMs - freshMs);
  }

  /** A member that has failed since the leader's last check still counts, unless we have stopped it. */
  private requirePermission(quorum: Quorum, member: Member, exemption: string | false): void {
    const { world } = this;
    const { instance } = member;
    const { name, service } = instance;
    const { knownUntilMs = world.sched.now() - 1 } = this.orders.get(instance) ?? {};
    const others = quorum.members.filter((one) => one !== member);
    const fit = others.filter(({ fitAtMs }) => fitAtMs > knownUntilMs).length;
    world.count('member stopped');
    if (fit < quorum.majority)
      world.violate(
        'quorum',
        `${name} is stopped while ${fit} of the other ${others.length} members are up`,
        exemption,
      );
    if (member.willingAtMs <= knownUntilMs)
      world.violate('quorum', `${name} is stopped although its status objects or gives no answer`, exemption);
    if (exemption || !this.changesBefore.has(world.checker.running.get(service)?.id ?? '')) return;
    const changing = others.find((one) => one.instance.checker.trial !== null);
    if (changing !== undefined)
      world.violateIfCalm(service, 'atOnce', `${name} is stopped during the trial of another member`);
    const hasSuccessor = others.every(({ app }) => app?.flaw === null);
    if (quorum.leader === member && quorum.stepDown === 'works' && hasSuccessor)
      world.violateIfCalm(service, 'hand-over', `${name} is stopped while it leads its service`);
  }
}
