/** The closing report of a move: where the service and its data are now, and what the user does next. */
import { isIP } from 'node:net';
import { hostAndPort } from '../../base/address.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { type Line, line } from '../../client/render/text.ts';
import { commandOf, type Scope } from '../../client/services/snapshot-calls.ts';
import { domainsOf, listText, secondsText } from '../../client/services/words.ts';
import type { MoveView } from '../../deploy/snapshots/move/api.ts';
import { isPublic } from '../setup/addresses.ts';
import { commandsIn } from '../snapshots/calls.ts';

/** The DNS records that must lead to a node. `addresses` is empty if the cluster knows no public one. */
export interface DnsChange {
  names: string[];
  addresses: string[];
}

export interface MoveReport {
  /** For `--json`. */
  document: MoveView & { service: string; dns?: DnsChange; steps: string[] };
  rows: Line[];
  exitCode: ExitCode;
}

/** Never rejects: a report is complete without it. Returns undefined if the services have no public name. */
export async function readDnsChange(
  { session }: Pick<Scope, 'session'>,
  services: string[],
  nodeId: string,
): Promise<DnsChange | undefined> {
  const [views, status] = await Promise.all([
    session.services.list().catch(() => []),
    session.control.status().catch(() => null),
  ]);
  const names = views.filter(({ name }) => services.includes(name)).flatMap(domainsOf);
  if (names.length === 0) return undefined;
  const node = status?.nodes.find((one) => one.nodeId === nodeId);
  const own = node ? [hostAndPort(node.address).host].filter((host) => isIP(host) !== 0 && isPublic(host)) : [];
  return { names: [...new Set(names)], addresses: node?.publicAddresses ?? own };
}

/** It names every record, because the user must change each. */
export const dnsText = ({ names, addresses }: DnsChange, nodeId: string): string =>
  `Point ${names.join(', ')} at ${listText(addresses) || `the public address of ${nodeId}`}.`;

export async function reportOf(scope: Scope, view: MoveView): Promise<MoveReport> {
  const dns = view.phase === 'moved' ? await readDnsChange(scope, view.services, view.to) : undefined;
  const steps = nextSteps(scope, view);
  return {
    document: { service: scope.service, ...view, ...(dns && { dns }), steps },
    rows: [...outcomeLines(view, dns), ...steps.map((step) => line(`Next: ${step}`))],
    exitCode: exitOfMove(view),
  };
}

export function exitOfMove({ phase, sourceMayBeDown }: MoveView): ExitCode {
  if (phase === 'moved') return exit.done;
  if (phase === 'too-slow') return exit.refused;
  if (phase === 'failed') return sourceMayBeDown ? exit.operator : exit.failed;
  return phase === 'unhealthy' ? exit.operator : exit.detached;
}

function nextSteps(scope: Scope, view: MoveView): string[] {
  const { service } = scope;
  if (exitOfMove(view) === exit.detached)
    return [`follow it with \`${commandOf(scope, `services move ${service} --to ${view.to}`)}\``];
  return view.next === '' ? [] : [commandsIn(scope, view.next)];
}

function outcomeLines(view: MoveView, dns: DnsChange | undefined): Line[] {
  const { services, from, to, phase, why } = view;
  const names = listText(services);
  const subject = `The move of ${names} to ${to}`;
  switch (phase) {
    case 'moved':
      return [line([movedText(view), dns && dnsText(dns, to)].filter(Boolean).join(' '), 'good')];
    case 'too-slow':
      return [
        line(`${subject} has not switched: ${why}.`, 'warn'),
        line(`Nothing has stopped on ${from}. ${to} keeps its copy, and the next move continues from it.`),
      ];
    case 'failed':
      return [line(`${subject} did not finish: ${why}`, 'bad'), line(unmovedText(view))];
    case 'unhealthy':
      return [line(`${subject} has switched, but ${why}`, 'bad'), line(switchedText(view))];
    default:
      return [line(`${subject} continues in the cluster (${phase}).`)];
  }
}

/** Where the services of a finished move are, and what their pause has cost. */
export const movedText = (view: MoveView): string => [placeText(view), pauseText(view)].filter(Boolean).join(' ');

function placeText({ services, stopped, to }: MoveView): string {
  const running = services.filter((name) => !stopped.includes(name));
  return [
    running.length > 0 && `${listText(running)} ${running.length === 1 ? 'runs' : 'run'} on ${to}.`,
    stopped.length > 0 && `${listText(stopped)} ${stopped.length === 1 ? 'is' : 'are'} on ${to}, and still stopped.`,
  ]
    .filter(Boolean)
    .join(' ');
}

/** It claims that no request has failed only if all proxies have counted throughout the pause. */
function pauseText({ pausedMs, requests, uncountedOn }: MoveView): string {
  if (pausedMs === undefined) return '';
  const time = secondsText(pausedMs);
  if (uncountedOn !== undefined)
    return `The pause took ${time}. Requests may have failed, because ${listText(uncountedOn)} could not count all of them.`;
  if (requests === undefined) return `The pause took ${time}.`;
  // A request counts when it ends, so some may still be open.
  if (requests.total === 0) return `The pause took ${time}, and no request failed.`;
  const failed = requests.failed === 0 ? 'none' : `${requests.failed} of ${requests.total}`;
  return `Requests waited ${time}, and ${failed} failed.`;
}

function unmovedText({ from, to, usesOldCopy, sourceMayBeDown }: MoveView): string {
  if (usesOldCopy) return `Nothing has started, and ${to} still has its old copy.`;
  return `The data is still on ${from}${sourceMayBeDown ? ', but nothing may be running there' : ''}.`;
}

function switchedText({ from, to, usesOldCopy }: MoveView): string {
  const old = usesOldCopy ? '' : ` The old copy on ${from} does not start by itself, because it may lack later writes.`;
  return `The data is now on ${to}.${old}`;
}
