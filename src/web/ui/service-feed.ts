/** Reads what the page shows of services. */
import type { Control } from '../../cluster/control/control-api.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceControl, ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
import { asClusterError } from '../../errors.ts';

export interface ServicesSnapshot {
  list: ServiceView[];
  /** The records of the running deployments. */
  running: UpdateRecord[];
  /** Why services cannot be listed, such as a node of an older release; '' if they can. */
  problem: string;
}

/** Never rejects, because the rest of the page works without services. */
export async function readServices(
  services: Pick<ServiceControl, 'list'>,
  control: Pick<Control, 'getUpdate'>,
): Promise<ServicesSnapshot> {
  try {
    const list = await services.list();
    const ids = list.flatMap(({ deployment }) => (deployment?.endedAt === '' ? [deployment.id] : []));
    const records = await Promise.all(ids.map((id) => control.getUpdate(id).catch(() => null)));
    return { list, running: records.filter((record) => record !== null), problem: '' };
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    const next = detail.next ? ` Next: ${detail.next}` : '';
    return { list: [], running: [], problem: `Cannot list services: ${message}.${next}` };
  }
}

/** `show` has only the latest run of each schedule. Throws ClusterError. */
export async function readServiceWithRuns(
  services: Pick<ServiceControl, 'show' | 'schedules'>,
  name: string,
): Promise<ServiceDetail> {
  const detail = await services.show(name);
  return detail.schedules === undefined ? detail : { ...detail, schedules: await services.schedules(name) };
}
