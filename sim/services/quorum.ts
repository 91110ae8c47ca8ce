/** A model of a replicated product, for one service: who leads, who has caught up, and what its commands say. */
import { type QuorumRequest, type QuorumResult, quorumLimitsMs } from '../../src/services/service-host.ts';
import type { Proc } from '../world/scheduler.ts';
import { type App, type Instance, type Member, type Quorum, required, type Trouble, type World } from './types.ts';

const updateEveryMs = 100;
export const undeclaredQuorum = 'its health needs a quorum, but it has no `quorum`';

const answer = (status: QuorumResult['status'], problem = ''): QuorumResult => ({ status, problem, output: [] });

export class SimQuorum implements Quorum {
  readonly members: Member[];
  readonly majority: number;
  readonly stepDown: Quorum['stepDown'];
  leader: Member | null = null;
  changes = 0;
  private readonly world: World;
  /** As with etcd, the health check fails without a quorum, so the first member waits for the others. */
  private readonly healthNeedsQuorum: boolean;
  private electedAtMs = Infinity;
  private noLeaderUntilMs = 0;
  /** The members whose `status` has not reported the election that is under way. */
  private unaware = new Set<Member>();
  /** The processes on trial that have failed a health check since the last leader was lost. */
  private readonly failedInElection = new Map<Instance, App>();

  constructor(world: World, instances: Instance[]) {
    const { random } = world;
    const never = { fitAtMs: -Infinity, willingAtMs: -Infinity, caughtUpAtMs: Infinity, syncedAtMs: Infinity };
    this.world = world;
    this.members = instances.map((instance) => ({ instance, app: null, troubles: [], ...never }));
    this.majority = Math.floor(instances.length / 2) + 1;
    this.healthNeedsQuorum = random.chance(0.5);
    this.stepDown = random.chance(0.7) ? 'works' : random.pick(['absent', 'absent', 'absent', 'fails', 'does nothing']);
    const traits = { healthNeedsQuorum: this.healthNeedsQuorum, stepDown: this.stepDown };
    world.trace.line(`members ${instances.map(({ name }) => name)}: ${JSON.stringify(traits)}`);
    const tick = (): void => {
      this.update();
      world.after(updateEveryMs, tick);
    };
    world.after(1, tick);
  }

  memberOf(instance: Instance): Member | undefined {
    return this.members.find((one) => one.instance === instance);
  }

  counts({ syncedAtMs }: Member): boolean {
    return syncedAtMs <= this.nowMs;
  }

  exists(): boolean {
    return this.members.filter((one) => this.counts(one)).length >= this.majority;
  }

  update(): void {
    const { nowMs, world } = this;
    const voters = this.members.filter((one) => this.votes(one));
    const hasVotes = voters.length >= this.majority && nowMs >= this.noLeaderUntilMs;
    if (this.leader !== null && (!hasVotes || !voters.includes(this.leader) || isReplaced(this.leader)))
      this.lead(null);
    for (const member of this.members) {
      const lags = member !== this.leader && member.troubles.includes('lags');
      const isCutShort = this.leader === null && !this.counts(member);
      if (isReplaced(member)) member.caughtUpAtMs = Infinity;
      if (!voters.includes(member) || isReplaced(member) || lags || isCutShort) member.syncedAtMs = Infinity;
      else if (member.syncedAtMs === Infinity) member.syncedAtMs = nowMs + this.pickMs([20, 100, 100, 600]);
      member.app = member.instance.app;
    }
    if (this.leader === null) this.elect(hasVotes ? voters : []);
    for (const member of this.members) {
      if (this.isCaughtUp(member)) member.caughtUpAtMs = Math.min(member.caughtUpAtMs, nowMs);
      if (this.whyMute(member) !== '') continue;
      if (this.counts(member)) member.fitAtMs = nowMs;
      if (!member.troubles.includes('objects')) member.willingAtMs = nowMs;
    }
    for (const { instance, app, troubles } of this.members) {
      if (app === null || instance.checker.trial === null) continue;
      const sound = this.members.filter((one) => one.app === app || one.app?.flaw === null);
      if (this.healthNeedsQuorum && app.release.spec.quorum === undefined && sound.length < this.majority)
        world.checker.mistaken.set(app.release.hash, undeclaredQuorum);
      const isHindered =
        troubles.some((one) => one !== 'objects') ||
        this.isCutOff(instance) ||
        (this.members.length === 1 && nowMs < this.noLeaderUntilMs);
      if (isHindered) world.checker.mistaken.set(app.release.hash, 'the member was hindered');
    }
  }

  illness(instance: Instance): string {
    const member = this.memberOf(instance);
    if (!this.healthNeedsQuorum || member === undefined) return '';
    this.update();
    return this.isCaughtUp(member) ? '' : 'HTTP status 503';
  }

  failedCheck(instance: Instance): void {
    const { app, checker } = instance;
    if (this.leader === null && app !== null && checker.trial !== null) this.failedInElection.set(instance, app);
  }

  run(instance: Instance, caller: Proc, request: QuorumRequest): Promise<QuorumResult> {
    const { world } = this;
    const member = required(this.memberOf(instance), `member ${instance.name}`);
    this.update();
    const [ms, result] = request.command === 'status' ? this.status(member) : this.handOver(member, request.to);
    return world.sched.later(caller, ms, () => result);
  }

  afflict(instance: Instance, trouble: Trouble): () => void {
    const { troubles } = this.memberOf(instance) ?? { troubles: [] as Trouble[] };
    troubles.push(trouble);
    return () => void troubles.splice(troubles.indexOf(trouble), 1);
  }

  holdElection(ms: number): void {
    this.noLeaderUntilMs = this.nowMs + ms;
  }

  private get nowMs(): number {
    return this.world.sched.now();
  }

  /** The members of a prepared state have found each other long ago. */
  private pickMs(from: number[]): number {
    return this.nowMs <= 1 + updateEveryMs ? 0 : this.world.random.pick(from);
  }

  private isCutOff({ host }: Instance): boolean {
    const { members, world } = this;
    const reaches = ({ instance }: Member): boolean =>
      instance.host !== host && world.net.both(host.id, instance.host.id);
    return members.length > 1 && world.net.blocked.size > 0 && !members.some(reaches);
  }

  private responds(app: App | null): app is App {
    return app?.stopping === null && app.listensAtMs <= this.nowMs && this.nowMs < app.failsAtMs;
  }

  private votes({ instance }: Member): boolean {
    const { app, service } = instance;
    if (!this.responds(app) || app.flaw === 'hangs' || app.flaw === 'never catches up') return false;
    return !this.isCutOff(instance) && !this.world.outages.has(service);
  }

  private isCaughtUp(member: Member): boolean {
    return this.leader !== null && this.counts(member) && this.exists();
  }

  /** A member that has the data wins. */
  private elect(voters: Member[]): void {
    if (voters.length === 0) this.electedAtMs = Infinity;
    else if (this.electedAtMs === Infinity) this.electedAtMs = this.nowMs + this.pickMs([100, 100, 400]);
    if (this.nowMs < this.electedAtMs) return;
    const synced = voters.filter((one) => this.counts(one));
    this.noteUnseenElection(synced);
    this.lead(this.world.random.pick(synced.length > 0 ? synced : voters));
  }

  /** A health check has failed in it, while another member seems to have been caught up throughout. */
  private noteUnseenElection(synced: Member[]): void {
    if (!this.healthNeedsQuorum) return;
    for (const [instance, app] of this.failedInElection) {
      if (synced.some((other) => other.instance !== instance && this.unaware.has(other)))
        this.world.checker.mistaken.set(app.release.hash, 'an election lay between two runs of `status`');
    }
  }

  private lead(member: Member | null): void {
    if (this.leader !== null) this.changes += 1;
    const { name } = required(member ?? this.leader ?? undefined, 'leader').instance;
    this.world.trace.line(`${name} ${member === null ? 'no longer leads' : 'leads'} its service`);
    this.leader = member;
    this.unaware = new Set(member === null ? this.members : []);
    this.failedInElection.clear();
    this.electedAtMs = Infinity;
    if (member !== null) member.syncedAtMs = this.nowMs;
  }

  private whyMute({ instance: { app }, troubles }: Member): '' | 'hangs' | 'fails' {
    if (troubles.includes('status hangs') || app?.flaw === 'hangs') return 'hangs';
    return !this.responds(app) || troubles.includes('status fails') || app.flaw === 'no status' ? 'fails' : '';
  }

  /** The answer is as old as the command is slow. */
  private status(member: Member): [number, QuorumResult] {
    const mute = this.whyMute(member);
    this.unaware.delete(member);
    if (mute === 'hangs') return [quorumLimitsMs.status, answer(null, 'no answer in time')];
    const ms = this.world.random.pick([2, 10, 10, 120]);
    if (mute === 'fails') return [ms, answer(null, 'exit code 1')];
    const objection = member.troubles.includes('objects') && { mayStop: false };
    return [ms, answer({ leader: member === this.leader, caughtUp: this.isCaughtUp(member), ...objection })];
  }

  /** The leadership may move after the command has ended. */
  private handOver(member: Member, to: string): [number, QuorumResult] {
    const { world, stepDown } = this;
    const successor = this.members.find(({ instance }) => instance.host.id === to);
    world.trace.line(`${member.instance.name} steps down for ${to}: ${stepDown}`);
    if (stepDown === 'fails' || successor === undefined) return [10, answer(null, 'exit code 1')];
    world.after(world.random.pick([5, 5, 300, 1_500]), () => {
      this.update();
      if (stepDown === 'works' && this.leader === member && this.counts(successor)) this.lead(successor);
    });
    return [10, answer(null)];
  }
}

const isReplaced = ({ app, instance }: Member): boolean => app !== instance.app;
