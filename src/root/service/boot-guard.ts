/**
 * Runs the guards of all services in one process at a boot. Separate guards cost two sandboxes and two starts of Node.js
 * for each service, and a reload of the proxy or of systemd (design/instances.md).
 *
 * systemd holds back the guards' own units and root's queues meanwhile, so nothing else decides a start. A mark then makes
 * it skip the guard of each start that has a plan. `service-units boot` removes the marks, and starts every service
 * without one in the ordinary way.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readTextOrNull, switchLink } from '../../base/files.ts';
import { readRecord } from '../../guard/service/files.ts';
import { openTrialText } from '../../guard/trial/trial-view.ts';
import type { Slot } from '../../ports/services.ts';
import { isSlot } from '../../services/spec.ts';
import { isAdopted } from '../../systemd/adoption-record.ts';
import { eventFile, hasInvocation } from '../../systemd/events.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import { eventsOf, type ServicePaths, servicePaths } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { isUntouched } from './derived-unit.ts';
import { planReplicaStart, withReplicas } from './replicas.ts';
import { createSystemdGuard, noReleaseWork, prepareStart, type SystemdGuard } from './unit.ts';
import { unitOf } from './unit-state.ts';

/** A start of a slot, or else of the instance, whose guard has run. */
interface Decided {
  paths: ServicePaths;
  slot?: Slot;
  runsProcess: boolean;
}

/** A link to the plan, so it stops counting as soon as a start has used that plan. */
export const plannedMark = ({ name, runDir }: ServicePaths, slot?: Slot): string =>
  join(dirname(runDir), '.planned', slot === undefined ? name : `${name}:${slot}`);

const planFile = (paths: ServicePaths, slot?: Slot): string => eventFile(eventsOf(paths, slot), 'plan');

/**
 * Plans and requests the first start of these services. One that fails is logged, and gets no mark. Throws errno errors,
 * and ClusterError 'service-manager'.
 */
export async function startAtBoot(host: HostPaths, names: string[], systemctl: Systemctl, log: RootLog): Promise<void> {
  const reloads = postponeReloads(systemctl);
  const decided: Decided[] = [];
  for (const name of names) {
    const logOwn: RootLog = (message, about) => log(`${name}: ${message}`, about);
    try {
      const guard = createSystemdGuard(host, servicePaths(host, name), noReleaseWork, reloads.systemctl);
      if (!needsOwnGuard(guard)) decided.push(...(await decideStarts(guard, logOwn)));
    } catch (thrown) {
      logOwn(`leaving the start to its own guard: ${String(thrown)}`);
    }
  }
  await reloads.flush();
  const units = decided.filter(({ runsProcess }) => runsProcess).map(({ paths, slot }) => unitOf(paths, slot));
  if (units.length > 0) await systemctl(['start', '--no-block', ...units]);
  // The marks come last. If this process dies earlier, the guards' units decide again.
  for (const { paths, slot } of decided) {
    mkdirSync(dirname(plannedMark(paths, slot)), { recursive: true });
    switchLink(plannedMark(paths, slot), planFile(paths, slot));
  }
}

function needsOwnGuard(guard: SystemdGuard): boolean {
  const { paths, base, service } = guard;
  const units = Object.values(guard.units);
  // A start on trial is counted, so it must not be decided a second time after a failure of this process.
  if (openTrialText(base) !== null) return true;
  if (isAdopted(base)) return true;
  // The boot is being repeated, or another program was faster.
  if (readRecord(guard) !== null) return true;
  if ([...units, `claudecluster-queue@${service}.service`].some((unit) => hasInvocation(paths, unit))) return true;
  // An operator has masked or changed a unit, and only systemd knows what follows from that.
  return !units.every((unit) => isUntouched(paths, unit));
}

/**
 * Runs the guards of the instance and of its slot. Other replicas keep their own guards, because the instance's next guard
 * would not repeat a start of theirs that was only recorded.
 */
async function decideStarts(plain: SystemdGuard, log: RootLog): Promise<Decided[]> {
  const guard = withReplicas(plain);
  const slots: Slot[] = [];
  const restartReplicas = async (names: string[], findDue?: () => string[]): Promise<void> => {
    slots.push(...names.filter(isSlot));
    const others = names.filter((name) => !isSlot(name));
    if (others.length > 0) await guard.unit.restartReplicas?.(others, findDue);
  };
  await prepareStart({ ...guard, unit: { ...guard.unit, restartReplicas } }, log);
  for (const slot of slots) await planReplicaStart(plain, slot, log, async (hasChanged) => hasChanged);
  return [settlePlan(plain.paths), ...slots.map((slot) => settlePlan(plain.paths, slot))];
}

/** Deletes a plan that runs nothing, because its unit will not start and use it. Throws if the guard has left no plan. */
function settlePlan(paths: ServicePaths, slot?: Slot): Decided {
  const plan = readTextOrNull(planFile(paths, slot));
  if (plan === null) throw new Error(`${unitOf(paths, slot)} has no plan`);
  const runsProcess = plan.split(/\s/)[1] !== 'none';
  if (!runsProcess) rmSync(planFile(paths, slot));
  return { paths, ...(slot && { slot }), runsProcess };
}

/** One reload serves all changes of units. It happens before the next start that a guard waits for, or at `flush`. */
function postponeReloads(run: Systemctl): { systemctl: Systemctl; flush(): Promise<void> } {
  let isDue = false;
  const flush = async (): Promise<void> => {
    if (isDue) await run(['daemon-reload']);
    isDue = false;
  };
  const systemctl: Systemctl = async (args) => {
    if (args[0] === 'daemon-reload') {
      isDue = true;
      return '';
    }
    if (args[0] === 'start' && !args.includes('--no-block')) await flush();
    return run(args);
  };
  return { systemctl, flush };
}
