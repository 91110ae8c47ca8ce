/** Says which domains may still lead to the old server, and which records they need. Pure. */
import { isIP } from 'node:net';
import { hostAndPort } from '../../base/address.ts';
import { listText } from '../../client/services/words.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { isPublic, publicAddressesOf } from '../setup/addresses.ts';
import { type Cluster, hostsOf, recordOf, type Situation } from './situation.ts';

export interface DomainState {
  name: string;
  /** 'elsewhere': it has an address of no server that setup knows, such as a CDN's. */
  leadsTo: 'old' | 'new' | 'elsewhere' | 'unresolved';
  /** Its records now, and those of them that lead to the old server. */
  addresses: string[];
  stale: string[];
  ttlMs: number;
  /** The node that serves it afterwards, and the addresses for its records. They may be unknown. */
  nodeId: string;
  wanted: string[];
}

/** The public names of a service. Those under .localhost never leave a computer. */
function namesOf({ internal, urls = [], redirects = [] }: ServiceView): string[] {
  if (internal) return [];
  return [...urls.map((url) => new URL(url).hostname), ...redirects].filter((name) => !/(^|\.)localhost$/.test(name));
}

/** The domains whose requests the node's proxy answers or forwards, each with its service. */
export function domainsOn(cluster: Cluster, nodeId: string): [name: string, service: ServiceView][] {
  return cluster.services
    .filter((service) => hostsOf(cluster, service).includes(nodeId) || service.forwardedBy?.includes(nodeId))
    .flatMap((service) => namesOf(service).map((name): [string, ServiceView] => [name, service]));
}

/** An IPv6 address has many spellings. */
const canonical = (address: string): string =>
  isIP(address) === 6 && URL.canParse(`http://[${address}]`)
    ? new URL(`http://[${address}]`).hostname.slice(1, -1)
    : address;

function addressesOf(situation: Situation, nodeId: string): string[] {
  const record = recordOf(situation, nodeId);
  const facts = [situation.old, situation.target].find((one) => one.nodeId === nodeId)?.facts;
  return [
    ...(record ? [hostAndPort(record.address).host, ...(record.publicAddresses ?? [])] : []),
    ...(facts ? [...facts.sshAddresses, ...facts.interfaces.map(({ address }) => address)] : []),
  ].map(canonical);
}

/** A private record stays private. */
function wantedOf(situation: Situation, nodeId: string, present: string[]): string[] {
  const { target } = situation;
  const record = recordOf(situation, nodeId);
  const own = [hostAndPort(record?.address ?? '').host].filter((host) => isIP(host) !== 0);
  if (present.length > 0 && !present.some(isPublic) && own.length > 0) return own;
  const known = record?.publicAddresses ?? (nodeId === target.nodeId ? publicAddressesOf(target.facts) : []);
  return known.length > 0 ? known : own.filter(isPublic);
}

export function judgeDomains(situation: Situation): DomainState[] {
  const { old, target, dns } = situation;
  const ofOld = addressesOf(situation, old.nodeId);
  return domainsOn(situation, old.nodeId).map(([name, service]) => {
    const others = hostsOf(situation, service).filter((nodeId) => nodeId !== old.nodeId);
    const serving = others.length > 0 ? others : [target.nodeId];
    const ofNew = serving.flatMap((nodeId) => addressesOf(situation, nodeId));
    const all = (dns[name]?.addresses ?? []).map(canonical);
    const stale = all.filter((address) => ofOld.includes(address) && !ofNew.includes(address));
    // An address of both, such as that of a load balancer, does not show where its requests go.
    const isNew = (address: string): boolean => ofNew.includes(address) && !ofOld.includes(address);
    const nodeId = serving.includes(target.nodeId) ? target.nodeId : (serving[0] ?? '');
    const known = {
      name,
      addresses: all,
      stale,
      ttlMs: dns[name]?.ttlMs ?? 0,
      nodeId,
      wanted: wantedOf(situation, nodeId, stale),
    };
    if (all.length === 0) return { ...known, leadsTo: 'unresolved' };
    if (stale.length > 0) return { ...known, leadsTo: 'old' };
    return { ...known, leadsTo: all.every(isNew) ? 'new' : 'elsewhere' };
  });
}

const recordType = (address: string): string => (isIP(address) === 6 ? 'AAAA' : 'A');

/** What the user changes for a domain that does not lead to its new server. */
export function dnsAdvice({ name, leadsTo, addresses, stale, nodeId, wanted }: DomainState): string {
  const place = listText(wanted) || `the public address of ${nodeId}`;
  if (leadsTo === 'elsewhere') return `point the CDN, load balancer or NAT in front of ${name} at ${place}`;
  if (leadsTo !== 'old' || wanted.length === 0) return `point ${name} at ${place}`;
  const missing = wanted.filter((one) => !addresses.includes(one));
  const changes = stale.map((address) => {
    const type = recordType(address);
    const replacement = missing.find((one) => recordType(one) === type);
    return replacement ? `change ${type} ${address} to ${replacement}` : `delete ${type} ${address}`;
  });
  const isReplaced = wanted.some((one) => addresses.some((address) => recordType(address) === recordType(one)));
  const added = isReplaced ? [] : wanted.map((one) => `add ${recordType(one)} ${one}`);
  return `in the DNS records of ${name}, ${listText([...added, ...changes])}`;
}
