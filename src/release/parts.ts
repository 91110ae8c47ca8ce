/** The names and addresses by which the services of one application reach each other. Builtins only. */
import { createHash } from 'node:crypto';
import { hostAndPort } from '../base/address.ts';

const suffix = '.claudecluster.invalid';

/**
 * An internal service has this name as its only domain, so it gets everything that depends on the proxy. No proxy
 * answers to the name, it has no certificate, and users never see it.
 */
export const internalName = (service: string): string => `${service}${suffix}`;
export const isInternalName = (name: string | undefined): boolean => name?.endsWith(suffix) === true;
export const publicNames = (names: string[] = []): string[] => names.filter((name) => !isInternalName(name));

/** People take such a name for private, but the proxy serves it to everybody. */
export const suggestsPrivacy = (name: string): boolean => name.endsWith('.internal');

/** Says why `deploy` refuses a release with such a name, or returns null. A name that only redirects serves nothing. */
export function describeOpenNames(release: {
  domain?: string[];
  access?: object;
  isPublic?: true;
}): { seen: string; next: string } | null {
  const names = (release.domain ?? []).filter(suggestsPrivacy);
  if (names.length === 0 || release.access !== undefined || release.isPublic) return null;
  return {
    seen: `anybody who reaches a host could visit ${names.join(', ')}`,
    next: 'write `access: {password: SECRET_NAME}`, `access: {allow: [NETWORK]}` or `access: public` beside `domain`. If only other services call it, replace `domain` with `internal: true`',
  };
}

/** Follows from the name alone, so it is the same on every host, and before the service exists. */
export function loopbackAddressOf(service: string): string {
  const [one = 0, two = 0, three = 0] = createHash('sha256').update(service).digest();
  return `127.${128 + (one % 127)}.${two}.${1 + (three % 254)}`;
}
export const loopbackNetwork = '127.128.0.0/9';

/** It has the prefix of the route that a request took. Frameworks would add an X-Forwarded-Prefix to their links. */
export const routeHeader = 'x-forwarded-route';

/** The Host of checks. Without a public name, it is the one that callers send. */
export const checkedHost = (service: string, names: string[]): string =>
  publicNames(names)[0] ?? loopbackAddressOf(service);

/** Whether the proxy's socket for HTTP already gets the connections to every loopback address. */
export const coversLoopback = (http: string): boolean => ['', '::', '0.0.0.0'].includes(hostAndPort(http).host);

/** HAProxy opens any further socket itself, and has no right to a port below 1024. */
export function loopbackPortOf(http: string): number {
  const { port } = hostAndPort(http);
  return coversLoopback(http) || port >= 1024 ? port : 7000 + port;
}

/** @param http where the host's proxy listens for HTTP */
export function loopbackUrlOf(service: string, http = ':80'): string {
  const port = loopbackPortOf(http);
  return `http://${loopbackAddressOf(service)}${port === 80 ? '' : `:${port}`}`;
}
