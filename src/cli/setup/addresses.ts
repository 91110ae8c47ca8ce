/** Decides at which addresses the hosts reach each other, and which ones are public. Pure. */
import { BlockList, isIP } from 'node:net';
import { sumBy } from '../../base/sum.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { HostFacts } from './host-facts.ts';

export const portsOf: Record<NodeRole, number[]> = { worker: [7420, 7443], voter: [7420, 7421, 2379, 2380, 7443] };

/** Bridges of containers and virtual machines. Other hosts have the same addresses on theirs. */
const localInterfacePattern =
  /^(docker|br-[\da-f]{12}|veth|virbr|cni|flannel|cali|cilium|podman|lx[cd]br|incusbr|kube-)/;
const candidatesMax = 4;
/** In a large cluster, a worker is tried against all voters and this many workers on each side. */
const neighboursMax = 8;

function inRanges(...ranges: string[]): (address: string) => boolean {
  const list = new BlockList();
  const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4');
  for (const [net = '', bits] of ranges.map((one) => one.split('/'))) list.addSubnet(net, Number(bits), familyOf(net));
  return (address) => isIP(address) !== 0 && list.check(address, familyOf(address));
}

export const isPrivate = inRanges('10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', 'fc00::/7');
/** Some VPN clients answer every name with an address of 198.18.0.0/15. */
const isSpecial = inRanges('0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '198.18.0.0/15', '::/127', 'fe80::/10');
export const isPublic = (address: string): boolean => !isPrivate(address) && !isSpecial(address);

const ownAddresses = ({ interfaces }: HostFacts): string[] =>
  interfaces.flatMap(({ name, address }) => (localInterfacePattern.test(name) || isSpecial(address) ? [] : address));

/** Private before public, and IPv4 before IPv6. */
export function candidatesOf(host: HostFacts): string[] {
  const rank = (address: string): number => (isPrivate(address) ? 0 : 10) + isIP(address);
  return ownAddresses(host)
    .sort((one, other) => rank(one) - rank(other))
    .slice(0, candidatesMax);
}

/** One address of each family. That of ssh comes first, because behind NAT the host does not know it. */
export function publicAddressesOf(host: HostFacts): string[] {
  const all = [...host.sshAddresses, ...ownAddresses(host)].filter(isPublic);
  return [4, 6].flatMap((family) => all.find((one) => isIP(one) === family) ?? []);
}

export interface Peer {
  nodeId: string;
  /** The role that it will have. */
  role: NodeRole;
  /** In order of preference. A node that keeps its address has only that. */
  candidates: string[];
  /** It gets an address or a role in this run. Pairs of other peers work already. */
  changes: boolean;
}

export interface Probe {
  from: string;
  to: string;
  address: string;
  port: number;
}

/** A connection that succeeded. `source` is the caller's address, as the other host saw it. */
export interface Reached extends Probe {
  source: string;
}

function pairsOf(peers: Peer[]): [from: Peer, to: Peer][] {
  return peers.flatMap((from, fromAt) =>
    peers.flatMap((to, toAt): [Peer, Peer][] => {
      const isNear = from.role === 'voter' || to.role === 'voter' || Math.abs(fromAt - toAt) <= neighboursMax;
      return from !== to && (from.changes || to.changes) && isNear ? [[from, to]] : [];
    }),
  );
}

/** Workers do not talk to etcd. */
const portsBetween = (from: Peer, to: Peer): number[] =>
  portsOf[to.role].filter((port) => from.role === 'voter' || (port !== 2379 && port !== 2380));

export const probesOf = (peers: Peer[]): Probe[] =>
  pairsOf(peers).flatMap(([from, to]) =>
    to.candidates.flatMap((address) =>
      portsBetween(from, to).map((port) => ({ from: from.nodeId, to: to.nodeId, address, port })),
    ),
  );

/** Why one host cannot use another. */
export interface Gap {
  from: string;
  to: string;
  address: string;
  closedPorts: number[];
  /** Set if `from` calls from another address than its own. etcd refuses such a member. */
  source?: string;
}

/**
 * Tries each address of the first peer, with the addresses from which the others call it. Returns the first choice
 * without gaps, or else the one with the fewest closed ports. Every peer needs a candidate.
 */
export function chooseAddresses(peers: Peer[], reached: Reached[]): { addresses: Map<string, string>; gaps: Gap[] } {
  const keyOf = (from: Peer | Probe, to: string, address: string): string =>
    `${'from' in from ? from.from : from.nodeId} ${to} ${address}`;
  const byTarget = Map.groupBy(reached, (one) => keyOf(one, one.to, one.address));
  const calls = (from: Peer, to: Peer, address: string): Reached[] =>
    byTarget.get(keyOf(from, to.nodeId, address)) ?? [];
  const [first] = peers;
  const choices = (first?.candidates ?? []).map((anchor) => {
    const addressOf = (peer: Peer): string => {
      if (first === undefined || peer === first) return anchor;
      const answering = peer.candidates.filter((one) => calls(first, peer, one).length > 0);
      const source = calls(peer, first, anchor)[0]?.source;
      const isAlike = (one: string): boolean => isIP(one) === isIP(anchor) && isPrivate(one) === isPrivate(anchor);
      const usable = answering.length > 0 ? answering : peer.candidates;
      return usable.find((one) => one === source) ?? usable.find(isAlike) ?? usable[0] ?? '';
    };
    const addresses = new Map(peers.map((peer) => [peer.nodeId, addressOf(peer)]));
    const gaps = pairsOf(peers).flatMap(([from, to]): Gap[] => {
      const [own = '', address = ''] = [addresses.get(from.nodeId), addresses.get(to.nodeId)];
      const open = calls(from, to, address);
      const closedPorts = portsBetween(from, to).filter((port) => !open.some((one) => one.port === port));
      const gap = { from: from.nodeId, to: to.nodeId, address, closedPorts };
      if (closedPorts.length > 0) return [gap];
      const checksSource = from.role === 'voter' && to.role === 'voter' && isIP(own) !== 0;
      const other = open.find(({ source }) => checksSource && source !== own);
      return other === undefined ? [] : [{ ...gap, source: other.source }];
    });
    return { addresses, gaps };
  });
  const costOf = ({ gaps }: { gaps: Gap[] }): number => sumBy(gaps, (one) => 1 + one.closedPorts.length);
  return choices.sort((one, other) => costOf(one) - costOf(other))[0] ?? { addresses: new Map(), gaps: [] };
}
