/**
 * Gives each run a unit of its own, which needs no reload of systemd. The unit enforces the timeout, and leaves its exit
 * status in a file until root has recorded it. Except for `isRunActive`, these functions run as root in the service's
 * request queue.
 */

import { existsSync, rmSync } from 'node:fs';
import { namesIn, readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { readRevisions } from '../../guard/service/files.ts';
import type { RunPlan, RunRunner } from '../../guard/service/ports.ts';
import { neverRan } from '../../guard/service/requests/jobs.ts';
import { afterRun, runStopMs, timedOut } from '../../guard/service/requests/runs.ts';
import type { ServiceExit } from '../../guard/service/start/exit.ts';
import { linkData } from '../../services/data.ts';
import { killedForMemory } from '../../services/out-of-memory.ts';
import { jobOwner, runOwner } from '../../services/overlays/store.ts';
import { unitOfRun } from '../../services/overlays/views.ts';
import { ensureCopy } from '../../services/writable.ts';
import { credentialFile, writeCredential } from '../../systemd/credentials.ts';
import { parseMemory } from '../../systemd/events.ts';
import { logIdentifier } from '../../systemd/journal.ts';
import { runEvent, runUnit, type ServicePaths, streamSocket, workersTarget } from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { requestDatabase } from './database.ts';
import { formatSocket, readUnitTemplate, unitFile, writeUnit } from './derived-unit.ts';
import { exitOfCode } from './jobs.ts';
import { prepareMounts } from './mounts.ts';
import { orderOverlays, overlayOrderFile } from './overlays.ts';
import { formatLimits, type SystemdGuard } from './unit.ts';
import { admitMounts, requirePlainState } from './volumes.ts';

export function withRuns(guard: SystemdGuard): SystemdGuard {
  const { paths, disk, systemctl } = guard;
  const runs: RunRunner = {
    start: (plan) => start(guard, plan),
    isRunning: (id) => isRunning(guard, id),
    async stop(id) {
      writeTextAtomic(runEvent(paths, id, 'stopped'), '', disk);
      await systemctl(['stop', '--no-block', runUnit(paths, id)]);
    },
  };
  return { ...guard, unit: { ...guard.unit, runs } };
}

async function start(guard: SystemdGuard, plan: RunPlan): Promise<void> {
  const { paths } = guard;
  const { id, release, spec, secrets, schedule, outside } = plan;
  try {
    requirePlainState(paths);
    const complete = await readUnitTemplate(guard);
    if (spec.data !== undefined) linkData(paths.base, paths.state);
    await admitMounts(guard);
    await requestDatabase(guard, spec);
    await ensureCopy(paths.base, release, 'writable');
    const owner = schedule === null ? runOwner(id) : jobOwner(plan.name);
    orderOverlays(guard, unitOfRun(id), { release, secrets: readRevisions(paths.base).installed, owner }, plan);
    writeCredential(guard, `run-${id}`, {
      secrets,
      job: { id, release, argv: schedule?.argv ?? [], isRun: true, ...(outside && { outside }) },
    });
    const socket = formatSocket('streams of a one-off command', streamSocket(paths, id), { untilUnneeded: true });
    if (schedule === null) writeUnit(guard, runUnit(paths, id, 'socket'), socket);
    writeUnit(guard, runUnit(paths, id), complete(formatUnit(paths, plan)));
  } catch (thrown) {
    afterRun(guard, id, neverRan(thrown));
    return removeFiles(paths, id);
  }
  // The daemon connects to a one-off command next. systemd may have accepted a start that failed or timed out, so only
  // the unit's state says whether it runs.
  await guard.systemctl(['start', ...(schedule === null ? [] : ['--no-block']), runUnit(paths, id)]).catch(() => '');
}

/** The name, the version and the paths of a release have passed the patterns of its spec. */
function formatUnit(paths: ServicePaths, { id, name, release, spec, schedule, outside }: RunPlan): string {
  const socket = runUnit(paths, id, 'socket');
  const lines = [
    '[Unit]',
    `Description=%i: ${schedule === null ? 'one-off command' : `schedule ${name}`} (claudecluster run)`,
    'CollectMode=inactive-or-failed',
    `After=${workersTarget}`,
    // `systemctl restart` must not repeat it.
    `ConditionPathExists=!${runEvent(paths, id, 'ended')}`,
    ...(schedule === null ? [`Requires=${socket}`, `After=${socket}`] : []),
    '[Service]',
    'Type=exec',
    `ExecStartPre=-+/usr/lib/claudecluster/service-event mark %i ${name} ${release} ${spec.version}`,
    'ExecStart=/usr/lib/claudecluster/node --v8-pool-size=1 /usr/lib/claudecluster/service-job.js %i run',
    `ExecStopPost=-+/usr/lib/claudecluster/service-run-ended %i ${id}`,
    `SyslogIdentifier=${logIdentifier(paths.name, name)}`,
    `LoadCredential=secrets:${credentialFile(paths, `run-${id}`)}`,
    // 0 would mean no limit.
    ...(schedule === null ? [] : [`RuntimeMaxSec=${Math.max(1, schedule.timeoutMs)}ms`]),
  ];
  const limits = formatLimits({ stopMs: runStopMs, limits: spec.limits });
  return `${lines.join('\n')}\n${limits}${prepareMounts(paths, release, spec, { handOver: true, run: id, outside })}`;
}

/** Records the result of a run that has ended, and removes its files. */
async function isRunning(guard: SystemdGuard, id: string): Promise<boolean> {
  const { paths } = guard;
  const ended = runEvent(paths, id, 'ended');
  if (!existsSync(ended)) {
    const { ActiveState, Job } = await showUnit(guard.systemctl, runUnit(paths, id), ['ActiveState', 'Job']);
    if (Job !== '' || !['failed', 'inactive'].includes(ActiveState)) return true;
  }
  const status = readTextOrNull(ended);
  const requested = existsSync(runEvent(paths, id, 'stopped'));
  if (status !== null || requested) afterRun(guard, id, exitOf((status ?? '').trim().split(' '), requested));
  removeFiles(paths, id);
  return false;
}

/** The credential goes first, because the unit cannot start again without it. */
function removeFiles(paths: ServicePaths, id: string): void {
  const units = ['service', 'socket'].map((type) => unitFile(paths, runUnit(paths, id, type)));
  const events = [runEvent(paths, id, 'stopped'), runEvent(paths, id, 'ended'), overlayOrderFile(paths, unitOfRun(id))];
  for (const file of [credentialFile(paths, `run-${id}`), ...units, ...events]) rmSync(file, { force: true });
}

/** Records the results of the runs that have ended. It reads one directory if there are none. */
export async function recordEndedRuns(guard: SystemdGuard): Promise<void> {
  for (const name of namesIn(guard.paths.events)) {
    const id = /^run-([0-9a-f]{16})\.ended$/.exec(name)?.[1];
    if (id !== undefined) await isRunning(guard, id);
  }
}

/**
 * The words are systemd's SERVICE_RESULT, EXIT_CODE and EXIT_STATUS. The unit's main process reports the command's signal
 * as a shell does, and dies of a signal only if it is interrupted. So exit code 0 means that the command finished.
 */
function exitOf([result, code, status, memory]: string[], requested: boolean): ServiceExit {
  const noStatus = { exitCode: null, signal: null };
  if (result === 'oom-kill') return { ...noStatus, how: 'itself', ...killedForMemory(parseMemory(memory)) };
  if (code === 'exited') return exitOfCode(Number(status));
  if (requested) return { ...noStatus, how: 'requested' };
  if (code === '-') return { ...noStatus, how: 'itself', why: `systemd could not start it (${result})` };
  return result === 'timeout' ? timedOut : { ...noStatus, how: 'by-hand' };
}
