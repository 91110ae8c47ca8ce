/** Reads services from the store, or else from the hosts that respond. Only commands that change nothing use this. */

import type { ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
import { serviceConditions } from '../../deploy/views/conditions.ts';
import type { Survey } from '../../deploy/views/survey.ts';
import { asClusterError, ClusterError, isStoreOutage } from '../../errors.ts';
import type { Condition } from '../../ports/conditions.ts';
import type { KnownImage } from '../../ports/images.ts';
import { type Line, line } from '../render/text.ts';
import type { Session } from '../session.ts';
import type { AdviceOptions } from './output-advice.ts';
import { serviceDetailLines, servicesLines } from './service-text.ts';
import { listText } from './words.ts';

/** Why a view has only what the responding hosts know. */
export interface PartialView {
  reason: string;
  /** The nodes that it lacks. */
  unreachable: string[];
}

export type MaybePartial<T> = T & { partial?: PartialView };

/** Returns `read`, or `instead` with a survey if the store does not respond. Throws ClusterError. */
async function orFromHosts<T>(
  { survey }: Session,
  read: Promise<T>,
  instead: (found: Survey, partial: PartialView, outage: ClusterError) => T,
): Promise<T> {
  try {
    return await read;
  } catch (thrown) {
    const outage = asClusterError(thrown);
    const found = isStoreOutage(outage) ? await survey().catch(() => null) : null;
    if (found === null) throw thrown;
    const unreachable = found.nodes.flatMap(({ nodeId, status }) => (status === 'offline' ? nodeId : []));
    return instead(found, { reason: outage.message, unreachable }, outage);
  }
}

/** For the JSON of `services`, and for MCP. */
const withConditions = <View extends ServiceView>(view: View): View & { conditions: Condition[] } => ({
  ...view,
  conditions: serviceConditions(view),
});

export async function readServices(session: Session): Promise<MaybePartial<{ services: ServiceView[] }>> {
  const read = session.services.list().then((services) => ({ services }));
  const found = await orFromHosts(session, read, ({ services }, partial) => ({ services, partial }));
  return { ...found, services: found.services.map(withConditions) };
}

export function readService(session: Session, name: string): Promise<MaybePartial<ServiceDetail>> {
  return orFromHosts(session, session.services.show(name), (...survey) => detailOf(name, ...survey)).then(
    withConditions,
  );
}

/** Returns a service with the addresses of the nodes. */
export function locateService(session: Session, name: string): Promise<[MaybePartial<ServiceDetail>, Survey['nodes']]> {
  const read = Promise.all([session.services.show(name), session.endpoints().then(({ nodes }) => nodes)]);
  return orFromHosts(session, read, (found, ...why) => [detailOf(name, found, ...why), found.nodes]);
}

function detailOf(
  name: string,
  found: Survey,
  partial: PartialView,
  outage: ClusterError,
): MaybePartial<ServiceDetail> {
  const view = found.services.find((one) => one.name === name);
  if (view === undefined)
    throw new ClusterError(outage.code, `${outage.message}, and no responding host runs ${name}`, outage.detail);
  const running = new Map(
    view.nodes.flatMap(({ release }) => (release ? [[release.buildHash, release] as const] : [])),
  );
  const releases = [...running.values()].map((one) => ({
    ...one,
    role: 'other' as const,
    blocked: null,
    failure: null,
  }));
  return { ...view, releases, deployments: [], partial };
}

export function partialText({ reason, unreachable }: PartialView): string {
  const missing = unreachable.length === 0 ? '' : ` It lacks ${listText(unreachable)}.`;
  return `Partial view (${reason}): it shows only what the responding hosts know.${missing}`;
}

const partialLines = (partial?: PartialView): Line[] => (partial ? [line(partialText(partial), 'warn'), []] : []);

export function listLines({ services, partial }: MaybePartial<{ services: ServiceView[] }>, now: string): Line[] {
  const isEmpty = partial !== undefined && services.length === 0;
  return [
    ...partialLines(partial),
    ...(isEmpty ? [line('No responding host runs a service.')] : servicesLines(services, now)),
  ];
}

export function detailLines(detail: MaybePartial<ServiceDetail>, now: string): Line[] {
  return [...partialLines(detail.partial), ...serviceDetailLines(detail, now)];
}

/** What `adviseOnOutput` needs to know about a service. Never rejects, because advice must not fail a command. */
export async function adviceOptionsOf({ services }: Session, service: string): Promise<AdviceOptions> {
  try {
    const { image, dataPaths = [] } = await services.show(service);
    return { image, data: { service, paths: image?.data ?? dataPaths } };
  } catch {
    return {};
  }
}

/** For advice, which must not fail a command. */
export const imageOf = async (session: Session, service: string): Promise<KnownImage | undefined> =>
  (await adviceOptionsOf(session, service)).image;
