/** Adds a running reboot to the views of services, so that their readers need not ask for the cluster's status. */
import { plannedAbsence } from '../../cluster/reboot/expected.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceControl, ServiceView } from '../service-api.ts';
import { serviceConditions } from './conditions.ts';

/** @param readRunning reads the running update or reboot. It is called only if a service has a condition */
export function explainReboots(
  control: ServiceControl,
  readRunning: () => Promise<UpdateRecord | null>,
): ServiceControl {
  const runningFor = async (views: ServiceView[]): Promise<UpdateRecord | null> =>
    views.some((view) => serviceConditions(view).length > 0) ? readRunning().catch(() => null) : null;
  return {
    ...control,
    async list() {
      const views = await control.list();
      const running = await runningFor(views);
      return views.map((view) => withReboot(view, running));
    },
    async show(name) {
      const view = await control.show(name);
      return withReboot(view, await runningFor([view]));
    },
  };
}

function withReboot<View extends ServiceView>(view: View, running: UpdateRecord | null): View {
  const reboot = plannedAbsence(running, view.name, view.nodes);
  const away = view.nodes.find(({ nodeId }) => nodeId === reboot?.nodeId);
  if (away === undefined) return view;
  const reason = away.state === 'offline' ? 'planned reboot' : away.reason;
  return { ...view, reboot, nodes: view.nodes.map((node) => (node === away ? { ...node, reason } : node)) };
}
