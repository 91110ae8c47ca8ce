/** Validates a site. Its values reach the proxy's configuration, and root distrusts the daemon. Builtins only. */
import { isIP } from 'node:net';
import { isServiceName } from '../base/service-names.ts';
import { isRecord, isRevision } from '../base/strict-fields.ts';
import type { PeerCertificate, Site } from '../ports/proxy.ts';
import { isInternalName } from '../release/parts.ts';
import {
  type Check,
  domainsMax,
  isAccess,
  isDomain,
  isPublicPorts,
  isRequestTimeout,
  isRoutes,
  isTargets,
  matches,
  membersMax,
  optional,
  specPatterns,
} from '../release/service-spec.ts';
import { isPort } from './proxy-settings.ts';
import { isSealedSecret } from './secrets/format.ts';

export const forwardToMax = 4;
export const acceptFromMax = 1_000;
export const chainBytesMax = 16 * 1024;

export const listOf =
  (max: number, check: Check): Check =>
  (value) =>
    Array.isArray(value) && value.length <= max && value.every(check);
export const shaped =
  (fields: Record<string, Check>): Check =>
  (value) =>
    isRecord(value) && Object.entries(fields).every(([name, check]) => check(value[name]));

export const isNodeId = matches(specPatterns.nodeId);
export const isThumbprint = matches(/^[\w-]{43}$/);
export const isHost: Check = (value) =>
  isNodeId(value) || (matches(/^[\da-f:.]+$/i)(value) && isIP(String(value)) === 6);
export const maintenanceMessageMax = 500;
export const isMaintenanceMessage: Check = (value) =>
  typeof value === 'string' && value.length <= maintenanceMessageMax && /^(\n|[^\p{Cc}\p{Cs}])*$/u.test(value);
const isChain: Check = (value) =>
  typeof value === 'string' &&
  value.length <= chainBytesMax &&
  /^(-----BEGIN CERTIFICATE-----\n[A-Za-z0-9+/=\n]+-----END CERTIFICATE-----\n)+$/.test(value);

export const isSealedCertificate = shaped({
  domain: isDomain,
  id: matches(/^[0-9a-f]{64}$/),
  chain: isChain,
  key: isSealedSecret,
  sealedFor: optional((value) => typeof value === 'string' && isServiceName(value)),
});

/** During a deployment, a site has the domains of before and after. */
const perDomain = (check: Check): Check => listOf(2 * domainsMax, check);

/** A deployment may replace all members, and each name may have several addresses. */
export const memberAddressesMax = 4 * membersMax;
const isPortRule = shaped({ public: isPublicPorts, fixed: isPublicPorts, members: listOf(memberAddressesMax, isHost) });

const siteFields: Record<keyof Site, Check> = {
  v: optional((value) => value === 2),
  routes: optional(isRoutes),
  access: optional(isAccess),
  secrets: optional(isRevision),
  uses: optional(isTargets),
  host: optional(isDomain),
  requestTimeoutMs: optional(isRequestTimeout),
  digest: matches(/^[0-9a-f]{16}$/),
  domains: perDomain(isDomain),
  redirects: (value) => value === undefined || perDomain(isDomain)(value),
  forwardTo: listOf(
    forwardToMax,
    shaped({
      nodeId: isNodeId,
      host: isHost,
      port: isPort,
    }),
  ),
  acceptFrom: listOf(acceptFromMax, isNodeId),
  certificates: perDomain(isSealedCertificate),
  portRule: optional((value) => value === null || isPortRule(value)),
  hold: optional((value) => value === true),
  challenges: perDomain(shaped({ domain: isDomain, thumbprint: isThumbprint })),
  maintenance: (value) => value === undefined || shaped({ message: isMaintenanceMessage })(value),
};

export const isSite = (value: unknown): value is Site => shaped(siteFields)(value);

/** Whether the site is not meant for everybody. */
export const isRestricted = ({ domains, access }: Pick<Site, 'domains' | 'access'>): boolean =>
  access !== undefined || domains.some(isInternalName);

/** The value of the secret that `access` names. A file's last line break does not count. Returns null for any other form. */
export const parseLogin = (secret: string): string | null => /^([^:\r\n]+:[^\r\n]+)[\r\n]*$/.exec(secret)?.[1] ?? null;

export const isPeerCertificate = (value: unknown): value is PeerCertificate =>
  shaped({ chain: isChain, ca: isChain })(value);
