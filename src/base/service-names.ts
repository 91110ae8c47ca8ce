/** Names of services and ids of their deployments. Root's programs use this file, so it has no dependencies. */
import { ClusterError } from '../errors.ts';

/** A name becomes part of a unit name and of the user name `ccs-NAME`, which has at most 31 characters. */
export function isServiceName(value: unknown): value is string {
  return typeof value === 'string' && value !== 'claudecluster' && /^[a-z](?:[a-z0-9-]{0,25}[a-z0-9])?$/.test(value);
}

/** The name of a process or a schedule. It needs no escaping in the name of a unit or a file. */
export const isPartName = (value: unknown): value is string =>
  typeof value === 'string' && /^[a-z]([a-z0-9_-]{0,28}[a-z0-9])?$/.test(value);
export const partNameRule = 'up to 30 lower-case letters, digits, - and _, beginning with a letter';

export const serviceNameRule =
  'up to 27 lower-case letters, digits and inner hyphens, starting with a letter, and not "claudecluster"';

/** Returns the name. Throws ClusterError 'usage' if it is invalid. */
export function checkServiceName(name: string): string {
  const seen = JSON.stringify(name.slice(0, 60));
  if (isServiceName(name)) return name;
  const next = '`claudecluster services` lists the services';
  throw new ClusterError('usage', 'invalid service name', { seen, wanted: serviceNameRule, next });
}

/**
 * Names the command that deploys a service, for advice. A name with a hyphen may be that of an environment, and then
 * the bare command would deploy production.
 */
export function deployCommand(service: string, flag?: string): string {
  if (!service.includes('-')) return `\`claudecluster deploy${flag ? ` ${flag}` : ''}\``;
  return `your \`deploy\` command for ${service}${flag ? ` with \`${flag}\`` : ''}`;
}

/** The ids of one service sort by time. `startedAt` is ISO 8601, and `suffix` has hex digits. */
export function deploymentId(service: string, startedAt: string, suffix: string): string {
  return `d-${service}-${startedAt.replace(/\D/g, '').slice(0, 14)}-${suffix}`;
}

/** Returns the service of a deployment's id, or null for any other id, such as that of an update. */
export function serviceOfId(id: string): string | null {
  const name = /^d-(.+)-\d{14}-[0-9a-f]+$/.exec(id)?.[1];
  return isServiceName(name) ? name : null;
}
