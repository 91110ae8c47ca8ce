/** Computes the site that each node should have for one service. Pure. */
import { createHash } from 'node:crypto';
import { hostAndPort } from '../../base/address.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Gate, PortRule, Site } from '../../ports/proxy.ts';
import { type Placement, webProcess } from '../../ports/services.ts';
import { isInternalName, publicNames } from '../../release/parts.ts';
import { acceptFromMax, forwardToMax, isHost, isSite } from '../../services/site.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { hasInstance, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { selects } from '../model/processes.ts';
import { forwardersOf, upcomingHostOf } from '../snapshots/move/state.ts';
import { holdsRequests } from '../snapshots/restore/state.ts';
import { proxyOf, servesHttps } from './addresses.ts';
import type { CertificateLookup } from './ports.ts';
import { publicPortsNow } from './public-ports.ts';
import { domainsOf, gateOf, redirectsOf, releasesOf, usedBy } from './rules.ts';

/**
 * The hosts of a service by nodeId, and who forwards to whom. Only the placement makes a node a host, never what the node
 * reports (P9). It does not depend on which nodes are online.
 */
export type Layout = Map<string, Pick<Site, 'forwardTo' | 'acceptFrom'> & { hasHttps: boolean; hash: number }>;

/** A host of 0.9.0 stores a site's digest without its rule, so it must get the site again after its upgrade. */
export const readsPortRules = (node: NodeInfo): boolean => outdatedPart(node) === undefined;

const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');
const hashOf = (value: unknown): number => Number.parseInt(sha256(JSON.stringify(value)).slice(0, 8), 16);

/** A digest begins with that of the domains and their gate, so a heartbeat also shows whether a host has the same ones. */
export function digestOfDomains(definition: Definition): string {
  const gate = Object.entries(gateWithSecrets(definition)).map((part) => JSON.stringify(part));
  return sha256([...domainsOf(definition), ...redirectsOf(definition), ...gate].join()).slice(0, 8);
}

/** It removes a host's site. */
export const noSite: Site = {
  digest: '0'.repeat(16),
  domains: [],
  forwardTo: [],
  acceptFrom: [],
  certificates: [],
  challenges: [],
};

/** Returns the hosts of before and after a running deployment. Only those sides count that need the proxy. */
export function hostsOf(definition: Definition, members: NodeInfo[]): NodeInfo[] {
  const sides = sidesOf(definition);
  const adopted = definition.adopted && new Set(definition.adopted.map(({ nodeId }) => nodeId));
  return members.filter(
    (node) => (adopted?.has(node.nodeId) ?? true) && sides.some(({ hosts }) => matchesPlacement(hosts, node)),
  );
}

/** The other nodes with a site: the hosts that the service has moved away from, and the one that it is moving to. */
export function guestsOf(definition: Definition): string[] {
  if (definition.domains === undefined) return [];
  return [...forwardersOf(definition), upcomingHostOf(definition) ?? []].flat();
}

function sidesOf(definition: Definition): { hosts: Placement; release: string | null; hasDomain: boolean }[] {
  const { running, current, last } = definition;
  return [definition, running].flatMap((side, at) => {
    const release = (at === 0 ? current : last?.target.buildHash) ?? null;
    const needsProxy = side && (side.domains ?? findRelease(definition, release)?.settings.uses);
    return needsProxy ? { hosts: side.hosts, release, hasDomain: side.domains !== undefined } : [];
  });
}

/**
 * The hosts form a ring, and each forwards to the next few that have `web`. A host that joins or leaves thus reloads only
 * the proxies of its neighbours. The ring is in the order of hashes, because deployments go by the order of names.
 */
export function layoutOf(definition: Definition, members: NodeInfo[]): Layout {
  const guests = guestsOf(definition);
  const ring = [
    ...new Set([...hostsOf(definition, members), ...members.filter(({ nodeId }) => guests.includes(nodeId))]),
  ]
    .map((node) => ({ node, position: sha256(node.nodeId) }))
    .sort((one, two) => (one.position < two.position ? -1 : 1))
    .map(({ node }) => node);
  const sides = sidesOf(definition)
    .filter(({ hasDomain }) => hasDomain)
    .map(({ hosts, release }) => ({ hosts, ...findRelease(definition, release) }));
  const placedSides = (node: NodeInfo) => sides.filter(({ hosts }) => matchesPlacement(hosts, node));
  const isSelected = (node: NodeInfo): boolean =>
    placedSides(node).some(({ settings }) => selects(settings, webProcess, node));
  // The last hosts of `web` keep it after they have lost their label, and the proxy's checks find them.
  const mayServe = ring.some(isSelected) ? isSelected : (node: NodeInfo): boolean => placedSides(node).length > 0;
  const peers = ring.flatMap((node, at) => {
    const { nodeId, address } = node;
    const peer = { nodeId, host: hostAndPort(address).host, port: hostAndPort(proxyOf(node).peer).port };
    // A node reports its own address. An invalid one must not make other hosts refuse their sites.
    const isTarget = mayServe(node) || nodeId === upcomingHostOf(definition);
    return isTarget && isSite({ ...noSite, forwardTo: [peer] }) ? [{ peer, at }] : [];
  });
  const hosts: Layout = new Map(
    ring.map((node) => [node.nodeId, { forwardTo: [], acceptFrom: [], hasHttps: servesHttps(node), hash: 0 }]),
  );
  let next = 0;
  for (const [at, { nodeId }] of ring.entries()) {
    if (peers[next]?.at === at) next += 1;
    for (let step = 0; step < Math.min(forwardToMax, peers.length); step++) {
      const peer = peers[(next + step) % peers.length]?.peer;
      const acceptFrom = hosts.get(peer?.nodeId ?? '')?.acceptFrom;
      if (peer === undefined || acceptFrom === undefined || peer.nodeId === nodeId) continue;
      if (acceptFrom.length === acceptFromMax) continue;
      acceptFrom.push(nodeId);
      hosts.get(nodeId)?.forwardTo.push(peer);
    }
  }
  const older = new Set(ring.filter((node) => !readsPortRules(node)).map(({ nodeId }) => nodeId));
  for (const [nodeId, host] of hosts) host.hash = hashOf(older.has(nodeId) ? host : [host, 'port rules']);
  return hosts;
}

/** Services with the same key have the same layout. */
export function layoutKeyOf(definition: Definition): string {
  const sides = sidesOf(definition).map(({ hosts, release, hasDomain }) => [
    hosts,
    hasDomain,
    findRelease(definition, release)?.settings.processes,
  ]);
  return JSON.stringify([sides, definition.adopted, guestsOf(definition), upcomingHostOf(definition)]);
}

/** Returns null if the hosts close only the assigned ports of the service. */
export function portRuleOf(definition: Definition, members: NodeInfo[]): PortRule | null {
  const open = publicPortsNow(definition);
  if (open === undefined) return null;
  const releases = releasesOf(definition);
  const placements = releases.some(({ quorum }) => quorum)
    ? [definition.hosts, definition.running?.hosts ?? []].flat()
    : [];
  const addresses = members
    .filter((node) => node.status !== 'pending_approval' && placements.some((hosts) => matchesPlacement(hosts, node)))
    .map(({ address }) => hostAndPort(address).host);
  return {
    public: open,
    fixed: [...new Set(releases.flatMap(({ port }) => port ?? []))],
    // A node reports its own address. An invalid one must not make other hosts refuse their sites.
    members: [...new Set(addresses.filter(isHost))].sort(),
  };
}

/** The part of a service's sites that is the same on all hosts. */
export interface Shared extends Omit<Site, 'digest' | 'forwardTo' | 'acceptFrom'> {
  prefix: string;
  hash: number;
}

export function sharedOf(definition: Definition, lookup: CertificateLookup, members: NodeInfo[]): Shared {
  const domains = domainsOf(definition);
  const found = domains.map((domain) => lookup(definition.name, domain));
  const certificates = found.flatMap(({ certificate }) => certificate ?? []);
  const challenges = found.flatMap(({ challenge }) => challenge ?? []);
  // A certificate that is imported again has the same id, and may be encrypted for other hosts.
  const versions = certificates.map(({ domain, id, key }) => [domain, id, key.box.slice(0, 22)]);
  const page = definition.maintenance && { maintenance: { message: definition.maintenance.message } };
  const declared = redirectsOf(definition);
  const redirects = declared.filter((domain) => !definition.formerTargets?.includes(domain));
  const { publicPorts: _, ...parts } = partsOf(definition);
  const portRule = portRuleOf(definition, members);
  const hash = hashOf([
    domains,
    versions,
    challenges,
    ...(page ? [page] : []),
    ...declared,
    ...redirects,
    ...Object.entries(parts),
    ...(portRule ? [portRule] : []),
  ]);
  const prefix = digestOfDomains(definition);
  return {
    domains,
    ...(redirects.length > 0 && { redirects }),
    certificates,
    challenges,
    ...page,
    ...parts,
    portRule,
    prefix,
    hash,
  };
}

function gateWithSecrets(definition: Definition): Gate & Pick<Site, 'secrets'> {
  const gate = gateOf(definition);
  return { ...gate, ...(gate.access?.password && { secrets: definition.secrets?.revision ?? '' }) };
}

function partsOf(definition: Definition): Gate & Pick<Site, 'secrets' | 'uses' | 'host' | 'hold' | 'requestTimeoutMs'> {
  const uses = usedBy(definition);
  const [host] = isInternalName(domainsOf(definition)[0])
    ? releasesOf(definition).flatMap(({ domain }) => publicNames(domain))
    : [];
  const timeouts = releasesOf(definition).flatMap(({ requestTimeoutMs }) => requestTimeoutMs ?? []);
  return {
    ...gateWithSecrets(definition),
    ...(uses.length > 0 && { uses }),
    ...(host && { host }),
    ...(timeouts.length > 0 && { requestTimeoutMs: Math.max(...timeouts) }),
    ...(holdsRequests(definition) && { hold: true }),
  };
}

/** Returns the site of each host. A digest combines two hashes, because hashing 50,000 sites would stall the leader. */
export function sitesOf(layout: Layout, { certificates, prefix, hash, ...shared }: Shared): Map<string, Site> {
  const sites = new Map<string, Site>();
  for (const [nodeId, { forwardTo, acceptFrom, hasHttps, hash: own }] of layout) {
    const digest = prefix + ((hash ^ own) >>> 0).toString(16).padStart(8, '0');
    sites.set(nodeId, {
      digest,
      ...shared,
      forwardTo,
      acceptFrom,
      certificates: hasHttps ? certificates : [],
    });
  }
  return sites;
}

/**
 * Whether the node serves other domains than the definition, and may know better: the store was recovered, or it was
 * restored and does not know the node's release. The node keeps its site until a user's deployment decides.
 */
export function knowsBetter(definition: Definition, node: NodeInfo, generation: number): boolean {
  const { site, release, adopted } = summaryOf(node, definition.name) ?? {};
  // A host with a damaged site reports no valid digest, and has nothing to keep.
  if (site?.digest.length !== noSite.digest.length || !hasInstance(node, definition.name)) return false;
  const isKnown = release === adopted?.original || findRelease(definition, release) !== undefined;
  if (isKnown && definition.generation === generation) return false;
  const isDeciding = definition.running !== null && definition.last?.kind === 'update';
  return !isDeciding && !site.digest.startsWith(digestOfDomains(definition));
}
