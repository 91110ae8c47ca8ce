/** Which service has which domain, and why a deployment may not change that. Pure. */

import { isDeepStrictEqual } from 'node:util';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { Gate } from '../../ports/proxy.ts';
import { publicNames } from '../../release/parts.ts';
import { type DeployInput, isUsersDeploy, startsRestored } from '../1-gather/input.ts';
import type { Definition } from '../model/definition.ts';
import { findRelease } from '../model/definition.ts';
import { hasWeb } from '../model/processes.ts';
import { currentData } from '../model/recorded-data.ts';
import { strictestOf } from './access.ts';
import { deployedPublicPorts, publicPortsNow } from './public-ports.ts';

/** What a rollback keeps. `domains` has all names of a service, and `redirects` marks some of them. */
export type Names = Pick<DeployInput, 'domains' | 'redirects' | keyof Gate>;

/** Returns only these fields, and no empty list but `publicPorts`. The first name never redirects, whatever a snapshot says. */
export function namesOf({
  domains = [],
  redirects: marked = [],
  routes,
  access,
  publicPorts,
}: Names): Pick<Definition, keyof Names> {
  if (domains.length === 0) return {};
  const redirects = domains.slice(1).filter((domain) => marked.includes(domain));
  return {
    domains,
    ...(redirects.length > 0 && { redirects }),
    ...(routes && { routes }),
    ...(access && { access }),
    ...(publicPorts && { publicPorts }),
  };
}

export const namesOfRelease = ({
  domain = [],
  redirect = [],
  ...gate
}: Pick<ReleaseSettings, 'domain' | 'redirect' | keyof Gate>): Names =>
  domain.length === 0 ? {} : namesOf({ ...gate, domains: [...domain, ...redirect], redirects: redirect });

/** The names whose requests reach the application. */
export const servedNames = ({ domains = [], redirects = [] }: Names): string[] =>
  domains.filter((domain) => !redirects.includes(domain));

/** The order counts too, because the first domain is the Host of health checks and the target of redirects. */
export const haveSameNames = (one: Names, other: Names): boolean =>
  one.domains?.join() === other.domains?.join() &&
  one.redirects?.join() === other.redirects?.join() &&
  isDeepStrictEqual([one.routes, one.access, one.publicPorts], [other.routes, other.access, other.publicPorts]);

/** During a deployment, a service has the domains of before and after. */
export function domainsOf({ domains = [], running }: Definition): string[] {
  const all = [...new Set([...domains, ...(running?.domains ?? [])])];
  return all.length > 1 ? publicNames(all) : all;
}

/** During a deployment, a new route and more protection apply at once. Everything else waits for its success. */
export function gateOf(definition: Definition): Gate {
  const { routes, access: before, running } = definition;
  const publicPorts = publicPortsNow(definition);
  const access = strictestOf(before, running?.access);
  return {
    ...((routes ?? running?.routes) && { routes: { ...running?.routes, ...routes } }),
    ...(access && { access }),
    ...(publicPorts && { publicPorts }),
  };
}

/** The committed release, and the target of a running deployment. */
export const releasesOf = (definition: Definition): ReleaseSettings[] =>
  [definition.current, definition.running && definition.last?.target.buildHash].flatMap(
    (hash) => findRelease(definition, hash)?.settings ?? [],
  );

export const usedBy = (definition: Definition): string[] =>
  [...new Set(releasesOf(definition).flatMap(({ uses = {} }) => Object.values(uses)))].sort();

/** A caller has a site even without a domain, so that the proxy answers at the addresses of its targets. */
export const needsSite = (definition: Definition): boolean =>
  domainsOf(definition).length > 0 || usedBy(definition).length > 0;

/** During a deployment, a name redirects only if neither release serves it. */
export function redirectsOf(definition: Definition): string[] {
  const served = [...servedNames(definition), ...servedNames(definition.running ?? {})];
  return domainsOf(definition).filter((domain) => !served.includes(domain));
}

export function replaceNames<Holder extends Names>(holder: Holder, names: Names): Holder {
  const {
    domains: _domains,
    redirects: _redirects,
    routes: _routes,
    access: _access,
    publicPorts: _ports,
    ...rest
  } = holder;
  return { ...rest, ...namesOf(names) } as Holder;
}

/** Hosts learn of new names one by one, so the target of the former redirects is remembered (former-targets.ts). */
export function withNames(before: Definition, after: Definition, names: Names): Definition {
  const { formerTargets: known = [], ...rest } = replaceNames(after, names);
  const isKept = names.redirects !== undefined && names.domains?.[0] === domainsOf(before)[0];
  const hadRedirects = (before.redirects ?? before.running?.redirects) !== undefined;
  const ended = hadRedirects && !isKept ? domainsOf(before).slice(0, 1) : [];
  const formerTargets = [...new Set([...known, ...ended])];
  return { ...rest, ...(names.domains && formerTargets.length > 0 && { formerTargets }) };
}

export function ownerOf(domain: string, definitions: Definition[]): string | undefined {
  const owner = definitions.find((one) => domainsOf(one).includes(domain));
  return (owner ?? definitions.find(({ running }) => running?.reserved?.includes(domain)))?.name;
}

/** Only a user's `deploy` takes the domains of its release. */
export function namesAfter(input: DeployInput): Names {
  const { request, definition, target } = input;
  if (request.action === 'remove') return {};
  const restored = definition?.restore?.latest;
  if (startsRestored(request)) return namesOf(restored?.domains ? restored : (definition ?? {}));
  if (!isUsersDeploy(input)) return namesOf(definition ?? {});
  return namesOf({ ...namesOfRelease(target.settings), publicPorts: deployedPublicPorts(input) });
}

export const changesDomains = (input: DeployInput): boolean => !haveSameNames(input, input.definition ?? {});

/** A taken domain often means that the user has changed `name`, and the new service would start without any data. */
function moveAdvice(owner: string, { request: { service }, others, definition }: DeployInput): string {
  const take = deployCommand(service, '--take-domain');
  const old = others.find(({ name }) => name === owner) ?? null;
  const { copyOf, isRename, phase } = definition?.restore?.latest ?? {};
  if (old?.stopped && copyOf === owner && isRename && phase === 'restored') return `to finish the rename, run ${take}`;
  const settings = findRelease(old, old?.current)?.settings;
  if (settings && currentData(old) === 'none' && !settings.database) return `to move it without a gap, run ${take}`;
  const needs = old?.snapshots ? '' : ` once it has snapshots (\`claudecluster snapshots setup ${owner}\`)`;
  return `to rename ${owner} with its data${needs}, run \`claudecluster stop ${owner}\`, \`claudecluster snapshots restore ${service} --copy-of ${owner} --rename\` and ${take} (docs/guides/snapshots.md#rename-a-service). The last command alone moves the name without a gap, but no data`;
}

export function refuseTaken(domains: string[], others: Definition[], input?: DeployInput): Refusal[] {
  return domains.flatMap((domain) => {
    const owner = ownerOf(domain, others);
    if (owner === undefined) return [];
    const change = `change \`${input?.redirects?.includes(domain) ? 'redirect' : 'domain'}\` in claudecluster.yaml`;
    const isFirst = domain === domains.find((one) => ownerOf(one, others) === owner);
    const next = input
      ? `${isFirst ? moveAdvice(owner, input) : '--take-domain moves this name too'}. Otherwise, ${change}`
      : 'repeat the command to see a new plan';
    return refusal('domain', null, `${domain} belongs to ${owner}`, 'a domain that no other service has', next);
  });
}

export function refuseDomains(input: DeployInput): Refusal[] {
  if (input.request.action === 'rollback') return refuseUnreachable(input);
  if (!isUsersDeploy(input) || !changesDomains(input)) return [];
  const { request, redirects = [], definition, others } = input;
  const domains = publicNames(input.domains);
  if (request.isOperator === true) return refuseTaken(domains, others, input);
  const [before, redirected] = [publicNames(definition?.domains), definition?.redirects ?? []];
  const served = publicNames(servedNames(definition ?? {}));
  const changes = Object.entries({
    adds: domains.filter((domain) => !before.includes(domain)),
    removes: before.filter((domain) => !domains.includes(domain)),
    redirects: redirects.filter((domain) => served.includes(domain)),
    'stops redirecting': servedNames(input).filter((domain) => redirected.includes(domain)),
  }).flatMap(([verb, names]) => (names.length === 0 ? [] : `${verb} ${names.join(', ')}`));
  if (changes.length === 0) return [];
  const seen = `this release ${changes.join(' and ')}, and only operators change domains`;
  const restore = (field: string, names: string[]): string =>
    names.length === 0 ? `remove \`${field}\`` : `set \`${field}: [${names.join(', ')}]\``;
  const also = redirects.length + redirected.length === 0 ? '' : ` and ${restore('redirect', redirected)}`;
  const keep = `${restore('domain', served)}${also} ${before.length === 0 ? 'from' : 'in'}`;
  const next = `ask an operator to run ${deployCommand(request.service)} once, or ${keep} claudecluster.yaml`;
  return [refusal('denied', null, seen, 'an operator', next)];
}

/** Whether the release gets its requests while the service has these domains, or none. */
export function isReachable(settings: ReleaseSettings, domains: string[] | undefined): boolean {
  const isProxied = settings.domain !== undefined;
  if (domains === undefined) return !isProxied || settings.port !== null;
  return hasWeb(settings) && (isProxied || settings.port !== null);
}

/** A rollback keeps the service's domains, or its lack of any, and its release must still get requests. */
function refuseUnreachable({ request: { service }, domains, target: { settings, version } }: DeployInput): Refusal[] {
  if (isReachable(settings, domains)) return [];
  const release = `${service} ${version.version}`;
  const next = `deploy that version with ${deployCommand(service)}, which also applies its \`domain\``;
  if (domains !== undefined) {
    const seen = `${release} has no port for the requests to ${publicNames(domains).join(', ') || 'its loopback address'}`;
    return [refusal('domain', null, seen, 'a release with `domain` or `port`', next)];
  }
  const seen = `${release} gets requests only through a domain, and ${service} no longer has one`;
  return [refusal('domain', null, seen, 'a release with `port`', next)];
}

/** A proxy that is down must not block a rollback, a restart or new secrets, also on a host that catches up. */
export function refuseProxy(input: DeployInput, nodeId: string): Refusal[] {
  const problem = input.facts.get(nodeId)?.proxyProblem;
  if (problem === undefined || !isUsersDeploy(input)) return [];
  return [refusal('proxy', nodeId, problem.seen, 'a host on which the proxy can run', problem.next)];
}
