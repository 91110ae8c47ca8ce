/** Computes HAProxy's maps, which hold everything that changes without a reload. It is pure, and checks every value. */
import { createHash } from 'node:crypto';
import { ClusterError } from '../../errors.ts';
import { slots } from '../../ports/services.ts';
import { isDomain } from '../../release/service-spec.ts';
import type { Upstream } from '../../services/service-host.ts';
import { isMaintenanceMessage, isNodeId, isThumbprint } from '../../services/site.ts';
import type { RouteRecord, SiteRecord } from './files.ts';

export interface ServedService {
  name: string;
  site: SiteRecord;
  route: RouteRecord | null;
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
  if (route.serves !== null)
    addProcess(route.serves, [version, process?.incarnation], {
      checked: isChecked,
      trial: process?.isOnTrial,
      crashing: process?.isCrashing,
    });
  if (share !== undefined) {
    addProcess(share.upstream, ['share'], { checked: true, trial: true });
    entries.push([`${name}/share`, `${backend(share.upstream)}/${checked(share.percent, /^(\d\d?|100)$/)}`]);
  }
  return [...entries, [name, serves]];
}

export function siteMaps(services: ServedService[]): Record<'sites' | 'certificates', ProxyMap> {
  const sites: ProxyMap = new Map();
  const certificates: ProxyMap = new Map();
  // While a domain moves between services, both sites list it.
  for (const { name, site } of [...services].sort((a, b) => b.site.storedAtMs - a.site.storedAtMs)) {
    const owns = ({ domain }: { domain: string }): boolean => sites.get(domain) === name;
    for (const domain of site.domains) if (!sites.has(checked(domain, isDomain))) sites.set(domain, name);
    if (site.domains[0] !== undefined) sites.set(`${name}/host`, site.domains[0]);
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
