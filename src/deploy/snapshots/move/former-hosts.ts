/** Keeps deployments from returning a service to a host that it has moved away from, where it has no data. Pure. */
import { type Refusal, refusal } from '../../../base/refusal.ts';
import type { Placement } from '../../../ports/services.ts';
import { matchesAll, matchesPlacement } from '../../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../../1-gather/input.ts';
import { hostsLine } from '../../2-preflight/data-notes.ts';
import { moveCommand } from './state.ts';

/** Returns a former host that `hosts` would bring back. One that has no old copy any more may join the present host. */
function findFormerHost({ definition, members }: DeployInput, hosts: Placement): string | undefined {
  if (definition?.move === undefined) return undefined;
  const { formerHosts, copies } = definition.move;
  const present = members.filter((node) => matchesPlacement(definition.hosts, node));
  const keepsPresent = present.every((node) => matchesPlacement(hosts, node));
  return formerHosts.findLast(({ nodeId, state }) => {
    const node = members.find((one) => one.nodeId === nodeId);
    if (node === undefined) return hosts.names.includes(nodeId);
    if (state === 'left' || !matchesPlacement(hosts, node)) return false;
    return !keepsPresent || copies.some((copy) => copy.nodeId === nodeId && copy.state !== 'partial');
  })?.nodeId;
}

/** A manifest without `hosts` leaves the service where it has moved to. */
export function placementAfterMove(input: DeployInput, hosts: Placement): Placement {
  const { definition } = input;
  const isOpen = isUsersDeploy(input) && matchesAll(input.hosts);
  return definition && isOpen && findFormerHost(input, hosts) !== undefined ? definition.hosts : hosts;
}

export function refuseFormerHost(input: DeployInput): Refusal[] {
  const { definition, hosts, members, request } = input;
  const former = isUsersDeploy(input) ? findFormerHost(input, hosts) : undefined;
  if (definition === null || former === undefined) return [];
  const { names } = definition.hosts;
  const seen = `${request.service} has moved from ${former} to ${names.join(', ')}, and \`hosts\` still matches ${former}`;
  const isMember = members.some(({ nodeId }) => nodeId === former);
  const back = isMember ? `. To return with its data, run ${moveCommand(request.service, `--to ${former}`)}` : '';
  return [
    refusal('move', former, seen, 'the host with its data', `set ${hostsLine(names)} in claudecluster.yaml${back}`),
  ];
}
