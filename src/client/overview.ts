/** What `status` and MCP show of the whole cluster: its status, its services, and the conditions of both. */
import type { Audience, ClusterStatus } from '../cluster/control/status.ts';
import type { ServiceView } from '../deploy/service-api.ts';
import { conditionsOf } from '../deploy/views/conditions.ts';
import { asClusterError } from '../errors.ts';
import { type Condition, needsAction } from '../ports/conditions.ts';
import { conditionLines } from './render/conditions.ts';
import { statusLines } from './render/status.ts';
import { type Line, line } from './render/text.ts';
import { servicesTable, todoLines, todosOf } from './services/service-state.ts';
import type { Session } from './session.ts';

export interface Overview {
  /** The document for programs. `servicesProblem` says why the list lacks the conditions of services. */
  status: ClusterStatus & { conditions: Condition[]; servicesProblem?: string };
  services: ServiceView[];
}

/** The status is shown whatever else fails. Throws ClusterError. */
export async function readOverview(session: Session): Promise<Overview> {
  const status = await session.control.status();
  return overviewOf(status, await session.services.list().catch(asClusterError));
}

export function overviewOf(status: ClusterStatus, listed: ServiceView[] | Error): Overview {
  const services = Array.isArray(listed) ? listed : [];
  const problem = !Array.isArray(listed) && { servicesProblem: listed.message };
  return { status: { ...status, conditions: conditionsOf(status, services), ...problem }, services };
}

export function nobodyText({ webhooks, pings }: Audience): string {
  if (webhooks > 0) return 'Nobody would be notified: no webhook works. As an operator, run: claudecluster notify list';
  const of = pings > 0 ? 'while the pings continue' : 'of a problem';
  return `Nobody would be notified ${of}. As an operator, run: claudecluster notify add NAME URL`;
}

/** Whether the cluster and its services wait for nothing from an operator. */
export const needsNoAction = ({ status, services }: Overview): boolean =>
  !status.conditions.some(needsAction) &&
  !status.servicesProblem &&
  !status.notified?.nobody &&
  todosOf(services).length === 0;

/** What needs action, then the services, then the nodes. Uses at most `maxRows` lines if possible. */
export function overviewLines(overview: Overview, maxRows = Number.POSITIVE_INFINITY): Line[] {
  const { status, services } = overview;
  const above = [...actionLines(overview, Math.min(20, Math.ceil(maxRows / 6))), []];
  // The services get half of the remaining lines, of which the header, the count of the others and a gap take three.
  const table = servicesTable(services, Math.max(1, Math.floor((maxRows - above.length) / 2) - 3));
  if (table.length > 0) above.push(...table, []);
  return [...above, ...statusLines(status, maxRows - above.length)];
}

/** @param max how many problems of each kind it names */
function actionLines(overview: Overview, max: number): Line[] {
  const { status, services } = overview;
  const { conditions, servicesProblem, notified } = status;
  const urgent = conditions.filter(needsAction);
  const expected = conditions.filter((one) => !needsAction(one));
  const actions = [
    ...conditionLines(urgent, { max }),
    ...(servicesProblem ? [line(`services unknown: ${servicesProblem}`, 'bad')] : []),
    ...todoLines(services, max),
    ...(notified?.nobody ? [line(nobodyText(notified))] : []),
  ];
  return [
    ...(needsNoAction(overview) ? [line('No action required.', 'good')] : actions),
    ...(urgent.length > max ? [] : conditionLines(expected, { max: max - urgent.length })),
  ];
}
