/** Tells the operator where the data of a service is, and when a change separates the service from it. Pure. */

import { deployCommand } from '../../base/service-names.ts';
import type { MissingData } from '../../ports/conditions.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { fieldsFor } from '../../services/databases.ts';
import { describeMissing, remedyOfMissing } from '../../services/known-data.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { awaitsPin, dataHostsOf, stillMembers, withoutMark } from '../1-gather/data-hosts.ts';
import { type DeployInput, givesUpMissingData, isUsersDeploy } from '../1-gather/input.ts';
import { summaryOf } from '../hosts.ts';
import { currentEngines, type Definition, findRelease } from '../model/definition.ts';
import { selects } from '../model/processes.ts';
import { currentData } from '../model/recorded-data.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost, ServiceView } from '../service-api.ts';
import { awaitsFirstStart, forwardersOf, isMoving, moveCommand, oldCopyAdvice } from '../snapshots/move/state.ts';

const maxInLine = 10;

export const hostsLine = (names: string[]): string =>
  `\`hosts: [${(names.length > maxInLine ? [names[0], '…', names.at(-1)] : names).join(', ')}]\``;

const idsOf = (nodes: { nodeId: string }[]): string[] => nodes.map(({ nodeId }) => nodeId);

/** Only a service on one host can move. */
export const moveAdvice = (service: string, from: string[], to = 'NODE'): string =>
  from.length === 1 ? `. To move ${service} with its data, run ${moveCommand(service, `--to ${to}`)}` : '';

/** @param moved the hosts that it has moved away from, which `deploy` may refuse */
function leftOutNotes(service: string, names: string[], members: NodeInfo[], moved: string[]): string[] {
  const explained = new Set([...names, ...moved]);
  const others = idsOf(members).filter((nodeId) => !explained.has(nodeId));
  const [first] = others;
  if (first === undefined) return [];
  return [
    `${nameSome(others)} ${others.length === 1 ? 'is' : 'are'} left out, because the data of ${service} is on ${nameSome(names)} and is not copied. To include ${first} with separate, empty data, set ${hostsLine([...names, first])} in claudecluster.yaml and deploy${moveAdvice(service, names, first)}`,
  ];
}

export const lostText = (service: string, names: string[]): string =>
  `the data of ${service} was on ${nameSome(names.map(withoutMark))}, which left the cluster`;

/** Returns undefined for a service without data. */
export function dataViewOf(definition: Definition, members: NodeInfo[]): ServiceView['data'] {
  const { current, hosts } = definition;
  if (current === null || !(hosts.byData || currentData(definition) === 'some')) return undefined;
  const webHosts = findRelease(definition, current)?.settings.processes?.[webProcess]?.hosts;
  return {
    hosts: stillMembers(dataHostsOf(definition, members), members),
    pinned: hosts.byData === true || awaitsPin(definition),
    ...fieldsFor(currentEngines(definition)),
    ...(webHosts && { webHosts }),
  };
}

export function dataNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name, current, hosts } = definition;
  if (current === null || !hosts.byData) return [];
  const names = stillMembers(hosts.names, members);
  if (currentEngines(definition).length > 0)
    return names.length === 0
      ? [`${lostText(name, hosts.names)}; restore a snapshot on another node${oldCopyAdvice(definition)}`]
      : [];
  if (names.length === 0)
    return [
      `${lostText(name, hosts.names)}; ${deployCommand(name, '--accept-empty-data')} starts it with empty data on another node${oldCopyAdvice(definition)}`,
    ];
  if (isMoving(definition)) return [];
  return [...separateNotes(name, names), ...leftOutNotes(name, names, members, forwardersOf(definition))];
}

function separateNotes(service: string, names: string[]): string[] {
  if (names.length < 2) return [];
  return [
    `each of ${nameSome(names)} has its own data, so visitors of ${service} may see different content. To run it on one host, set ${hostsLine(names.slice(0, 1))} in claudecluster.yaml`,
  ];
}

/** A user's deployment is refused instead of the first two notes (data-refusals.ts). Nothing may stop the other actions. */
export function dataPlanNotes(input: DeployInput, { service, action, order }: DeployPlan): string[] {
  const { definition, target, members } = input;
  if (!['deploy', 'rollback', 'start'].includes(action) || definition?.adopted !== undefined) return [];
  const isUnknown = currentData(definition) === 'unknown' && !target.settings.hasData;
  const recorded = isUnknown ? [] : dataHostsOf(input.tombstone ?? definition, members);
  const kept = new Set(stillMembers(recorded, members));
  const notes = isUsersDeploy(input)
    ? []
    : leavingNotes(input, order, new Set([...kept, ...(definition?.dataOn ?? [])]));
  if (!target.settings.hasData) return notes;
  if (!isUsersDeploy(input) && recorded.length > 0 && kept.size === 0 && order.length > 0)
    notes.push(`${lostText(service, recorded)}, so it starts empty on ${nameSome(idsOf(order))}`);
  const hasArrived = (nodeId: string): boolean =>
    awaitsFirstStart(definition, nodeId) &&
    input.reports.get(nodeId)?.staged.includes(definition?.current ?? '') === true;
  const reinstalled = order.filter(
    ({ nodeId, from, does }) => does === 'change' && from === null && kept.has(nodeId) && !hasArrived(nodeId),
  );
  if (definition?.current != null && reinstalled.length > 0)
    notes.push(`${service} is missing on ${nameSome(idsOf(reinstalled))}. On a reinstalled host, it starts empty`);
  return notes;
}

/** An offline host loses the service when it returns, and a host may lose only `web`. */
function leavingNotes(input: DeployInput, order: PlannedHost[], withData: ReadonlySet<string>): string[] {
  const { definition, target, hosts, members, request } = input;
  const current = findRelease(definition, definition?.current);
  if (current === undefined) return [];
  const retired = new Set(idsOf(order.filter(({ does }) => does === 'retire')));
  const holders = members.filter(({ nodeId }) => withData.has(nodeId));
  const leaves = (node: NodeInfo): boolean =>
    retired.has(node.nodeId) || (!input.reports.has(node.nodeId) && !matchesPlacement(hosts, node));
  const losesWeb = (node: NodeInfo): boolean =>
    !leaves(node) && selects(current.settings, webProcess, node) && !selects(target.settings, webProcess, node);
  const note = (what: string, nodes: NodeInfo[], advice = ''): string[] =>
    nodes.length === 0 ? [] : [leavingText(what, idsOf(nodes)) + advice];
  const [to, second] = idsOf(members.filter((node) => matchesPlacement(hosts, node)));
  const advice = moveAdvice(request.service, idsOf(holders), second === undefined ? to : undefined);
  return [
    ...note(request.service, holders.filter(leaves), advice),
    ...note(`the web process of ${request.service}`, holders.filter(losesWeb)),
  ];
}

export const leavingText = (what: string, names: string[]): string =>
  `this takes ${what} off ${nameSome(names)}, which ${names.length === 1 ? 'has' : 'have'} its data. The data stays there, and is not copied to another host`;

export function missingDataOn({ members, request }: DeployInput, nodeId: string): MissingData | undefined {
  const node = members.find((one) => one.nodeId === nodeId);
  return node && summaryOf(node, request.service)?.missingData;
}

/** For the hosts that the plan changes. */
export function missingDataOf(input: DeployInput, order: PlannedHost[]): (MissingData & { nodeId: string })[] {
  return order.flatMap(({ nodeId, does }) => {
    const missing = does === 'change' ? missingDataOn(input, nodeId) : undefined;
    return missing === undefined ? [] : { nodeId, ...missing };
  });
}

/** The host itself refuses a start, because the data may be back by then, or the new release may not use it. */
export function missingDataNotes(input: DeployInput, { service, action, order }: DeployPlan): string[] {
  const givesUp = givesUpMissingData(input);
  if (action === 'stop' || input.request.restore !== undefined) return [];
  const notes = missingDataOf(input, order).map(({ nodeId, ...missing }) =>
    givesUp
      ? `${service} starts with empty data on ${nodeId}, in place of ${describeMissing(missing)}. New snapshots will have that empty data`
      : `the data of ${service} is missing on ${nodeId} (${describeMissing(missing)}), so no release that uses it starts there: ${remedyOfMissing(service, missing)}`,
  );
  if (!givesUp || notes.length > 0) return notes;
  return [`no host has reported missing data. A host that finds some missing starts ${service} with empty data`];
}
