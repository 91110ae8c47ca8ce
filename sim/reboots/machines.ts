/** Root's side of a reboot: its acceptance, the shutdown some time later, and a boot that may not succeed. */
import { noteExemption } from '../exemptions.ts';
import type { Random } from '../world/random.ts';
import { nobody } from '../world/scheduler.ts';
import type { Cluster, Machines, Moment } from './types.ts';

/** After a fault, the hosts have recovered when they have had time to boot and to elect a leader. */
const recoverMs = 15_000;

export class SimMachines implements Machines {
  readonly cluster: Cluster;
  /** The hosts on which dpkg runs. */
  readonly installing = new Set<string>();
  readonly onMoment: Machines['onMoment'] = [];
  /** The host that stays off or unhealthy until an operator repairs it. */
  missing: { hostId: string; repair(): void } | null = null;
  mayLoseHost: boolean;
  private readonly random: Random;
  private recoveredAtMs = 0;
  /** By host: the boot in which root last accepted a reboot. */
  private readonly requests = new Map<string, string | null>();

  constructor(random: Random, open: (machines: Machines) => Cluster) {
    this.random = random;
    this.mayLoseHost = random.chance(0.25);
    this.cluster = open(this);
  }

  get isCalm(): boolean {
    return this.cluster.world.sched.now() >= this.recoveredAtMs;
  }

  disturb(forMs: number): void {
    this.recoveredAtMs = Math.max(this.recoveredAtMs, this.cluster.world.sched.now() + forMs + recoverMs);
  }

  reach(moment: Moment, hostId: string): void {
    for (const listener of this.onMoment) listener(moment, hostId);
  }

  violateIfCalm(promise: string, text: string): void {
    if (this.isCalm) this.cluster.world.violate(promise, text);
    else noteExemption(this.cluster.outcomes, promise, 'a fault that the hosts have not recovered from');
  }

  portOf(hostId: string): ReturnType<Machines['portOf']> {
    return {
      inspect: async () => (this.installing.has(hostId) ? { busy: 'dpkg' } : {}),
      request: async () => this.request(hostId),
      isRequested: () => this.isRequested(hostId),
    };
  }

  /** Root has accepted a reboot in the current boot. */
  isRequested(hostId: string): boolean {
    return this.requests.has(hostId) && this.requests.get(hostId) === this.cluster.bootIdOf(hostId);
  }

  private request(hostId: string): void {
    if (this.isRequested(hostId)) return;
    const { cluster, random } = this;
    const { sched, trace } = cluster.world;
    this.requests.set(hostId, cluster.bootIdOf(hostId));
    trace.line(`${hostId}: root accepts the reboot`);
    this.reach('accepted', hostId);
    // A power cut may come first.
    sched.after(nobody, random.pick([1, 200, 2_000, 8_000]), () => this.isRequested(hostId) && this.reboot(hostId));
  }

  private reboot(hostId: string): void {
    const { cluster, random } = this;
    const { sched, trace } = cluster.world;
    const isLost = this.mayLoseHost && this.missing === null && cluster.canSpare(hostId) && random.chance(0.5);
    trace.line(`${hostId}: shuts down${isLost ? ', and needs a repair' : ''}`);
    const boot = cluster.shutDown(hostId);
    const heal = random.chance(isLost ? 0.5 : 0.2) ? cluster.hinder?.(hostId) : undefined;
    if (isLost) this.missing = { hostId, repair: heal ?? boot };
    if (isLost && heal === undefined) return;
    sched.after(nobody, random.pick([500, 1_500, 5_000]), () => {
      boot();
      if (!isLost && heal) sched.after(nobody, 7_000, heal);
      this.reach('boots', hostId);
    });
  }
}
