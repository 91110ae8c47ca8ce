/** Describes domains for clients, from the definitions, the heartbeats and the stored certificates. */

import { deployCommand } from '../../base/service-names.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { publicNames } from '../../release/parts.ts';
import { type DeploymentsDeps, isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { ServiceView } from '../service-api.ts';
import { servesHttps } from './addresses.ts';
import type { DomainsView } from './certificates/api.ts';
import type { LeaderCertificates } from './certificates/certificates.ts';
import { hostsBehind } from './former-targets.ts';
import { hostsOf, knowsBetter } from './plan-sites.ts';
import { domainsOf, redirectsOf } from './rules.ts';

export function viewDomains(
  definitions: Definition[],
  members: NodeInfo[],
  { of, ...settings }: Awaited<ReturnType<LeaderCertificates['view']>>,
): DomainsView {
  const moving = (domain: string): { movingOn?: string[] } => {
    const former = definitions.filter((one) => one.movedOut?.includes(domain) && !domainsOf(one).includes(domain));
    const hosts = new Set(former.flatMap((one) => hostsBehind(one, members)).filter(isOnline));
    return hosts.size === 0 ? {} : { movingOn: [...hosts].map(({ nodeId }) => nodeId) };
  };
  const domains = definitions.flatMap((definition) => {
    const service = definition.name;
    const hosts = hostsOf(definition, members);
    const isPlain = hosts.length > 0 && !hosts.some(servesHttps);
    const [redirectsTo = ''] = domainsOf(definition);
    const redirects = redirectsOf(definition);
    // A proxy with a problem has a condition, and waiting does not help it.
    const outdatedOn = hostsBehind(definition, definition.running ? [] : hosts)
      .filter((node) => isOnline(node) && !summaryOf(node, service)?.site?.problem)
      .map(({ nodeId }) => nodeId);
    return publicNames(domainsOf(definition)).map((domain) => ({
      domain,
      service,
      ...(redirects.includes(domain) && { redirectsTo }),
      ...moving(domain),
      ...(outdatedOn.length > 0 && { outdatedOn }),
      certificate: isPlain ? null : of(service, domain),
    }));
  });
  return { ...settings, domains };
}

/** Adds the certificates to a service's view. */
export function withCertificates<View extends ServiceView>(view: View, { domains }: DomainsView): View {
  const certificates = domains.flatMap(({ service, domain, certificate }) =>
    service === view.name && certificate !== null ? [{ domain, ...certificate }] : [],
  );
  return certificates.length === 0 ? view : { ...view, certificates };
}

/** Names the hosts that the leader leaves alone. It asks the store only if a host has other domains (P12). */
export async function keptDomainNotes(
  { raft }: Pick<DeploymentsDeps, 'raft'>,
  definition: Definition,
  members: NodeInfo[],
): Promise<string[]> {
  const behind = definition.running === null ? hostsBehind(definition, members).filter(isOnline) : [];
  if (behind.length === 0) return [];
  const generation = generationOfEpoch((await raft.leadership()).epoch);
  const hosts = nameSome(
    behind.filter((node) => knowsBetter(definition, node, generation)).map(({ nodeId }) => nodeId),
  );
  const seen = `the store was recovered, and the domains on ${hosts} differ from the stored ones`;
  return hosts === '' ? [] : [`${seen}; ${deployCommand(definition.name)} installs those of the manifest`];
}

/** Hosts may report different problems, and a service may have a thousand hosts. */
const problemsMax = 5;

/** Tells the operator which proxies do not serve the service. */
export function proxyNotes({ name }: Definition, members: NodeInfo[]): string[] {
  const hostsWith = (has: (summary: NonNullable<ReturnType<typeof summaryOf>>) => boolean | undefined): string =>
    nameSome(
      members.flatMap((node) => {
        const summary = summaryOf(node, name);
        return summary !== undefined && has(summary) ? node.nodeId : [];
      }),
    );
  const problems = [...new Set(members.flatMap((node) => summaryOf(node, name)?.site?.problem ?? []))];
  return problems
    .slice(0, problemsMax)
    .map((problem) => `the proxy on ${hostsWith(({ site }) => site?.problem === problem)}: ${problem}`);
}
