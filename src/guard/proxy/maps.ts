/** Computes HAProxy's maps, which hold everything that changes without a reload. It is pure, and checks every value. */
import { createHash } from 'node:crypto';
import { isBuildHash } from '../../base/build-hash.ts';
import { ClusterError } from '../../errors.ts';
import { slots } from '../../ports/services.ts';
import { isDomain, specPatterns } from '../../release/service-spec.ts';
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

/** For a route that an older package has recorded. */
const defaultReadyMs = 60_000;
const defaultNotice = 'This service is down for maintenance. Please try again later.';

export function checked<T>(value: T, isValid: RegExp | ((value: T) => boolean)): T {
  if (isValid instanceof RegExp ? isValid.test(String(value)) : isValid(value)) return value;
  throw new ClusterError('usage', "a value is not valid in the proxy's configuration", { seen: JSON.stringify(value) });
}

export function routeEntries(name: string, route: RouteRecord | null): [key: string, value: string][] {
  const backend = (upstream: Upstream): string => backendOf(name, checked(upstream, /^web(\.[12])?$/));
  const serves = route?.serves ? backend(route.serves) : route?.isIdle ? 'idle' : 'none';
  if (route === null) return [[name, serves]];
  const { share, version, isChecked, process } = route;
  // A process comes before the route that leads to it.
  const entries: [string, string][] = [];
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

export function siteMaps(services: ServedService[]): Record<'sites' | 'certificates', ProxyMap> {
  const sites: ProxyMap = new Map();
  const certificates: ProxyMap = new Map();
  // While a domain moves between services, both sites list it.
  for (const { name, site, route, assetPrefixes } of [...services].sort(
    (a, b) => b.site.storedAtMs - a.site.storedAtMs,
  )) {
    const owns = ({ domain }: { domain: string }): boolean => sites.get(domain) === name;
    for (const domain of site.domains) if (!sites.has(checked(domain, isDomain))) sites.set(domain, name);
    const [first] = site.domains;
    if (first !== undefined) {
      sites.set(`${name}/host`, first);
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
