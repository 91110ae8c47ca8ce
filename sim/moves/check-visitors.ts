/** Visitors whose DNS names the host of a service or any former one. Without faults, each of their requests is answered. */
import { heldMsMax } from '../../src/deploy/snapshots/move/api.ts';
import { heldRoute } from '../../src/guard/proxy/render.ts';
import type { Instance, World } from '../services/types.ts';

/** What a proxy does with a request now. It follows src/guard/proxy/wait-script.ts. */
export type Fate = 'answered' | 'waits' | 'fails';

function fateHere({ proxy }: Instance): Fate {
  if (proxy.deliver(0) !== null) return 'answered';
  if (proxy.route === null) return 'waits';
  const recorded = { ...proxy.route, isIdle: Object.keys(proxy.route.upstreams).length === 0 };
  const { serves, process, isIdle } = proxy.site?.hold ? heldRoute(recorded) : recorded;
  const isDown = serves === null ? isIdle : process?.readyMs === 0;
  return isDown ? 'fails' : 'waits';
}

export function fateOfRequest(instance: Instance): Fate {
  const { world, host, proxy, service } = instance;
  if (!host.isUp || proxy.site === null) return 'fails';
  const accepts = (peer: Instance): boolean =>
    peer.host.isUp &&
    peer.proxy.site?.acceptFrom.includes(host.id) === true &&
    Boolean(host.peer && peer.host.peer) &&
    world.net.both(host.id, peer.host.id);
  const peers = proxy.site.forwardTo.map(({ nodeId }) => world.host(nodeId).instance(service));
  const fates = [instance, ...peers.filter(accepts)].map(fateHere);
  return (['answered', 'waits'] as const).find((fate) => fates.includes(fate)) ?? 'fails';
}

export class SimVisitors {
  private readonly world: World;
  private readonly waitsSinceMs = new Map<Instance, number>();

  constructor(world: World) {
    this.world = world;
  }

  /** @param exemption why this request may fail */
  visit(instance: Instance, exemption: string | false): void {
    const { world } = this;
    const nowMs = world.sched.now();
    const fate = fateOfRequest(instance);
    const sinceMs = this.waitsSinceMs.get(instance) ?? nowMs;
    if (fate === 'waits') this.waitsSinceMs.set(instance, sinceMs);
    else this.forget(instance);
    if (fate === 'answered' && nowMs > sinceMs) world.count('request held');
    if (fate === 'fails') world.violate('requests wait', `a request to ${instance.name} fails`, exemption);
    if (fate === 'waits' && nowMs - sinceMs > heldMsMax)
      world.violate('requests wait', `a request to ${instance.name} waits for over a minute`, exemption);
  }

  forget(instance: Instance): void {
    this.waitsSinceMs.delete(instance);
  }
}
