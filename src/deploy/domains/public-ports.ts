/** Which ports of a service other machines reach, and why a deployment may not change that (design/traffic.md). Pure. */

import { isDeepStrictEqual } from 'node:util';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { describePorts } from '../../services/further-ports.ts';
import { isRestricted } from '../../services/site.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';

const ascending = (ports: Iterable<number>): number[] => [...new Set(ports)].sort((one, two) => one - two);

const currentPortOf = (definition: Definition | null): number | null =>
  findRelease(definition, definition?.current)?.settings.port ?? null;

/** Returns them after a user's `deploy` of a release with a domain. A client of 0.9.0 leaves them as they are. */
export function deployedPublicPorts({ request, target, definition }: DeployInput): number[] | undefined {
  return target.settings.publicPorts ?? (request.isOlderClient ? definition?.publicPorts : []);
}

/**
 * Those of a running deployment apply at once, so that a new release never has a port that its manifest closes. Only a
 * public `port` that it gives up stays open, because load balancers still reach the old release there.
 */
export function publicPortsNow(definition: Definition): number[] | undefined {
  const { publicPorts: before, running } = definition;
  if (running?.publicPorts === undefined) return before;
  const port = currentPortOf(definition);
  if (port === null || port === running.port) return running.publicPorts;
  const staysOpen = before?.includes(port) ?? !isRestricted({ ...running, domains: running.domains ?? [] });
  return staysOpen ? ascending([...running.publicPorts, port]) : running.publicPorts;
}

/** Whether the plan must know on which ports the running service listens. An everyday deployment need not. */
export function mayClosePorts(input: DeployInput): boolean {
  const { definition, domains, publicPorts = [] } = input;
  if (!isUsersDeploy(input) || domains === undefined || definition?.current == null) return false;
  return definition.publicPorts?.some((port) => !publicPorts.includes(port)) ?? true;
}

/** A host of 0.9.0, or one that has not answered, is judged by its latest report. That may lack a further port. */
function reachablePortsOn({ request, facts, reports }: DeployInput, node: NodeInfo): number[] {
  const known = facts.get(node.nodeId);
  if (known !== undefined && node.protocol.max >= protocol9Needs.protocol) return known.reachablePorts ?? [];
  // `dev up` closes no port.
  if (node.host === undefined) return [];
  const { openPorts, exposed } = reports.get(node.nodeId) ?? summaryOf(node, request.service) ?? {};
  // With `exposed`, the first one is an assigned port.
  return openPorts?.ports.slice(exposed ? 1 : 0) ?? [];
}

/** Returns the ports on which other machines reach the running service, and the hosts that have one. */
function findReachedPorts(input: DeployInput): { ports: number[]; hosts: string[] } {
  const { definition, target, members } = input;
  const fixed = currentPortOf(definition);
  // The user has given up a `port` that the manifest no longer has.
  const isKept = (port: number): boolean => port !== fixed || port === target.settings.port;
  const isReached = (port: number): boolean => isKept(port) && (definition?.publicPorts?.includes(port) ?? true);
  const byHost = members.map((node) => ({
    nodeId: node.nodeId,
    ports: reachablePortsOn(input, node).filter(isReached),
  }));
  return {
    ports: ascending(byHost.flatMap(({ ports }) => ports)),
    hosts: byHost.flatMap(({ nodeId, ports }) => (ports.length > 0 ? nodeId : [])).sort(),
  };
}

/** Another machine may depend on an open port, and a visitor must not reach it. Only an operator's manifest can decide. */
export function refusePublicPorts(input: DeployInput): Refusal[] {
  const { request, definition, target, domains, publicPorts = [] } = input;
  if (!isUsersDeploy(input) || domains === undefined) return [];
  const before = definition?.publicPorts;
  const written = target.settings.publicPorts;
  const { ports, hosts } = findReachedPorts(input);
  const deploy = deployCommand(request.service);

  const isChanged =
    !isDeepStrictEqual(publicPorts, before ?? []) || (before === undefined && written && ports.length > 0);
  if (isChanged && request.isOperator !== true) {
    const next = `ask an operator to run ${deploy} once, or undo that change of claudecluster.yaml`;
    return [
      refusal('denied', null, 'this release changes `publicPorts`, which only operators do', 'an operator', next),
    ];
  }

  // A first list that has none of the open ports is probably a mistake.
  const decides =
    written && (before !== undefined || written.length === 0 || ports.some((one) => written.includes(one)));
  const keepsList = request.isOlderClient && before !== undefined;
  if (ports.length === 0 || decides || keepsList) return [];
  const them = ports.length === 1 ? 'it' : 'them';
  const seen = `other machines reach ${request.service} around the proxy on ${describePorts(ports)} of ${nameSome(hosts)}`;
  const edit = `add \`publicPorts: []\` to claudecluster.yaml to close ${them}, or \`publicPorts: [${ascending([...ports, ...publicPorts]).join(', ')}]\` to keep ${them} open`;
  const upgrade = request.isOlderClient ? `upgrade this client to ${protocol9Needs.version} or newer, then ` : '';
  const by = request.isOperator ? '' : `; an operator must then run ${deploy} once`;
  return [refusal('public-ports', null, seen, '`publicPorts` in the manifest', `${upgrade}${edit}${by}`)];
}

/** Tells an operator what a change of `publicPorts` does. */
export function publicPortNotes(input: DeployInput): string[] {
  const { definition, publicPorts, target } = input;
  if (!isUsersDeploy(input) || publicPorts === undefined || target.settings.publicPorts === undefined) return [];
  const opened = publicPorts.filter((port) => !definition?.publicPorts?.includes(port));
  const closed = findReachedPorts(input).ports.filter((port) => !publicPorts.includes(port));
  return [
    ...(opened.length > 0 ? [`${describePorts(opened)} will be open to other machines, also after a rollback`] : []),
    ...(closed.length > 0 ? [`${describePorts(closed)} will be closed to other machines, also after a rollback`] : []),
  ];
}
