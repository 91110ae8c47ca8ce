/** The services that a service reaches through `uses` and `routes`: where it must run, and what is missing. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { loopbackAddressOf, publicNames } from '../../release/parts.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { hasInstance, isOnline } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { MissingTarget } from '../service-api.ts';
import { gateOf, type Names } from './rules.ts';

type Caller = Pick<Names, 'routes'> & { uses?: ReleaseSettings['uses'] };
type Target = Pick<Definition, 'name' | 'hosts' | 'stopped'> & Names;

const routedBy = ({ routes = {} }: Caller): string[] => [...new Set(Object.values(routes))];
const targetsOf = (caller: Caller): string[] => [
  ...new Set([...routedBy(caller), ...Object.values(caller.uses ?? {})]),
];
const callerOf = (definition: Definition): Caller => ({
  routes: definition.routes,
  uses: findRelease(definition, definition.current)?.settings.uses,
});
/** The services that the committed release reaches through `uses` and `routes`. */
export const targetsOfService = (definition: Definition): string[] => targetsOf(callerOf(definition));
const plannedCaller = ({ routes, target }: DeployInput): Caller => ({ routes, uses: target.settings.uses });
const deployed = (all: Definition[]): Definition[] => all.filter(({ current }) => current !== null);
const placed = (hosts: Placement, members: NodeInfo[]): NodeInfo[] =>
  members.filter((node) => matchesPlacement(hosts, node));
const idsOf = (nodes: NodeInfo[]): string[] => nodes.map(({ nodeId }) => nodeId);

const existingTargets = (input: DeployInput): Definition[] =>
  deployed(input.others).filter(({ name }) => targetsOf(plannedCaller(input)).includes(name));
function commonHosts(input: DeployInput): NodeInfo[] {
  const targets = existingTargets(input);
  return input.members.filter((node) => targets.every(({ hosts }) => matchesPlacement(hosts, node)));
}

/**
 * A caller without `hosts` begins on the common hosts of its targets, and follows them unless it has data.
 * @param place returns the placement without regard to the targets
 */
export function placementWithTargets(input: DeployInput, place: (input: DeployInput) => Placement): Placement {
  const { definition, tombstone, target } = input;
  const usual = place(input);
  if (!isUsersDeploy(input) || !matchesAll(input.hosts) || targetsOf(plannedCaller(input)).length === 0) return usual;
  const [targets, members] = [existingTargets(input), commonHosts(input)];
  if (definition?.current != null) {
    if (!matchesAll(usual) || matchesAll(definition.hosts)) return usual;
    if (target.settings.hasData || targets.length === 0) return definition.hosts;
  }
  const { dataOn = [], databaseOn } = tombstone ?? definition ?? {};
  const keepsData = !matchesAll(usual) && (dataOn.length > 0 || databaseOn !== undefined);
  if (keepsData || members.length === 0 || targets.every(({ hosts }) => matchesAll(hosts))) return usual;
  const narrowed = place({ ...input, members });
  return matchesAll(narrowed) ? { names: idsOf(members).sort(), roles: [] } : narrowed;
}

/** Only a user's `deploy` is refused. Everything else may be the way out of an outage. */
export function refuseTargets(input: DeployInput): Refusal[] {
  if (!isUsersDeploy(input)) return [];
  const { request, others, hosts, members, access } = input;
  const { service } = request;
  const found: Refusal[] = [];
  for (const target of existingTargets(input)) {
    const lacking = idsOf(placed(hosts, members).filter((node) => !matchesPlacement(target.hosts, node)));
    if (lacking.length === 0) continue;
    const common = nameSome(idsOf(commonHosts(input)));
    const next = `${common && `set \`hosts: [${common}]\` for ${service}, or `}deploy ${target.name} there first`;
    const seen = `${service} needs ${target.name}, which does not run on ${nameSome(lacking)}`;
    found.push(refusal('target', null, seen, `${target.name} on every host of ${service}`, next));
  }
  const refuseBoth = (from: string, to: string): void => {
    const next = `remove \`access\` from ${to}; that of ${from} covers its routes`;
    found.push(refusal('target', null, `${from} routes to ${to}, which has \`access\``, 'a target without it', next));
  };
  for (const other of others) {
    const gate = gateOf(other);
    if (gate.access && routedBy(input).includes(other.name)) refuseBoth(service, other.name);
    if (access && routedBy(gate).includes(service)) refuseBoth(other.name, service);
  }
  const called = [...(input.target.settings.internal ? [service] : []), ...targetsOf(plannedCaller(input))];
  for (const name of called) {
    const twin = others.find((one) => one.name !== name && loopbackAddressOf(one.name) === loopbackAddressOf(name));
    if (twin === undefined) continue;
    const seen = `the names ${name} and ${twin.name} give the same loopback address`;
    found.push(refusal('target', null, seen, 'an address for each', 'choose another `name` for one of them'));
  }
  return found;
}

function findMissing(
  caller: Caller,
  hosts: NodeInfo[],
  all: Target[],
  runsOn = (target: Target, node: NodeInfo): boolean => matchesPlacement(target.hosts, node),
): MissingTarget[] {
  return targetsOf(caller).flatMap((service) => {
    const target = all.find(({ name }) => name === service);
    const missing = (why: string, next: string, nodes = hosts): MissingTarget[] =>
      nodes.length === 0 ? [] : [{ service, nodeIds: idsOf(nodes), why, next }];
    // `deploy NAME` would read as a command, but that takes a directory.
    const deploy = `run your \`deploy\` command for ${service}`;
    if (target === undefined) return missing('is not deployed', deploy);
    if (target.domains === undefined)
      return missing('is not behind the proxy', `add \`internal: true\`, and ${deploy}`);
    if (target.access && routedBy(caller).includes(service))
      return missing('has its own `access`', `remove that field, and ${deploy}`);
    if (target.stopped) return missing('is stopped', `claudecluster start ${service}`);
    const lacking = hosts.filter((node) => !runsOn(target, node));
    return missing(`does not run on ${nameSome(idsOf(lacking))}`, 'give both services the same `hosts`', lacking);
  });
}

/** For the view of a service. */
export function missingTargets(definition: Definition, all: Definition[], members: NodeInfo[]): MissingTarget[] {
  const caller = callerOf(definition);
  if (definition.stopped || targetsOf(caller).length === 0) return [];
  const hosts = members.filter((node) => isOnline(node) && hasInstance(node, definition.name));
  return findMissing(caller, hosts, deployed(all), ({ name }, node) => hasInstance(node, name));
}

/** For the plan of a deployment or a restore. */
export const missingTargetNotes = (caller: Caller, hosts: NodeInfo[], all: Target[]): string[] =>
  findMissing(caller, hosts, all).map(
    ({ service, why, next }) => `${service} ${why}, so requests for it get 503. Next: ${next}`,
  );

/** What the service will lack, and what its callers will. */
export function targetNotes(input: DeployInput): string[] {
  const { request, hosts, members, domains, access, secrets, target } = input;
  const { service, action } = request;
  const others = deployed(input.others);
  const after = action === 'remove' ? [] : [{ name: service, hosts, domains, access, stopped: action === 'stop' }];
  const notes = others.flatMap((other) => {
    const caller = callerOf(other);
    if (other.stopped || !targetsOf(caller).includes(service)) return [];
    return findMissing(caller, placed(other.hosts, members), after)
      .filter((one) => one.service === service)
      .map(({ why }) => `${other.name} needs ${service}, and gets 503 from it while it ${why}`);
  });
  if (action === 'remove' || action === 'stop') return notes;
  notes.push(...missingTargetNotes(plannedCaller(input), placed(hosts, members), [...others, ...after]));
  for (const { name } of secrets?.secrets ?? [])
    if (Object.hasOwn(target.settings.uses ?? {}, name)) notes.push(`\`uses\` sets ${name}, so that secret is ignored`);
  for (const { name, domains: own } of access && action === 'deploy' ? others : [])
    if (routedBy(input).includes(name) && publicNames(own).length > 0)
      notes.push(`${name} stays public at ${publicNames(own)[0]}; \`internal: true\` would end that`);
  return notes;
}
