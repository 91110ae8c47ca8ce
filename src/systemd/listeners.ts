/** Finds who listens on a TCP port. Each service has its own user, and the kernel lists the user of every socket. */
import type { ServiceHost } from '../services/service-host.ts';
import { isReachedByProxy, listeningSockets } from '../services/sockets.ts';

type Listener = Awaited<ReturnType<ServiceHost['listener']>>;

/** Root's programs have a private network. Process 1 has the host's. */
export const hostNet = '/proc/1/net';

/** The wildcard and loopback addresses, as /proc/net prints them on a little-endian host. */
export const reachedByChecks = /^(0+|(0{16}FFFF0000)?(\w{6}7F|0{8})|0{24}01000000)$/;

/**
 * `uid` is the service's user, or null if it does not run. `net` is a directory like /proc/net. The socket of `heldPort`
 * belongs to root, because systemd created it for the service.
 */
export function findListener(net: string, uid: number | null, port: number, heldPort: number | null = null): Listener {
  return ownerOfPort(socketsWithOwner(net, uid, heldPort), port);
}

/** Whether another program would get the proxy's connections. The arguments are those of `findListener`. */
export const isTakenFromProxy = (net: string, uid: number | null, port: number, heldPort: number | null): boolean =>
  socketsWithOwner(net, uid, heldPort).some((one) => one.port === port && !one.own && isReachedByProxy(one));

const socketsWithOwner = (net: string, uid: number | null, heldPort: number | null) =>
  listeningSockets(net).map((one) => ({ ...one, own: one.uid === uid || (one.uid === 0 && one.port === heldPort) }));

/** The port is the service's only if no other program can answer a check on it. */
export function ownerOfPort(sockets: { address: string; port: number; own: boolean }[], port: number): Listener {
  const ownPorts = [...new Set(sockets.filter((one) => one.own).map((one) => one.port))].sort((a, b) => a - b);
  const others = sockets.filter((one) => one.port === port && !one.own);
  if (ownPorts.includes(port) && !others.some((one) => reachedByChecks.test(one.address)))
    return { owner: 'service', ownPorts };
  return { owner: others.length > 0 ? 'other' : 'nobody', ownPorts };
}
