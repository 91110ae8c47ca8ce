/** What `status` and MCP show of the whole cluster: its status, its services, and the conditions of both. */
import type { Audience, ClusterStatus } from '../cluster/control/status.ts';
import type { ServiceView } from '../deploy/service-api.ts';
import { conditionsOf } from '../deploy/views/conditions.ts';
import { asClusterError } from '../errors.ts';
import type { Condition } from '../ports/conditions.ts';
import { conditionLines } from './render/conditions.ts';
import { statusLines } from './render/status.ts';
import { type Line, line } from './render/text.ts';
import { servicesStatusLines } from './services/service-text.ts';
import type { Session } from './session.ts';

export interface Overview {
  /** The document for programs. `servicesProblem` says why the list lacks the conditions of services. */
  status: ClusterStatus & { conditions: Condition[]; servicesProblem?: string };
  services: ServiceView[];
}

/** The status is shown whatever else fails. Throws ClusterError. */
export async function readOverview(session: Session): Promise<Overview> {
  const status = await session.control.status();
  const listed = await session.services.list().catch(asClusterError);
  const services = Array.isArray(listed) ? listed : [];
  // A cluster of 0.4.0 refuses the call.
  const problem = !Array.isArray(listed) && listed.code !== 'refused' && { servicesProblem: listed.message };
  return { status: { ...status, conditions: conditionsOf(status, services), ...problem }, services };
}

function nobodyText({ webhooks, pings }: Audience): string {
  if (webhooks > 0) return 'Nobody would be notified: no webhook works. As an operator, run: claudecluster notify list';
  const of = pings > 0 ? 'while the pings continue' : 'of a problem';
  return `Nobody would be notified ${of}. As an operator, run: claudecluster notify add NAME URL`;
}

/** Uses at most `maxRows` lines if possible. */
export function overviewLines({ status, services }: Overview, maxRows = Number.POSITIVE_INFINITY): Line[] {
  const { conditions, servicesProblem } = status;
  const below = [
    ...(servicesProblem ? [[], line(`services unknown: ${servicesProblem}`, 'bad')] : servicesStatusLines(services)),
    ...(status.notified?.nobody ? [[], line(nobodyText(status.notified))] : []),
    ...(conditions.length > 0
      ? [[], ...conditionLines(conditions, { max: Math.min(20, Math.ceil(maxRows / 6)) })]
      : []),
  ];
  return [...statusLines(status, maxRows - below.length), ...below];
}
