/** Where the proxies of a service's hosts listen. Pure. */

import { hostAndPort, isLoopback } from '../../base/address.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { defaultProxySettings, type Gate, type ProxySettings } from '../../ports/proxy.ts';
import { isInternalName, loopbackUrlOf } from '../../release/parts.ts';
import { isOnline } from '../hosts.ts';
import { type Names, namesOf, servedNames } from './rules.ts';

export const proxyOf = (node: NodeInfo | undefined): ProxySettings => node?.proxy ?? defaultProxySettings;

export const servesHttps = (node: NodeInfo): boolean => proxyOf(node).https !== null;

/** Returns one URL for each domain. If the hosts listen on different ports, an online one with HTTPS decides. */
function urlsOf(domains: string[], hosts: NodeInfo[]): string[] {
  const secure = hosts.filter(servesHttps);
  const candidates = secure.length > 0 ? secure : hosts;
  const { http, https } = proxyOf(candidates.find(isOnline) ?? candidates[0]);
  const { host, port } = hostAndPort(https ?? http);
  // Only the program in front reaches plain HTTP on a loopback address, and that program has the certificate.
  if (https === null && isLoopback(host)) return domains.map((domain) => `https://${domain}`);
  const [scheme, usual] = https === null ? ['http', 80] : ['https', 443];
  return domains.map((domain) => `${scheme}://${domain}${port === usual ? '' : `:${port}`}`);
}

/** For plans and views. A name that redirects is never one of the service's URLs. */
export function addressesOf(
  service: string,
  names: Names,
  hosts: NodeInfo[],
): Gate & { urls: string[]; redirects?: string[]; internal?: true } {
  const { domains, ...others } = namesOf(names);
  if (!isInternalName(domains?.[0])) return { urls: urlsOf(servedNames(names), hosts), ...others };
  return { urls: [loopbackUrlOf(service, proxyOf(hosts.find(isOnline) ?? hosts[0]).http)], internal: true, ...others };
}
