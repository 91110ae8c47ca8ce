/**
 * Runs each replica and each slot in a unit of its own, claudecluster-process-REPLICA@NAME.service. Like that of `web`,
 * it pulls in a guard before each start, and records its starts and exits as events. These functions run as root.
 */

import { existsSync, rmSync } from 'node:fs';
import { writeTextAtomic } from '../../base/files.ts';
import { programLimitMs } from '../../base/program-limit.ts';
import { type ProcessRecord, readProcess, specOf } from '../../guard/service/files.ts';
import { readReplicas, readSelection } from '../../guard/service/replicas.ts';
import { followSlot } from '../../guard/service/slots/slot-requests.ts';
import { orderFor, readSlots } from '../../guard/service/slots/slots.ts';
import { afterExit, type ServiceExit } from '../../guard/service/start/exit.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { processOwner } from '../../services/overlays/store.ts';
import { isSlot, specOfProcess } from '../../services/spec.ts';
import { credentialFile, writeCredential } from '../../systemd/credentials.ts';
import { eventFile, readUnitStart } from '../../systemd/events.ts';
import { logIdentifier } from '../../systemd/journal.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import {
  checkUnit,
  eventsOf,
  replicaUnit,
  type ServicePaths,
  startUnit,
  workersTarget,
} from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { requestDatabase } from './database.ts';
import { readUnitTemplate, unitFile, writeUnit } from './derived-unit.ts';
import { prepareMounts } from './mounts.ts';
import { orderOverlays } from './overlays.ts';
import { writeCheckUnits } from './slot-checks.ts';
import {
  connectData,
  decidingMark,
  formatLimits,
  prepareStart,
  recordNextStart,
  type SystemdGuard,
  withProcessLock,
  writePlan,
  writeStop,
} from './unit.ts';
import { admitMounts } from './volumes.ts';

/** Two guards may wait for each other. A number of polls ends that soon on a fast host, and allows for a slow one. */
const guardPolls = 100;

export function withReplicas(guard: SystemdGuard): SystemdGuard {
  const { unit } = guard;
  return {
    ...guard,
    unit: {
      ...unit,
      restartReplicas: (names, findDue) => restartReplicas(guard, names, findDue),
      async refresh() {
        await unit.refresh?.();
        await recordExits(guard, readSlots(guard));
        if (readProcess(guard)?.series !== undefined) await recordExits(guard, readReplicas(guard));
      },
    },
  };
}

/** @param run the release and the spec of the replica's next process, if it has one */
function formatUnit(paths: ServicePaths, replica: string, run: { release: string; spec: ServiceSpec } | null): string {
  const guard = startUnit(paths.name, replica);
  const settings =
    run && formatLimits(run.spec) + prepareMounts(paths, run.release, run.spec, { handOver: true, unit: replica });
  return `[Unit]
Description=%i: ${replica} (claudecluster process)
Wants=${guard}
After=${guard}
${isSlot(replica) ? 'Before' : 'After'}=${workersTarget}
[Service]
Type=exec
ExecCondition=+/usr/lib/claudecluster/service-event starting %i/${replica}
ExecStart=/usr/lib/claudecluster/service-launch %i
ExecStop=-/usr/lib/claudecluster/service-stop %i/${replica}
ExecStopPost=-+/usr/lib/claudecluster/service-event ended %i/${replica}
SyslogIdentifier=${logIdentifier(paths.name, replica)}
Restart=always
LoadCredential=secrets:${credentialFile(paths, replica)}
# Without its credential, the launcher must not take this unit for that of web.
SetCredential=secrets:{"replica":{"name":"-"}}
${settings ?? ''}`;
}

/** See `ServiceUnit.restartReplicas`. */
async function restartReplicas(guard: SystemdGuard, names: string[], findDue = () => names): Promise<void> {
  const { paths, service, disk, systemctl } = guard;
  await createUnits(guard, names);
  const abandoned = await waitForGuards(guard, names);
  const unitOf = (name: string): string => replicaUnit(service, name);
  // An operator may have added a start limit. The command fails for a unit that is not loaded.
  await systemctl(['reset-failed', ...names.map(unitOf)]).catch(() => '');
  const stillDue = [...findDue(), ...abandoned];
  const due = names.filter((name) => stillDue.includes(name));
  if (due.length === 0) return;
  for (const name of due) {
    disk.mkdir(eventsOf(paths, name));
    writeTextAtomic(eventFile(eventsOf(paths, name), 'requested'), '', disk);
    rmSync(eventFile(eventsOf(paths, name), 'retiring'), { force: true });
  }
  await systemctl(['restart', '--no-block', ...due.map(unitOf)]);
}

/** A unit that exists keeps its text, because its process must stop with the settings that it started with. */
async function createUnits(guard: SystemdGuard, names: string[]): Promise<void> {
  const { paths, service } = guard;
  const missing = names.filter((name) => !existsSync(unitFile(paths, replicaUnit(service, name))));
  if (missing.length === 0) return;
  const complete = await readUnitTemplate(guard);
  const web = readProcess(guard);
  const { wanted } = readSelection(guard, web);
  for (const name of missing) {
    const { release } = (isSlot(name) ? orderFor(guard, name) : wanted.some((one) => one.name === name) && web) || {};
    const spec = release === undefined ? null : specOf(paths.base, release);
    const run = release !== undefined && spec !== null ? { release, spec: specOfProcess(spec, name) } : null;
    writeUnit(guard, replicaUnit(service, name), complete(formatUnit(paths, name, run)));
  }
}

/**
 * A restart would join a running guard, which may have read the state before our change. Returns the names for which the
 * queue hangs: it may have recorded a start that never happens.
 */
async function waitForGuards({ paths, service, clock, systemctl }: SystemdGuard, names: string[]): Promise<string[]> {
  const untilMs = clock.nowMs() + programLimitMs;
  let busy = names;
  for (let poll = 0; poll < guardPolls && clock.nowMs() < untilMs; poll += 1) {
    const units = busy.map((name) => startUnit(service, name));
    const states = (await systemctl(['show', ...units, '--property=ActiveState'])).match(/(?<=^ActiveState=).*/gm);
    busy = busy.filter((name, at) => states?.[at]?.endsWith('activating') || existsSync(decidingMark(paths, name)));
    if (busy.length === 0) return [];
    await clock.sleep(50);
  }
  // A queue that hangs must not keep a guard from running (P3).
  const abandoned = busy.filter((name) => existsSync(decidingMark(paths, name)));
  for (const name of abandoned) rmSync(decidingMark(paths, name), { force: true });
  return abandoned;
}

/** Runs before each start of the instance. Its choice of a slot depends on which of them still run. */
export async function prepareInstanceStart(guard: SystemdGuard, log: RootLog): Promise<void> {
  await recordExits(guard, readSlots(guard));
  await prepareStart(withReplicas(guard), log);
}

async function recordExits(guard: SystemdGuard, records: Map<string, ProcessRecord>): Promise<void> {
  for (const [name, { state, incarnation }] of records) {
    if (state !== 'running') continue;
    const start = readUnitStart(eventsOf(guard.paths, name));
    const exit = start === null ? await findCancelledStart(guard, name) : start.exit;
    if (exit !== null) await withProcessLock(guard, () => afterExit(guard, { incarnation, ...exit }, name), name);
  }
}

/** `systemctl stop` cancels a start that waits for its guard. */
async function findCancelledStart(guard: SystemdGuard, name: string): Promise<ServiceExit | null> {
  // The queue records a start before systemd has a job for it.
  if (existsSync(decidingMark(guard.paths, name))) return null;
  const { ActiveState, Job } = await showUnit(guard.systemctl, replicaUnit(guard.service, name), [
    'ActiveState',
    'Job',
  ]);
  const isOver = Job === '' && ['failed', 'inactive'].includes(ActiveState);
  return isOver && readUnitStart(eventsOf(guard.paths, name)) === null
    ? { how: 'by-hand', exitCode: null, signal: null }
    : null;
}

/** Runs before each start of a replica. */
export async function prepareReplicaStart(guard: SystemdGuard, replica: string, log: RootLog): Promise<void> {
  const unit = replicaUnit(guard.service, replica);
  const seen = await showUnit(guard.systemctl, unit, ['ActiveState', 'SubState', 'NeedDaemonReload']);
  // `systemctl start` runs the guard even if the replica runs or stops.
  if (!['inactive', 'failed'].includes(seen.ActiveState) && !seen.SubState.startsWith('auto-restart')) return;
  // An earlier guard may have died before its reload.
  await planReplicaStart(guard, replica, log, async (hasChanged) => hasChanged || seen.NeedDaemonReload === 'yes');
}

/**
 * Runs the guard of a replica whose processes have ended. It writes the plan last: without one, systemd starts nothing
 * and runs the guard again.
 * @param needsReload is called once the unit's file is written, with whether its text has changed
 */
export async function planReplicaStart(
  guard: SystemdGuard,
  replica: string,
  log: RootLog,
  needsReload: (hasChanged: boolean) => Promise<boolean>,
): Promise<void> {
  const { paths, service, disk, systemctl } = guard;
  const unit = replicaUnit(service, replica);
  const events = eventsOf(paths, replica);
  disk.mkdir(events);
  const plan = await withProcessLock(guard, () => recordNextStart(guard, replica), replica);
  const { release, run } = plan;
  if (run === null) rmSync(credentialFile(paths, replica), { force: true });
  else {
    const { secrets, port, isPortTaken } = run;
    writeCredential(guard, replica, { secrets, port, isPortTaken, replica: { name: replica, release } });
    writeStop(guard, events, run.spec);
    await admitMounts(guard);
    await requestDatabase(guard, run.spec);
    const revision = readProcess(guard, replica)?.secrets ?? '';
    orderOverlays(guard, replica, { release, secrets: revision, owner: processOwner(replica) }, run);
    const complete = await readUnitTemplate(guard);
    const hasChanged = writeUnit(guard, unit, complete(formatUnit(paths, replica, { release, spec: run.spec })));
    const isChecked = isSlot(replica) && run.spec.health.kind === 'exec';
    const hasCheckChanged = isChecked && writeCheckUnits(guard, replica, { release, spec: run.spec }, complete);
    if ((await needsReload(hasChanged)) || hasCheckChanged) await systemctl(['daemon-reload']);
    if (isChecked) await systemctl(['start', checkUnit(service, replica, 'socket')]);
    // A slot starts before the instance does.
    if (isSlot(replica)) await connectData(paths, release, run.spec);
  }
  if (isSlot(replica)) await followSlot(guard);
  writePlan(guard, events, plan);
  log(run === null ? `not starting: ${plan.why}` : `starting ${replica} of ${run.spec.version}`, { release });
}
