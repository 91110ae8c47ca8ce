/**
 * The identity in a certificate: one URI in its subject alternative names, `claudecluster://<cluster>/<role>/<name>`.
 */
import { X509Certificate } from 'node:crypto';
import { checkServiceName, isServiceName } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';

/**
 * A deployer may push releases and run updates, but may not run commands on nodes or change the membership. An
 * app-deployer may only deploy certain services.
 */
export const roles = ['node', 'operator', 'deployer', 'app-deployer', 'viewer'] as const;
export type Role = (typeof roles)[number];

/** The roles that see the whole cluster. */
export const clusterReaders: readonly Role[] = ['node', 'operator', 'deployer', 'viewer'];
/** The roles of people, who may use the page. */
export const userRoles: readonly Role[] = ['operator', 'deployer', 'viewer'];

export interface Identity {
  clusterId: string;
  role: Role;
  /** nodeId for a node, otherwise a person's or a program's name. */
  name: string;
  /** A page session, which may only watch and control updates (methods.ts). */
  isPageSession?: true;
  /** The services of an app-deployer. */
  services?: readonly string[];
}

/** A second URI that marks a page session. */
export const pageSessionUri = 'claudecluster-session:page';

const serviceScheme = 'claudecluster-service:';

/** A host name label: Go (etcd) refuses a certificate whose URI has another kind of host. */
const clusterIdPattern = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;
const namePattern = /^[A-Za-z0-9]([A-Za-z0-9._@-]{0,126}[A-Za-z0-9])?$/;
const uriPattern = /^claudecluster:\/\/([^/]+)\/([^/]+)\/([^/]+)$/;

/** Formats an identity as a URI. Throws ClusterError 'usage' if the result could not be parsed again. */
export function identityUri(identity: Identity): string {
  const { clusterId, role, name } = identity;
  if (!clusterIdPattern.test(clusterId)) {
    throw new ClusterError('usage', 'invalid cluster ID', {
      seen: clusterId,
      wanted: 'lower-case letters, digits and dashes',
    });
  }
  if (!roles.includes(role)) throw new ClusterError('usage', 'invalid role', { seen: role, wanted: roles.join(', ') });
  if (!namePattern.test(name)) {
    throw new ClusterError('usage', 'invalid certificate name', {
      seen: name,
      wanted: 'letters, digits and . _ @ - inside',
    });
  }
  return `claudecluster://${clusterId}/${role}/${name}`;
}

/** Returns one more URI for each service of an app-deployer. Throws ClusterError 'usage'. */
export function serviceUris({ role, services = [] }: Pick<Identity, 'role' | 'services'>): string[] {
  if (role === 'app-deployer' && services.length === 0) {
    throw new ClusterError('usage', 'role app-deployer requires a service', { next: 'add --service NAME' });
  }
  if (role !== 'app-deployer' && services.length > 0) {
    throw new ClusterError('usage', `role ${role} cannot be limited to services`, { next: 'use --role app-deployer' });
  }
  return services.map((service) => `${serviceScheme}${checkServiceName(service)}`);
}

function servicesIn(entries: string[]): string[] {
  const prefix = `URI:${serviceScheme}`;
  return entries.flatMap((entry) => (entry.startsWith(prefix) ? entry.slice(prefix.length) : [])).filter(isServiceName);
}

function parseUri(uri: string): Identity | null {
  const [, clusterId, role, name] = uriPattern.exec(uri) ?? [];
  const known = roles.find((one) => one === role);
  if (clusterId === undefined || known === undefined || name === undefined) return null;
  if (!clusterIdPattern.test(clusterId) || !namePattern.test(name)) return null;
  return { clusterId, role: known, name };
}

/** Returns the SHA-256 of a peer's certificate as 64 hex digits, or '' if it presented none. */
export const fingerprintOf = ({ fingerprint256 = '' }: { fingerprint256?: string } = {}): string =>
  fingerprint256.replaceAll(':', '').toLowerCase();

/** Node.js quotes names that contain a separator. Splitting only outside quotes prevents injecting a second entry. */
function entriesOf(subjectAltName: string): string[] {
  return subjectAltName.match(/(?:[^,"]|"(?:[^"\\]|\\.)*")+/g)?.map((entry) => entry.trim()) ?? [];
}

/** Parses a subjectAltName as Node.js prints it. Returns null unless it contains exactly one claudecluster identity. */
export function identityOfAltName(subjectAltName: string | undefined): Identity | null {
  const entries = entriesOf(subjectAltName ?? '');
  const [own, ...others] = entries.filter((entry) => entry.startsWith('URI:claudecluster:'));
  const identity = own === undefined || others.length > 0 ? null : parseUri(own.slice('URI:'.length));
  if (identity?.role === 'app-deployer') identity.services = servicesIn(entries);
  const isPageSession = entries.includes(`URI:${pageSessionUri}`);
  return identity !== null && isPageSession ? { ...identity, isPageSession } : identity;
}

/** Reads the identity of a PEM certificate. Throws ClusterError 'config' if it is not a cluster certificate. */
export function identityOfPem(pem: string | Buffer, file: string): Identity {
  let altName: string | undefined;
  try {
    altName = new X509Certificate(pem).subjectAltName;
  } catch (cause) {
    throw new ClusterError('config', `${file} is not a PEM certificate`, {}, cause);
  }
  const identity = identityOfAltName(altName);
  if (identity === null) {
    throw new ClusterError('config', `${file} names no role in a cluster`, {
      seen: altName ?? 'no subject alternative name',
      wanted: `one URI claudecluster://<cluster>/<${roles.join('|')}>/<name>`,
      next: "issue the certificate with the cluster's own CA",
    });
  }
  return identity;
}
