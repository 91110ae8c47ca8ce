/** Computes HAProxy's maps, which hold everything that changes without a reload. It is pure, and checks every value. */
import { createHash } from 'node:crypto';
import { isBuildHash } from '../../base/build-hash.ts';
import { ClusterError } from '../../errors.ts';
import type { Gate } from '../../ports/proxy.ts';
import { slots } from '../../ports/services.ts';
import { checkedHost, isInternalName, loopbackAddressOf, publicNames } from '../../release/parts.ts';
import { isDomain, specPatterns } from '../../release/service-spec.ts';
import { isPort } from '../../services/proxy-settings.ts';
import type { Upstream } from '../../services/service-host.ts';
import { isMaintenanceMessage, isNodeId, isThumbprint } from '../../services/site.ts';
import type { ServedRelease } from '../service/ports.ts';
import type { RouteRecord, SiteRecord } from './files.ts';

export interface ServedService {
  name: string;
  site: SiteRecord;
  route: RouteRecord | null;
  /** Of all releases whose assets the host keeps. */
  assetPrefixes: string[];
  /** The SHA-256 of user:password, in upper-case hex. */
  password?: string | undefined;
  /** The value of the login cookie for that password. */
  cookie?: string | undefined;
}

export type ProxyMap = Map<string, string>;

export const backendOf = (service: string, upstream: Upstream): string => `${service}.${upstream}`;
export const isCertificateFile = (file: unknown): boolean => /^[0-9a-f]{16}\.pem$/.test(String(file));

export const upstreamNames: Upstream[] = ['web', ...slots];

/** `upstream` is null for a backend that does not lead to an instance. */
export function parseBackend(backend: string): { service: string; upstream: Upstream | null } {
  const [service = ''] = backend.split('.', 1);
  return { service, upstream: upstreamNames.find((one) => backendOf(service, one) === backend) ?? null };
}

/** For a route without a process. */
const defaultReadyMs = 60_000;
const defaultNotice = 'This service is down for maintenance. Please try again later.';

export function checked<T>(value: T, isValid: RegExp | ((value: T) => boolean)): T {
  if (isValid instanceof RegExp ? isValid.test(String(value)) : isValid(value)) return value;
  throw new ClusterError('usage', "a value is not valid in the proxy's configuration", { seen: JSON.stringify(value) });
}

/** A process that has lost the traffic still answers its open requests, so every upstream has an entry. */
function listenerEntries(name: string, { upstreams }: RouteRecord): [key: string, value: string][] {
  return upstreamNames.flatMap((upstream): [string, string][] => {
    const target = upstreams[upstream];
    if (target === undefined) return [];
    // A route lasts as long as its process, through any number of upgrades, so it may be from before listeners were
    // recorded. The port of a slot is always assigned, and that of `web` may be fixed.
    const { port, kind } = target.listener ?? { port: target.port, kind: upstream === 'web' ? 'fixed' : 'assigned' };
    return [[`${backendOf(name, upstream)}/listener`, `${checked(port, isPort)}/${checked(kind, /^[a-z]+$/)}`]];
  });
}

export function routeEntries(name: string, route: RouteRecord | null): [key: string, value: string][] {
  const backend = (upstream: Upstream): string => backendOf(name, checked(upstream, /^web(\.[12])?$/));
  const serves = route?.serves ? backend(route.serves) : route?.isIdle ? 'idle' : 'none';
  if (route === null) return [[name, serves]];
  const { share, version, isChecked, process } = route;
  // A process comes before the route that leads to it.
  const entries = listenerEntries(name, route);
  const addProcess = (upstream: Upstream, identity: unknown[], flags: Record<string, boolean | undefined>): void => {
    const id = createHash('sha256')
      .update([route.upstreams[upstream]?.port, ...identity].join())
      .digest('hex')
      .slice(0, 16);
    const readyMs = checked(process?.readyMs ?? defaultReadyMs, /^\d+$/);
    entries.push([backend(upstream), [id, readyMs, ...Object.keys(flags).filter((flag) => flags[flag])].join('/')]);
  };
  const addRelease = (owner: string, { assets, compress }: ServedRelease): void => {
    if (assets !== undefined) entries.push([`${owner}/assets`, checked(assets, isBuildHash)]);
    if (compress) entries.push([`${owner}/compress`, 'yes']);
  };
  if (route.assets !== undefined) addRelease(name, { assets: route.assets });
  if (route.serves !== null) {
    addRelease(serves, route);
    addProcess(route.serves, [version, process?.incarnation], {
      checked: isChecked,
      trial: process?.isOnTrial,
      crashing: process?.isCrashing,
    });
  }
  if (share !== undefined) {
    addRelease(backend(share.upstream), share);
    addProcess(share.upstream, ['share'], { checked: true, trial: true });
    entries.push([`${name}/share`, `${backend(share.upstream)}/${checked(share.percent, /^(\d\d?|100)$/)}`]);
  }
  return [...entries, [name, serves]];
}

export const hasGate = ({ routes, access }: Gate): boolean => (routes ?? access) !== undefined;

/** The services that have an address on loopback, whether or not they run here. */
export const calledServices = (services: ServedService[]): string[] =>
  [
    ...new Set(
      services.flatMap(({ name, site }) => [...(isInternalName(site.domains[0]) ? [name] : []), ...(site.uses ?? [])]),
    ),
  ].sort();

/** The configuration has the networks. If it has other ones, this name matches none of its rules. */
export const networksId = (networks: string[] = []): string =>
  createHash('sha256').update(networks.join()).digest('hex').slice(0, 16);

/** `SERVICE`, and with `access` `SERVICE/PASSWORD/COOKIE/NETWORKS`. It is one entry, so it is never half applied. */
function gateOf({ name, site: { access, closed }, password = '', cookie = '' }: ServedService): string {
  if (access === undefined) return name;
  const hash = access.password === undefined ? 'none' : /^[\dA-F]{64}$/.exec(password)?.[0];
  const admitting = access.password !== undefined && /^[\da-f]{64}$/.test(cookie) ? cookie : 'none';
  return `${name}/${(closed === undefined && hash) || 'closed'}/${admitting}/${networksId(access.allow)}`;
}

/** Routes, exceptions and loopback addresses. '-' stands for a missing target. */
function targetEntries(services: ServedService[]): ProxyMap {
  const entries: ProxyMap = new Map();
  const siteOf = (target: string) =>
    services.find(({ name, site }) => name === target && site.domains.length > 0)?.site;
  for (const { name, site } of services) {
    const keyOf = (kind: string, prefix: string): string =>
      `:${kind}/${name}${checked(prefix, specPatterns.pathPrefix)}/`;
    for (const prefix of site.access?.except ?? []) entries.set(keyOf('except', prefix), 'yes');
    // A route must not lead around the target's own `access`. That ends when this site takes all of the target's names.
    const isOpen = (target: SiteRecord | undefined): boolean =>
      target !== undefined && (!target.access || target.domains.every((one) => site.domains.includes(one)));
    for (const [prefix, target] of Object.entries(site.routes ?? {})) {
      entries.set(keyOf('prefix', prefix), prefix);
      entries.set(keyOf('route', prefix), isOpen(siteOf(target)) ? target : '-');
    }
  }
  for (const target of calledServices(services)) {
    const [key, site] = [`${loopbackAddressOf(target)}/target`, siteOf(target)];
    const host = publicNames(site?.domains)[0] ?? site?.host;
    entries.set(key, !site || entries.has(key) ? '-' : `${target}${host ? `/${checked(host, isDomain)}` : ''}`);
  }
  return entries;
}

export function siteMaps(services: ServedService[]): Record<'sites' | 'certificates', ProxyMap> {
  const sites = targetEntries(services);
  const owners = new Map<string, string>();
  const certificates: ProxyMap = new Map();
  // While a domain moves between services, both sites list it.
  for (const service of services.toSorted((a, b) => b.site.storedAtMs - a.site.storedAtMs)) {
    const { name, site, route, assetPrefixes } = service;
    const owns = ({ domain }: { domain: string }): boolean => owners.get(domain) === name;
    for (const domain of publicNames(site.domains).filter((one) => !owners.has(checked(one, isDomain)))) {
      owners.set(domain, name);
      sites.set(hasGate(site) ? `${domain}/gate` : domain, gateOf(service));
    }
    const [first] = site.domains;
    if (first !== undefined) {
      sites.set(`${name}/host`, checkedHost(name, [first, checked(site.host ?? first, isDomain)]));
      for (const domain of site.redirects ?? [])
        if (domain !== first && owns({ domain })) sites.set(`${domain}/redirect`, first);
    }
    // Without an instance here, the service is stopped, or another host has the release that serves.
    if (!route?.isIdle)
      for (const prefix of assetPrefixes) sites.set(`/${name}${checked(prefix, specPatterns.assetPrefix)}/`, 'yes');
    if (site.maintenance !== undefined) {
      const text = checked(site.maintenance.message, isMaintenanceMessage).trim() || defaultNotice;
      sites.set(`${name}/maintenance`, Buffer.from(`${text}\n`).toString('base64'));
    }
    if (site.hold) sites.set(`${name}/hold`, 'yes');
    for (const nodeId of site.acceptFrom) sites.set(`${name}/from/${checked(nodeId, isNodeId)}`, 'yes');
    for (const { domain, thumbprint } of site.challenges.filter(owns))
      sites.set(`${domain}/challenge`, checked(thumbprint, isThumbprint));
    for (const { domain, file } of site.certificates.filter(owns)) {
      sites.set(`${domain}/certificate`, 'yes');
      certificates.set(checked(file, isCertificateFile), domain);
    }
  }
  return { sites, certificates };
}
