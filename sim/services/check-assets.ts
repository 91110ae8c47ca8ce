/** Checks that no host brings clients to a release with `assets` while a responding host lacks its files. */
import { emptyRelease } from '../../src/services/base-directory.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { isInReach } from './check-overlap.ts';
import type { AssetChecker, Daemon, Instance, World } from './types.ts';

/** The leader needs a heartbeat, and may first wait for a request that the host never got. */
const noticeMs = 6_000;

export class SimAssetChecker implements AssetChecker {
  private readonly world: World;
  /** A rollback target does not count before its `stage`, although real hosts keep its files. */
  private readonly published = new Set<string>();
  /** From when on each host counts as responding. */
  private readonly reach = new Map<Instance, { daemon: Daemon | null; fromMs: number }>();

  constructor(world: World) {
    this.world = world;
  }

  tick(): void {
    for (const instance of this.world.hosts.flatMap(({ instances }) => instances)) {
      const { daemon } = instance.host;
      const known = this.reach.get(instance) ?? { daemon, fromMs: 0 };
      const isSame = known.daemon === daemon && isInReach(instance);
      this.reach.set(instance, isSame ? known : { daemon, fromMs: this.world.sched.now() + noticeMs });
      this.published.add(`${instance.name} ${instance.checker.committed}`);
    }
  }

  served(instance: Instance, command: string, request: { release?: unknown; percent?: unknown }): void {
    const { world } = this;
    const record = world.checker.running.get(instance.service);
    const release = String(request.release ?? record?.target.buildHash);
    if (command === 'stage' || command === 'activate') this.published.add(`${instance.name} ${release}`);
    const bringsClients = command === 'activate' || (command === 'share' && request.percent !== 0);
    if (!bringsClients || record?.kind !== 'update' || record.deployment?.action === 'secrets') return;
    if (world.releases.get(release)?.spec.assets === undefined) return;
    world.count(`${command} with assets`);
    const lacking = world
      .instancesOf(instance.service)
      .find((one) => this.responds(one) && !this.published.has(`${one.name} ${release}`));
    if (lacking !== undefined)
      world.violate('assets first', `${instance.name} accepts ${command} while ${lacking.name} lacks the assets`);
  }

  private responds(instance: Instance): boolean {
    const { host, service, checker } = instance;
    const { hosts, running } = this.world.definition(service) ?? {};
    const { daemon, fromMs = 0 } = this.reach.get(instance) ?? {};
    const isPlaced = [hosts, running?.hosts].some((one) => one && matchesPlacement(one, host.asMember()));
    const hasInstance = checker.committed !== emptyRelease && checker.trial?.release !== emptyRelease;
    return isPlaced && hasInstance && daemon === host.daemon && this.world.sched.now() >= fromMs && isInReach(instance);
  }
}
