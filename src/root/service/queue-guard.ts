/**
 * Runs the guard inside root's queue for two steps of a side-by-side deployment: the start of the new slot, and the
 * switch. That saves a sandbox and a Node.js for each (design/instances.md).
 *
 * The queue takes the place of a guard's unit by a mark. While the mark exists, systemd skips that unit, and other
 * programs wait as they do for a running guard. If anything is unusual, the queue leaves the start to that unit.
 */
import { rmSync } from 'node:fs';
import { readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { readProcess } from '../../guard/service/files.ts';
import { usesSlots } from '../../guard/service/slots.ts';
import type { Slot } from '../../ports/services.ts';
import { isSlot } from '../../services/spec.ts';
import { eventFile } from '../../systemd/events.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import { eventsOf, replicaUnit, serviceUnit, startUnit } from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { prepareInstanceStart, prepareReplicaStart } from './replicas.ts';
import { decidingMark, type SystemdGuard } from './unit.ts';

/** The queue has other requests, so it waits only this long for systemd to begin a start, ms. */
const waitMs = 1_000;

/** Only for claudecluster-queue@NAME.service, which removes the marks of a queue that was killed. */
export function withQueueGuard(guard: SystemdGuard, log: RootLog): SystemdGuard {
  const { unit } = guard;
  return {
    ...guard,
    unit: {
      ...unit,
      async restart(isDone) {
        const result = usesSlots(guard) ? await restartHere(guard, log) : 'declined';
        // A failed attempt may have recorded a start that never happened.
        if (result !== 'done') await unit.restart(result === 'declined' ? isDone : undefined);
      },
      async restartReplicas(names) {
        const [name] = names;
        if (names.length > 1 || !isSlot(name) || (await restartHere(guard, log, name)) !== 'done')
          await unit.restartReplicas?.(names);
      },
    },
  };
}

/** Restarts a slot, or else the instance. Unless that is 'done', an ordinary restart must follow. */
async function restartHere(guard: SystemdGuard, log: RootLog, slot?: Slot): Promise<'done' | 'declined' | 'failed'> {
  const { paths, service, disk, systemctl, clock } = guard;
  const unit = slot === undefined ? serviceUnit(service) : replicaUnit(service, slot);
  const planFile = eventFile(eventsOf(paths, slot), 'plan');
  try {
    // The mark comes first, so that no guard begins after the check.
    writeTextAtomic(decidingMark(paths, slot), '', disk);
    if (!(await isIdle(guard, unit, slot))) return 'declined';
    rmSync(planFile, { force: true });
    await (slot === undefined ? prepareInstanceStart(guard, log) : prepareReplicaStart(guard, slot, log));
    const plan = readTextOrNull(planFile);
    if (plan === null) return 'failed';
    // The checks of replicas are part of the instance's unit, so it restarts for them even if it runs nothing.
    const hasChecks = slot === undefined && readProcess(guard)?.series !== undefined;
    if (!hasChecks && plan.split(/\s/)[1] === 'none') {
      rmSync(planFile);
      return 'done';
    }
    // An operator may have added a start limit. The command fails for a unit that is not loaded.
    await systemctl(['reset-failed', unit]).catch(() => '');
    await systemctl(['restart', '--no-block', unit]);
    // If systemd gets to the guard's unit only after the mark is gone, that guard decides again.
    const untilMs = clock.nowMs() + waitMs;
    while (clock.nowMs() < untilMs && (await hasJob(guard, startUnit(service, slot)))) await clock.sleep(10);
    return 'done';
  } catch (thrown) {
    log(`leaving the start to ${startUnit(service, slot)}: ${String(thrown)}`);
    return 'failed';
  } finally {
    rmSync(decidingMark(paths, slot), { force: true });
  }
}

const hasJob = async ({ systemctl }: SystemdGuard, unit: string): Promise<boolean> =>
  Boolean((await showUnit(systemctl, unit, ['Job']).catch(() => null))?.Job);

/** Whether neither the unit nor its guard runs or is about to. */
async function isIdle({ service, systemctl }: SystemdGuard, unit: string, slot?: Slot): Promise<boolean> {
  const shown = await systemctl(['show', unit, startUnit(service, slot), '--property=ActiveState,Job']);
  const [state, ofGuard] = shown.match(/(?<=^ActiveState=).*/gm) ?? [];
  return state === 'inactive' && ofGuard === 'inactive' && !/^Job=./m.test(shown);
}
