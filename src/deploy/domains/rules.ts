/** Which service has which domain, and why a deployment may not change that. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { type DeployInput, isUsersDeploy, startsRestored } from '../1-gather/input.ts';
import type { Definition } from '../model/definition.ts';
import { hasWeb } from '../model/processes.ts';

/** During a deployment, a service has the domains of before and after. */
export function domainsOf({ domains = [], running }: Definition): string[] {
  return [...new Set([...domains, ...(running?.domains ?? [])])];
}

export function ownerOf(domain: string, definitions: Definition[]): string | undefined {
  return definitions.find((one) => domainsOf(one).includes(domain))?.name;
}

/** Only a user's `deploy` takes the domains of its release. */
export function domainsAfter(input: DeployInput): string[] | undefined {
  if (input.request.action === 'remove') return undefined;
  if (startsRestored(input.request)) return input.definition?.restore?.latest.domains ?? input.definition?.domains;
  return isUsersDeploy(input) ? input.target.settings.domain : input.definition?.domains;
}

/** The order counts too, because the first domain is the Host of health checks. */
export const changesDomains = ({ domains, definition }: DeployInput): boolean =>
  domains?.join() !== definition?.domains?.join();

export function refuseTaken(domains: string[], others: Definition[]): Refusal[] {
  return domains.flatMap((domain) => {
    const owner = ownerOf(domain, others);
    if (owner === undefined) return [];
    const next = `change \`domain\` in claudecluster.yaml, or first deploy ${owner} without ${domain}`;
    return refusal('domain', null, `${domain} belongs to ${owner}`, 'a domain that no other service has', next);
  });
}

export function refuseDomains(input: DeployInput): Refusal[] {
  if (input.request.action === 'rollback') return refuseUnreachable(input);
  if (!isUsersDeploy(input) || !changesDomains(input)) return [];
  const { request, domains = [], definition, others } = input;
  if (request.isOperator === true) return refuseTaken(domains, others);
  const before = definition?.domains ?? [];
  const added = domains.filter((domain) => !before.includes(domain));
  const removed = before.filter((domain) => !domains.includes(domain));
  if (added.length + removed.length === 0) return [];
  const changes = [
    added.length > 0 && `adds ${added.join(', ')}`,
    removed.length > 0 && `removes ${removed.join(', ')}`,
  ];
  const seen = `this release ${changes.filter(Boolean).join(' and ')}, and only operators change domains`;
  const keep = before.length === 0 ? 'remove `domain` from' : `set \`domain: [${before.join(', ')}]\` in`;
  const next = `ask an operator to run ${deployCommand(request.service)} once, or ${keep} claudecluster.yaml`;
  return [refusal('denied', null, seen, 'an operator', next)];
}

/** A rollback keeps the service's domains, or its lack of any, and its release must still get requests. */
function refuseUnreachable({ request: { service }, domains, target: { settings, version } }: DeployInput): Refusal[] {
  const release = `${service} ${version.version}`;
  const next = `deploy that version with ${deployCommand(service)}, which also applies its \`domain\``;
  const isProxied = settings.domain !== undefined;
  if (domains !== undefined && !(hasWeb(settings) && (isProxied || settings.port !== null))) {
    const seen = `${release} has no port for the requests to ${domains.join(', ')}`;
    return [refusal('domain', null, seen, 'a release with `domain` or `port`', next)];
  }
  if (domains !== undefined || !isProxied || settings.port !== null) return [];
  const seen = `${release} gets requests only through a domain, and ${service} no longer has one`;
  return [refusal('domain', null, seen, 'a release with `port`', next)];
}

/** A proxy that is down must not block a rollback, a restart or new secrets, also on a host that catches up. */
export function refuseProxy(input: DeployInput, nodeId: string): Refusal[] {
  const problem = input.facts.get(nodeId)?.proxyProblem;
  if (problem === undefined || !isUsersDeploy(input)) return [];
  return [refusal('proxy', nodeId, problem.seen, 'a host on which the proxy can run', problem.next)];
}
