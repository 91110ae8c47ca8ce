/** The story of a seed: an operator reboots the hosts amid faults, repairs one that is missing, and tries once more. */
import { recordRequest } from '../../src/cluster/control/control.ts';
import type { ControlAction } from '../../src/cluster/control/control-api.ts';
import { asClusterError } from '../../src/errors.ts';
import type { Random } from '../world/random.ts';
import { nobody } from '../world/scheduler.ts';
import { RebootChecker } from './check.ts';
import type { SimMachines } from './machines.ts';
import type { Cluster, Leader, Moment } from './types.ts';

const bootTimeoutMs = 45_000;
const moments: Moment[] = ['hold', 'hold', 'reboot', 'reboot', 'accepted', 'accepted', 'boots'];

export class Story {
  /** What the story waits for, or '' at its end. */
  pending = 'the start';
  private readonly machines: SimMachines;
  private readonly cluster: Cluster;
  private readonly random: Random;
  private readonly checker: RebootChecker;
  /** The number of disturbances that have begun and not ended. */
  private unfinished = 0;

  constructor(machines: SimMachines, random: Random) {
    this.machines = machines;
    this.cluster = machines.cluster;
    this.random = random;
    this.checker = new RebootChecker(machines);
  }

  async run(): Promise<void> {
    const { machines, cluster, random, checker } = this;
    const { hostIds } = cluster;
    this.planFaults();
    this.planWork();
    this.planCloseCall();
    await this.sleep(2_500);
    await this.reboot(hostIds.length > 3 && random.chance(0.6) ? hostIds.filter(() => random.chance(0.5)) : []);
    machines.mayLoseHost = false;
    const [{ missing }, failure] = [machines, checker.ended[0]?.failure];
    const others = hostIds.filter((id) => id !== failure?.nodeId);
    // The checker objects if this begins too early.
    if (failure) await this.start(others.slice(-1));
    machines.missing = null;
    missing?.repair();
    await this.rest();
    while (failure && !machines.isCalm) await this.sleep(1_000);
    if (failure) await this.reboot([failure.nodeId]);
    await this.rest();
    this.pending = '';
  }

  private planFaults(): void {
    const { machines, cluster, random } = this;
    const { faults } = cluster;
    for (let left = random.pick([0, 0, 0, 1, 1, 2, 2, 3]); left > 0; left -= 1)
      this.aim(async (aimed) => {
        const ms = random.chance(0.08) ? random.int(20_000, 75_000) : random.int(100, 15_000);
        if (random.chance(0.25)) return this.delayCommand(ms);
        const [[name, begin], hostId] = [random.pick(faults), random.pick([aimed, random.pick(cluster.hostIds)])];
        await this.sleep(random.int(0, random.pick([0, 30, 600])));
        cluster.world.trace.line(`fault: ${name} at ${hostId} for ${ms} ms`);
        machines.disturb(ms);
        const end = begin(hostId, ms);
        await this.sleep(ms);
        end?.();
      });
  }

  /** Delays the next command, or repeats the next two until their host has returned. */
  private async delayCommand(ms: number): Promise<void> {
    const { net, trace, sched } = this.cluster.world;
    const copiesMs = Array.from({ length: 20 }, (_, at) => 700 * (at + 1));
    const deliver = (byMs: number, againMs: number[]) => {
      this.machines.disturb(Math.max(byMs, ...againMs));
      return { byMs, againMs };
    };
    const isRepeated = this.random.chance(0.5);
    trace.line(`fault: ${isRepeated ? 'repeated commands' : `a command is ${ms} ms late`}`);
    net.onCommand = () => {
      if (!isRepeated) return deliver(ms, []);
      sched.after(nobody, 0, () => Object.assign(net, { onCommand: () => deliver(0, copiesMs) }));
      return deliver(0, copiesMs);
    };
    await this.sleep(ms);
  }

  /** dpkg and the operator's requests are no faults. Some outlast the limits of the gates. */
  private planWork(): void {
    const { machines, cluster, random } = this;
    const someTime = (): Promise<void> => this.sleep(random.chance(0.15) ? 70_000 : random.int(200, 6_000));
    if (random.chance(0.25))
      this.aim(async (hostId) => {
        cluster.world.trace.line(`${hostId}: dpkg runs`);
        machines.installing.add(hostId);
        await someTime();
        machines.installing.delete(hostId);
      });
    if (random.chance(0.35))
      this.aim(async () => {
        const action = random.pick(['pause', 'pause', 'abort', 'abort', 'revert'] as const);
        await this.control(action);
        if (action === 'pause') await someTime();
      });
  }

  /** Chance alone rarely hits the short time between the gates and the reboot. */
  private planCloseCall(): void {
    const [at, begin] = this.cluster.lastVote;
    const share = this.random.fork('close call').next();
    if (share < 0.15)
      this.aim(async (hostId) => {
        const ms = this.random.pick([12_000, 12_000, 70_000]);
        this.machines.disturb(ms);
        this.cluster.world.trace.line(`fault: a quorum depends on ${hostId} for ${ms} ms`);
        const end = begin(hostId, ms);
        await this.sleep(ms);
        end?.();
      }, at);
    else if (share < 0.25) this.aim(() => this.control('pause').then(() => this.sleep(8_000)), 'hold');
  }

  /** Runs `disturb` at one moment of the first record. */
  private aim(disturb: (hostId: string) => Promise<void>, wanted = this.random.pick(moments)): void {
    const { random } = this;
    let skips = random.chance(0.4) ? 0 : random.int(0, Math.min(2, this.cluster.hostIds.length - 1));
    this.machines.onMoment.push(async (moment, hostId) => {
      if (moment !== wanted || skips-- !== 0 || this.checker.ended.length > 0) return;
      this.unfinished += 1;
      await disturb(hostId);
      this.unfinished -= 1;
    });
  }

  private async reboot(nodes: string[]): Promise<void> {
    const { checker, cluster } = this;
    const before = checker.ended.length;
    for (let tries = 1; checker.running === null && checker.ended.length === before; tries += 1) {
      const refusal = await this.start(nodes);
      if (tries === 30) return cluster.world.violate('progress', refusal);
      await this.sleep(1_000);
    }
    await this.until(() => '');
  }

  private start(nodes: string[]): Promise<string> {
    const request = { does: 'start', nodes, ifNeeded: false, bootTimeoutMs, acceptDowntime: true } as const;
    return this.atLeader(`reboot [${nodes}]`, async ({ updater }) => updater.reboots?.serve(request, 'operator'));
  }

  private control(action: ControlAction): Promise<string> {
    const id = this.checker.running?.id ?? '';
    return this.atLeader(action, async ({ journal, updater }) => {
      await journal.request(id, (now) => recordRequest(now, action, 'operator', ''));
      updater.wake();
    });
  }

  private rest(): Promise<void> {
    return this.until(() => (this.unfinished > 0 ? 'a fault' : this.cluster.findPending()));
  }

  /** Waits until no record runs and nothing is pending. */
  private async until(findPending: () => string): Promise<void> {
    for (;;) {
      const { running } = this.checker;
      const pending = running ? `${running.id} still runs: ${running.waiting?.what}` : findPending();
      if (pending === '') return;
      this.pending = pending;
      if (running?.requested === 'pause' && this.unfinished === 0) await this.control('resume');
      await this.sleep(500);
    }
  }

  /** Returns the leader's answer as text. */
  private async atLeader(what: string, work: (leader: Leader) => Promise<unknown>): Promise<string> {
    const { world } = this.cluster;
    const leader = this.cluster.leader();
    if (leader === null) return 'no leader';
    let answer = '';
    world.sched.after(leader.proc, 0, async () => {
      const error = await work(leader).then(() => null, asClusterError);
      answer = `${what}: ${error === null ? 'done' : `${error.message}: ${error.detail.seen}`}`;
      world.trace.line(`operator: ${answer}`);
      if (error?.code === 'internal') world.violate('internal', answer);
    });
    while (answer === '' && !leader.proc.dead) await this.sleep(100);
    return answer;
  }

  private sleep(ms: number): Promise<void> {
    return this.cluster.world.sched.later(nobody, ms, () => {});
  }
}
