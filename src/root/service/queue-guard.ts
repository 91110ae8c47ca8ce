/**
 * Runs the guard inside root's queue for the three steps of a side-by-side deployment: the start of the new slot, the
 * switch, and the end of the old slot. That saves a sandbox and a Node.js for each (design/instances.md).
 *
 * The queue takes the place of a guard's unit by a mark. While the mark exists, systemd skips that unit, and other
 * programs wait as they do for a running guard. If anything is unusual, the queue leaves the start to that unit.
 * When the queue ends or is killed, `service-event queue-ended` removes its marks and hands over its unfinished stops.
 */
import { existsSync, rmSync } from 'node:fs';
import { readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { readProcess } from '../../guard/service/files.ts';
import { orderFor, usesSlots } from '../../guard/service/slots/slots.ts';
import { type Slot, slots } from '../../ports/services.ts';
import { isSlot } from '../../services/spec.ts';
import { eventFile, hasInvocation } from '../../systemd/events.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import { eventsOf, startUnit } from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { planReplicaStart, prepareInstanceStart } from './replicas.ts';
import { decidingMark, type SystemdGuard } from './unit.ts';
import { readUnitState, unitOf } from './unit-state.ts';

/** The queue has other requests, so it waits only this long for systemd to begin a start, ms. */
const waitMs = 1_000;
/** A start that takes longer to begin may wait for a database, so systemd is asked about it, ms. */
const quickStartMs = 250;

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
      async restartReplicas(names, findDue) {
        const [name] = names;
        const result = names.length === 1 && isSlot(name) ? await restartHere(guard, log, name) : 'declined';
        if (result !== 'done') await unit.restartReplicas?.(names, result === 'declined' ? findDue : undefined);
      },
    },
  };
}

/** Runs the guard of each slot that has ended since the queue stopped it. Never rejects. */
export async function finishStops(guard: SystemdGuard, log: RootLog): Promise<void> {
  try {
    for (const slot of slots)
      if (readUnitState(guard.paths, slot) === 'stopped')
        await withQueueGuard(guard, log).unit.restartReplicas?.([slot]);
  } catch (thrown) {
    log(`cannot record the end of a slot: ${String(thrown)}`);
  }
}

/** Restarts a slot, or else the instance. Unless that is 'done', an ordinary restart must follow. */
async function restartHere(guard: SystemdGuard, log: RootLog, slot?: Slot): Promise<'done' | 'declined' | 'failed'> {
  const { paths, service, disk } = guard;
  try {
    // The mark comes first, so that no guard begins after the check.
    writeTextAtomic(decidingMark(paths, slot), '', disk);
    const state = readUnitState(paths, slot);
    if (state === 'running' || state === 'stopping') {
      // A process that must start again needs a restart by systemd, which does not depend on the queue.
      if (slot === undefined || orderFor(guard, slot) !== null) return 'declined';
      if (state === 'running') await beginStop(guard, slot);
      return 'done';
    }
    if (state === 'unknown' && !(await isIdleInSystemd(guard, slot))) return 'declined';
    return await startIdleUnit(guard, log, slot);
  } catch (thrown) {
    log(`leaving the start to ${startUnit(service, slot)}: ${String(thrown)}`);
    return 'failed';
  } finally {
    rmSync(decidingMark(paths, slot), { force: true });
  }
}

/** `finishStops` continues when the process has ended. */
async function beginStop({ paths, disk, systemctl }: SystemdGuard, slot: Slot): Promise<void> {
  const events = eventsOf(paths, slot);
  writeTextAtomic(eventFile(events, 'requested'), '', disk);
  writeTextAtomic(eventFile(events, 'retiring'), '', disk);
  try {
    await systemctl(['stop', '--no-block', unitOf(paths, slot)]);
  } catch (thrown) {
    // Otherwise the next request would find it stopping.
    rmSync(eventFile(events, 'retiring'), { force: true });
    throw thrown;
  }
}

/** Whether neither the unit nor its guard runs or is about to. */
async function isIdleInSystemd({ paths, service, systemctl }: SystemdGuard, slot?: Slot): Promise<boolean> {
  const shown = await systemctl(['show', unitOf(paths, slot), startUnit(service, slot), '--property=ActiveState,Job']);
  const [state, ofGuard] = shown.match(/(?<=^ActiveState=).*/gm) ?? [];
  return state === 'inactive' && ofGuard === 'inactive' && !/^Job=./m.test(shown);
}

/** Runs the guard, and starts the unit if it has anything to run. */
async function startIdleUnit(guard: SystemdGuard, log: RootLog, slot?: Slot): Promise<'done' | 'failed'> {
  const { paths, systemctl } = guard;
  const unit = unitOf(paths, slot);
  const planFile = eventFile(eventsOf(paths, slot), 'plan');
  let isLoaded = true;
  const needsReload = async (hasChanged: boolean): Promise<boolean> => {
    // systemd forgets an idle unit, and reads its file at the next start. Unlike `show`, this query does not load it.
    isLoaded = (await systemctl(['list-units', '--all', '--plain', '--no-legend', unit])).trim() !== '';
    if (!isLoaded) return false;
    // An earlier guard may have died before its reload.
    return hasChanged || (await showUnit(systemctl, unit, ['NeedDaemonReload'])).NeedDaemonReload === 'yes';
  };
  rmSync(planFile, { force: true });
  await (slot === undefined ? prepareInstanceStart(guard, log) : planReplicaStart(guard, slot, log, needsReload));
  const plan = readTextOrNull(planFile);
  if (plan === null) return 'failed';
  // The checks of replicas are part of the instance's unit, so it restarts for them even if it runs nothing.
  const hasChecks = slot === undefined && readProcess(guard)?.series !== undefined;
  if (!hasChecks && plan.split(/\s/)[1] === 'none') {
    rmSync(planFile);
    return 'done';
  }
  // An operator may have added a start limit.
  if (isLoaded) await systemctl(['reset-failed', unit]).catch(() => '');
  await systemctl(['restart', '--no-block', unit]);
  await waitUntilGuardIsSkipped(guard, slot);
  return 'done';
}

/** If systemd gets to the guard's unit only after the mark is gone, that guard decides again. */
async function waitUntilGuardIsSkipped({ paths, service, clock, systemctl }: SystemdGuard, slot?: Slot): Promise<void> {
  const planFile = eventFile(eventsOf(paths, slot), 'plan');
  for (const sinceMs = clock.nowMs(); clock.nowMs() - sinceMs < waitMs; await clock.sleep(10)) {
    if (hasInvocation(paths, unitOf(paths, slot)) || !existsSync(planFile)) return;
    if (clock.nowMs() - sinceMs < quickStartMs) continue;
    const shown = await showUnit(systemctl, startUnit(service, slot), ['Job']).catch(() => null);
    if (!shown?.Job) return;
  }
}
