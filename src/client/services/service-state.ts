/** Says in a few words how each service is doing: in the rows of `status`, and in the headlines of `services`. */
import type { DeploymentSummary, ServiceView } from '../../deploy/service-api.ts';
import { hasCode, isDeploying, serviceConditions } from '../../deploy/views/conditions.ts';
import { needsAction } from '../../ports/conditions.ts';
import { fit, type Line, line, type Span, type Style, span, table } from '../render/text.ts';
import { changeText, hasFailed, listText, runningVersion } from './words.ts';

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

/**
 * Names at most `max` services that do not run because no deployment of theirs has succeeded. That is no condition,
 * because nothing has stopped working, but their user has to act.
 */
export function neverStartedLines(services: ServiceView[], max: number): Line[] {
  const failed = services.flatMap((service) => {
    const { name, deployment } = service;
    return hasNeverStarted(service) && deployment !== null ? [{ name, deployment }] : [];
  });
  return failed.slice(0, max).flatMap(({ name, deployment }) => [
    [span('! ', 'warn'), span(`${name} does not run: its ${failureText(deployment)}`)],
    [span('  next: ', 'dim'), span(`claudecluster deployments show ${deployment.id}`)],
  ]);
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
  if (healthy === 0 && !isDeploying(service)) {
    if (!hasCode(service)) return span(hasNeverStarted(service) ? 'not running' : 'not deployed', 'dim');
    if (stopped) return span('stopped', 'warn');
  }
  const style = healthy === nodes.length ? 'good' : 'warn';
  if (nodes.length > 1) return span(`${healthy} of ${nodes.length} healthy`, style);
  const state = nodes[0]?.state ?? 'absent';
  return span(state === 'absent' ? 'not running' : state, style);
}

/** Empty if the latest change has ended as its user wanted. */
function changeRemark({ deployment }: ServiceView): string {
  if (deployment === null) return '';
  if (deployment.outcome === null) return `${deployment.action} in progress`;
  if (hasFailed(deployment)) return failureText(deployment);
  return deployment.automatic ? 'rolled back automatically' : '';
}

/** "deployment of 1.9.0 failed" */
function failureText(deployment: DeploymentSummary): string {
  const change = changeText(deployment).replace(/^./, (letter) => letter.toLowerCase());
  const { outcome } = deployment;
  return `${change} ${outcome === 'reverted' || outcome === 'refused' ? `was ${outcome}` : 'failed'}`;
}
