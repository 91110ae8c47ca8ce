/** Says in a few words how each service is doing: in the rows of `status`, and in the headlines of `services`. */
import { approveCommand } from '../../deploy/2-preflight/one-way.ts';
import { answerCommands } from '../../deploy/model/jobs.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { resumeCommand, startAdvice } from '../../deploy/snapshots/restore/state.ts';
import { hasCode, isDeploying, isServiceDown, serviceConditions } from '../../deploy/views/conditions.ts';
import { needsAction } from '../../ports/conditions.ts';
import { fit, type Line, line, type Span, type Style, span, table } from '../render/text.ts';
import { attemptText, entryText, type HistoryEntry, isAborted, isDeployment, latestEntryOf } from './history.ts';
import { dataActivityText, hasFailed, listText, runningVersion } from './words.ts';

/** Longer cells would push the URLs off the screen. The conditions above the table have the whole text. */
const maxCellWidth = 48;

/** A row for each of at most `max` services, those with problems first. Empty without services. */
export function servicesTable(services: ServiceView[], max = services.length): Line[] {
  if (services.length === 0) return [];
  const rankOf = ({ style }: Span): number => ['warn', 'bad'].indexOf(style);
  const rows = services
    .map((service) => ({ service, state: stateSpan(service) }))
    .sort((one, other) => rankOf(other.state) - rankOf(one.state))
    .slice(0, max)
    .map(({ service, state }) => [
      line(service.name, 'bold'),
      fit(line(runningVersion(service) || '-'), maxCellWidth),
      fit([state], maxCellWidth),
      line(urlText(service)),
    ]);
  const left = services.length - rows.length;
  return [
    ...table(['SERVICE', 'VERSION', 'STATE', 'URL'], rows),
    ...(left > 0 ? [line(`… ${left} more: claudecluster services`, 'dim')] : []),
  ];
}

function urlText({ internal, urls = [], nodes }: ServiceView): string {
  if (internal) return 'internal';
  const [first = '-', ...others] = urls.length > 0 ? urls : nodes.flatMap(({ url }) => url ?? []);
  return others.length === 0 ? first : `${first} and ${others.length} more`;
}

/** What services wait for from their user. That is no condition, because nothing has stopped working. */
export const todosOf = (services: ServiceView[]): { what: string; next: string }[] =>
  services.flatMap((service) => todoOf(service) ?? []);

/** Names at most `max` of them. */
export function todoLines(services: ServiceView[], max: number): Line[] {
  const todos = todosOf(services);
  const rows = todos.slice(0, max).flatMap(({ what, next }) => [
    [span('! ', 'warn'), span(what)],
    [span('  next: ', 'dim'), span(next)],
  ]);
  return todos.length > max ? [...rows, line(`… ${todos.length - max} more: claudecluster services`, 'dim')] : rows;
}

function todoOf(service: ServiceView): { what: string; next: string } | null {
  const { name, deployment, awaits, restore } = service;
  if (awaits === 'answer')
    return {
      what: `${name} takes no deployment until you say whether its releaseCommand completed`,
      next: `check its data, then run ${answerCommands(name)}`,
    };
  if (awaits === 'approval')
    return { what: `${name} waits for the approval of a one-way upgrade`, next: approveCommand(name) };
  if (awaits === 'resume')
    return { what: `the deployment of ${name} is paused`, next: `claudecluster deployments resume ${name}` };
  if (restore?.awaitsStartOn) return { what: `${name} was restored with --no-start`, next: startAdvice(name) };
  if (restore?.awaitsResume || restore?.pruningWaits)
    return {
      what: `${name} was restored, and its ${restore.awaitsResume ? 'workers, schedules and pruning wait' : 'pruning waits'}`,
      next: `once the old server is off, run ${resumeCommand(name)}`,
    };
  if (restore?.waitsAsCopyOf)
    return {
      what: `${name} has the data of ${restore.waitsAsCopyOf}, so its workers and schedules wait`,
      next: `once they can contact no real customer, run ${resumeCommand(name)}`,
    };
  if (deployment === null || !hasNeverStarted(service)) return null;
  return {
    what: `${name} does not run: its ${failureText(deployment)}`,
    next: `claudecluster deployments show ${deployment.id}`,
  };
}

const hasNeverStarted = (service: ServiceView): boolean => !hasCode(service) && hasFailed(service.deployment);

/** "2 of 3 healthy, deployment of 1.9.0 failed, job cleanup stalled" */
export function stateSpan(service: ServiceView): Span {
  const conditions = serviceConditions(service);
  // The health of the hosts says these already.
  const others = conditions.filter(({ code }) => code !== 'service.unhealthy' && code !== 'service.missing');
  const health = healthSpan(service);
  const remarks = [changeRemark(service), service.maintenance ? 'in maintenance' : ''].filter(Boolean);
  const text = [health.text, ...remarks, listText(others.map(({ summary }) => summary))].filter(Boolean).join(', ');
  let style: Style = remarks.length > 0 ? 'warn' : health.style;
  if (conditions.some(needsAction) || hasNeverStarted(service)) style = 'bad';
  return span(text, style);
}

function healthSpan(service: ServiceView): Span {
  const { stopped, nodes } = service;
  const healthy = nodes.filter((node) => node.healthy).length;
  if (healthy === 0 && service.move?.pause) return span('paused', 'warn');
  if (healthy === 0 && !isDeploying(service)) {
    if (!hasCode(service)) return span(hasNeverStarted(service) ? 'not running' : 'not deployed', 'dim');
    if (stopped) return span('stopped', 'warn');
  }
  const style = healthy === nodes.length ? 'good' : 'warn';
  if (nodes.length > 1) return span(`${healthy} of ${nodes.length} healthy`, style);
  // The guard keeps it from starting, and no user has stopped it.
  if (nodes[0]?.missingData && isServiceDown(service)) return span('down', 'bad');
  const state = nodes[0]?.state ?? 'absent';
  return span(state === 'absent' ? 'not running' : state, style);
}

/** Empty if the latest change has ended as its user wanted. */
function changeRemark(service: ServiceView): string {
  const activity = dataActivityText(service);
  const latest = latestEntryOf(service);
  if (activity !== '' || latest === null) return activity;
  if (hasFailed(latest)) return failureText(latest);
  if (!isDeployment(latest)) return '';
  if (latest.outcome === null) return `${latest.action} ${service.awaits ? 'paused' : 'in progress'}`;
  return latest.automatic ? 'rolled back automatically' : '';
}

/** "deployment of 1.9.0 failed" */
function failureText(entry: HistoryEntry): string {
  // Beside the version that runs, "was rolled back" would say nothing new.
  const text = entry.outcome === 'rolled-back' && !isAborted(entry) ? `${attemptText(entry)} failed` : entryText(entry);
  return text.replace(/^./, (letter) => letter.toLowerCase());
}
