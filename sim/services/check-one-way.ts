/** Knows when the data of a service has changed for good, and checks the approval before and every start after. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { readFloor } from '../../src/guard/service/start/floor.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { Release } from './applications.ts';
import type { Host, Instance, OneWayChecker, World } from './types.ts';

/** All one-way releases of the stories have this `below`. */
export const floor = '3';

/** It repeats the product's rule on purpose. */
const isOld = (release: Release | undefined): boolean => release !== undefined && !/^[34]\./.test(release.spec.version);

/** A host whose heartbeat is this old may count as offline before the next tick. */
const silentMs = 2_000;

interface Upgrade {
  approvedAtMs: number | null;
  /** Set at the point of no return: the hosts that the leader could not tell before it. */
  missed: Set<Host> | null;
}

export class SimOneWayChecker implements OneWayChecker {
  private readonly world: World;
  private readonly upgrades = new Map<string, Upgrade>();
  /** The instances that have confirmed the floor. */
  private readonly told = new Set<Instance>();
  private readonly awayAtMs = new Map<Host, number>();

  constructor(world: World) {
    this.world = world;
  }

  approved(service: string): void {
    this.upgradeOf(service).approvedAtMs ??= this.world.sched.now();
  }

  confirmed(instance: Instance): void {
    this.told.add(instance);
  }

  removed(instance: Instance): void {
    this.told.delete(instance);
  }

  tick(): void {
    const { hosts, sched, net } = this.world;
    for (const host of hosts)
      if (net.loss > 0 || sched.now() - (host.announced?.heartbeat.atMs ?? -Infinity) >= silentMs)
        this.awayAtMs.set(host, sched.now());
  }

  starts(instance: Instance, release: Release, what: string): void {
    const { world } = this;
    if (!world.features.oneWay) return;
    const { name, service, host } = instance;
    const { missed } = this.upgradeOf(service);
    const start = `${name} starts ${what} of ${release.spec.version}`;
    if (!isOld(release)) {
      if (missed === null && this.changesData(instance, release, what)) this.pass(service, start);
    } else if (this.told.has(instance)) world.violate('never back', `${start} after it has confirmed the floor`);
    else if (missed?.has(host)) world.exempt('never back', 'a returning host has missed the floor');
    else if (missed !== null) world.violate('never back', `${start} after the point of no return`);
  }

  isBarred({ base }: Instance, hash: string): boolean {
    return this.world.features.oneWay && isOld(this.world.releases.get(hash)) && readFloor(base) !== undefined;
  }

  isStranded(service: string): boolean {
    const definition = this.world.definition(service);
    return definition?.floor !== undefined && isOld(this.world.releases.get(definition.current ?? ''));
  }

  forbidsRollback(service: string): boolean {
    const definition = this.world.definition(service);
    return definition?.floor !== undefined && isOld(this.world.releases.get(definition.previous ?? ''));
  }

  ends({ id, service, kind, outcome, deployment, operatorMust, tasks }: UpdateRecord): void {
    const { world } = this;
    if (deployment?.action === 'remove' && outcome === 'committed') this.upgrades.delete(service);
    const replacesOld = tasks.some(({ from }) => isOld(world.releases.get(from?.buildHash ?? '')));
    const isUnfinished = kind === 'update' && deployment?.action === 'deploy' && outcome !== 'committed';
    if (this.upgrades.get(service)?.missed && replacesOld && isUnfinished && operatorMust === null)
      world.violate('operator told', `${id} ends ${outcome} after the point of no return, and asks for no action`);
  }

  findPending(service: string): string {
    const { world } = this;
    if (!this.upgrades.get(service)?.missed || world.definition(service)?.removedAt !== null) return '';
    const lacks = ({ checker, base }: Instance): boolean => checker.committed !== emptyRelease && !readFloor(base);
    const behind = world.instancesOf(service).find(lacks);
    return behind === undefined ? '' : `${behind.name} lacks the floor`;
  }

  private upgradeOf(service: string): Upgrade {
    const upgrade = this.upgrades.get(service) ?? { approvedAtMs: null, missed: null };
    this.upgrades.set(service, upgrade);
    return upgrade;
  }

  private changesData(instance: Instance, { spec }: Release, what: string): boolean {
    const at = spec.oneWay?.at;
    if (what === 'releaseCommand') return at === 'release-command';
    if (at !== 'last-member') return at === 'first-start';
    const hasNew = ({ web, replicas }: Instance): boolean =>
      [...web.apps.values(), ...replicas.running.values()].some(({ release }) => !isOld(release));
    return this.world
      .instancesOf(instance.service)
      .every((one) => one === instance || hasNew(one) || one.checker.committed === emptyRelease);
  }

  private pass(service: string, start: string): void {
    const { world } = this;
    const upgrade = this.upgradeOf(service);
    const { approvedAtMs } = upgrade;
    world.trace.line(`${service} passes the point of no return`);
    world.count('point of no return');
    if (approvedAtMs === null && isOld(world.releases.get(world.definition(service)?.current ?? '')))
      world.violate('approval', `${start}, which no operator has approved`);
    const wasAway = (host: Host): boolean => (this.awayAtMs.get(host) ?? -Infinity) >= (approvedAtMs ?? 0) - 1_000;
    upgrade.missed = new Set(world.hosts.filter(wasAway));
  }
}
