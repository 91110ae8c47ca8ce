/** The part of a deployment's plan that concerns single processes: where they run, with its refusals and notes. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { type InstanceState, webProcess } from '../../ports/services.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { summaryOf } from '../hosts.ts';
import { findRelease } from '../model/definition.ts';
import { processesOf, reportedWeb, selects, singletonsOf } from '../model/processes.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost, PlannedProcess } from '../service-api.ts';

export const plannedWeb = ({ web, state }: PlannedHost): InstanceState | 'offline' => web ?? state;

/** Whether the request restarts one process, and leaves `web` running. */
export const sparesWeb = ({ request }: DeployInput): boolean => (request.options?.process ?? webProcess) !== webProcess;

const holderOf = ({ assignments }: DeployInput, singleton: string): string | undefined =>
  assignments?.hosts.find(({ singletons }) => singletons.includes(singleton))?.nodeId;

/** Whether the host runs this process now. Without a report, the committed release decides. */
export function runsProcess(input: DeployInput, process: string, node: NodeInfo, report?: InstanceReport): boolean {
  if (report?.state === 'stopped') return false;
  if (report !== undefined && process === webProcess) return reportedWeb(report) !== 'absent';
  const { settings } = findRelease(input.definition, report?.installed) ?? input.target;
  const isHolder = !singletonsOf(settings).includes(process) || holderOf(input, process) === node.nodeId;
  return isHolder && selects(settings, process, node);
}

/** Returns undefined if the target has only `web`, on all hosts, or if nothing will run. */
export function plannedProcesses(input: DeployInput): PlannedProcess[] | undefined {
  const { target, request, members, obstacles } = input;
  if (target.settings.processes === undefined || request.action === 'stop' || obstacles.length > 0) return undefined;
  const placed = members.filter((node) => matchesPlacement(input.hosts, node));
  return processesOf(target.settings).map(([name, { count, singleton }]) => {
    const hosts = placed.filter((node) => selects(target.settings, name, node)).map(({ nodeId }) => nodeId);
    if (!singleton) return { name, count, hosts };
    const holder = hosts.filter((nodeId) => nodeId === holderOf(input, name));
    return { name, count, singleton, hosts: holder.length > 0 ? holder : hosts };
  });
}

const responding = ({ reports }: DeployInput, hosts: string[]): string[] => hosts.filter((one) => reports.has(one));

/** Refuses the restart of a process that does not exist, or that runs on no responding host. */
export function refuseRestart({ request, target }: DeployInput, order: PlannedHost[]): Refusal[] {
  const { service, options: { process } = {} } = request;
  if (process === undefined) return [];
  const names = processesOf(target.settings).map(([name]) => name);
  if (!names.includes(process)) {
    const seen = `${service} ${target.version.version} has no process ${process}`;
    const others = names.length === 0 ? `${service} has only schedules` : `its processes are ${names.join(', ')}`;
    const isSchedule = Object.hasOwn(target.settings.schedule ?? {}, process);
    const next = isSchedule ? `it is a schedule: \`claudecluster jobs run ${service} ${process}\`` : others;
    return [refusal('unknown-process', null, seen, 'a process of the committed release', next)];
  }
  if (order.some(({ does }) => does === 'change')) return [];
  const next = `\`claudecluster services show ${service}\` shows where it runs`;
  return [refusal('no-hosts', null, `no responding host runs ${process}`, 'at least one host', next)];
}

/** A rollback may be urgent, and loses nothing by a worker that has no host with the current release either. */
function mayLackHosts({ request, definition, members, hosts }: DeployInput, process: string): boolean {
  const current = findRelease(definition, definition?.current);
  if (request.action !== 'rollback' || process === webProcess || current === undefined) return false;
  return !members.some((node) => matchesPlacement(hosts, node) && selects(current.settings, process, node));
}

/** Refuses a release with a process that would have no host. Labels that changed later block no other action. */
export function refuseProcessHosts(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, target, members, stragglers } = input;
  if (stragglers !== null || (request.action !== 'deploy' && request.action !== 'rollback')) return [];
  const own = nameSome(order.filter(({ does }) => does !== 'retire').map(({ nodeId }) => nodeId));
  return (plannedProcesses(input) ?? []).flatMap(({ name, hosts }): Refusal[] => {
    const { names = [], labels } = target.settings.processes?.[name]?.hosts ?? {};
    const field = `\`processes.${name}.hosts\``;
    const correct = `correct ${field} in claudecluster.yaml (an environment can override it)`;
    const unknown = request.action === 'deploy' && names.find((one) => !members.some(({ nodeId }) => nodeId === one));
    if (unknown)
      return [refusal('unknown-node', unknown, `the cluster has no node ${unknown}`, 'a node of the cluster', correct)];
    if (hosts.length === 0 && !mayLackHosts(input, name)) {
      const seen = `${field} matches none of the hosts of ${request.service}: ${own}`;
      const next = labels === undefined ? correct : `${correct}, or run \`claudecluster nodes label NODE KEY=VALUE\``;
      return [refusal('no-hosts', null, seen, `at least one host for ${name}`, next)];
    }
    const stopsServing = order.some((host) => plannedWeb(host) === 'healthy');
    if (name !== webProcess || !stopsServing || responding(input, hosts).length > 0) return [];
    const next = `start the daemon on ${nameSome(hosts)}`;
    return [refusal('no-hosts', null, 'no host of web responds', 'a responding host to take over', next)];
  });
}

/** A host checks all processes of an instance together, also after the restart of one. */
function restartNotes({ members, request }: DeployInput, { process, order }: DeployPlan): string[] {
  const restarted = new Set(order.filter(({ does }) => does === 'change').map(({ nodeId }) => nodeId));
  const failing = members.flatMap((node) => {
    const processes = restarted.has(node.nodeId) ? (summaryOf(node, request.service)?.processes ?? []) : [];
    const other = processes.find(({ name, state }) => name !== process && state === 'unhealthy');
    return other === undefined ? [] : `${other.name} on ${node.nodeId}`;
  });
  const result = `${process} restarts, but the check after it fails while another process is unhealthy`;
  return failing.length === 0 ? [] : [`${result}: ${nameSome(failing)}`];
}

export function processPlanNotes(input: DeployInput, plan: DeployPlan): string[] {
  const { definition, target } = input;
  const { action, processes = [] } = plan;
  if (plan.process !== undefined) return restartNotes(input, plan);
  if (action !== 'deploy' && action !== 'rollback') return [];
  const current = findRelease(definition, definition?.current);
  const kept = new Set(processesOf(target.settings).map(([name]) => name));
  const dropped = current === undefined ? [] : processesOf(current.settings).filter(([name]) => !kept.has(name));
  return [
    ...dropped.map(([name]) => `${target.version.version} has no process ${name}, so that stops`),
    ...processes
      .filter(({ name, hosts }) => hosts.length === 0 && mayLackHosts(input, name))
      .map(({ name }) => `${name} does not run, because \`processes.${name}.hosts\` matches no host`),
    ...processes
      .filter(({ hosts }) => hosts.length > 0 && responding(input, hosts).length === 0)
      .map(({ name, hosts }) => `no trial covers ${name}, because it runs only on offline hosts: ${nameSome(hosts)}`),
  ];
}
