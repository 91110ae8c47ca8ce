/** Records which hosts each fault has affected and until when, so that a fault excuses nothing else. */
import { matchesPlacement } from '../../src/services/spec.ts';
import { isInReach } from './check-overlap.ts';
import type { Host, Impact, Instance, World } from './types.ts';

/** After a fault, a host has recovered when its processes have had time to stop and to start. */
export const recoverMs = 10_000;

interface Mark {
  host: Host;
  fault: string;
  wasLeader: boolean;
  untilMs: number;
}

export class SimImpact implements Impact {
  readonly aborted = new Set<string>();
  private readonly world: World;
  private readonly marks = new Map<string, Mark>();
  private readonly beganAtMs = new Map<string, number>();

  constructor(world: World) {
    this.world = world;
  }

  hit(host: Host, fault: string, forMs = 0): void {
    const { leader, sched } = this.world;
    // Without a leader, every deployment waits for a voter.
    const wasLeader = leader === null ? host.role === 'voter' : leader.host === host;
    const key = `${host.id} ${fault} ${wasLeader}`;
    const untilMs = Math.max(sched.now() + forMs + recoverMs, this.marks.get(key)?.untilMs ?? 0);
    this.marks.set(key, { host, fault, wasLeader, untilMs });
  }

  observe(): void {
    for (const host of this.world.hosts) if (!host.instances.every(isInReach)) this.hit(host, 'out of reach');
  }

  begins(id: string): void {
    this.beganAtMs.set(id, this.world.sched.now());
  }

  whyAffected({ host }: Instance, sinceId?: string): string | false {
    return this.marksSince(sinceId).some((mark) => mark.host === host) && 'a fault on this host';
  }

  whyDisturbed(service: string, id = this.world.checker.running.get(service)?.id): string | false {
    return this.aborted.has(id ?? '') ? 'an abort or a revert' : this.whyFaulty(service, id);
  }

  whyFaulty(service: string, id = this.world.checker.running.get(service)?.id, except?: string): string | false {
    const marks = this.marksSince(id).filter(({ fault }) => fault !== except);
    if (marks.some(({ wasLeader }) => wasLeader)) return 'a fault of the leader or the store';
    return marks.some(({ host }) => this.isHostOf(host, service, id)) && 'a fault on one of its hosts';
  }

  hadFault(fault: string, service: string, id: string): boolean {
    return this.marksSince(id).some((mark) => mark.fault === fault && this.isHostOf(mark.host, service, id));
  }

  describe({ service, id }: { service: string; id: string }): string {
    return `${this.world.hosts.length === 1 ? ' on one server' : ''}${this.whyFaulty(service, id) ? ' after a fault' : ''}`;
  }

  private marksSince(id = ''): Mark[] {
    this.observe();
    const sinceMs = this.beganAtMs.get(id) ?? this.world.sched.now();
    return [...this.marks.values()].filter(({ untilMs }) => untilMs > sinceMs);
  }

  /** A host without a task counts too, because it is a source, a member, or takes the requests of the others. */
  private isHostOf(host: Host, service: string, id?: string): boolean {
    const { checker } = this.world;
    const ended = checker.ended.find((one) => one.id === id);
    const hosts = (ended ?? checker.running.get(service))?.deployment?.hosts;
    if (host.instance(service).exists() || ended?.tasks.some(({ nodeId }) => nodeId === host.id)) return true;
    return hosts !== undefined && matchesPlacement(hosts, host.asMember());
  }
}
