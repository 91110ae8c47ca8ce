/**
 * Runs the jobs of a service in claudecluster-job@NAME.service. systemd keeps the exit status until root has recorded
 * it. These functions run as root in the service's request queue, so they never overlap.
 */

import { rmSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname } from 'node:path';
import { writeTextAtomic } from '../../base/files.ts';
import { fieldsOf, isCount } from '../../base/strict-fields.ts';
import { readRevisions } from '../../guard/service/files.ts';
import type { JobPlan, ServiceGuardDeps } from '../../guard/service/ports.ts';
import { afterJob } from '../../guard/service/requests/jobs.ts';
import type { ServiceExit } from '../../guard/service/start/exit.ts';
import { linkData } from '../../services/data.ts';
import { parseJobDatabase } from '../../services/job-database.ts';
import { killedForMemory } from '../../services/out-of-memory.ts';
import { jobOwner } from '../../services/overlays/store.ts';
import { credentialFile, writeCredential } from '../../systemd/credentials.ts';
import type { JobOutput } from '../../systemd/events.ts';
import { eventFile, readEvent } from '../../systemd/events.ts';
import { jobUnit, runJobUnit, type ServicePaths } from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';
import { readSmall } from '../as-owner.ts';
import { writeDropIn } from '../unit-conf.ts';
import { requestDatabase } from './database.ts';
import { prepareMounts } from './mounts.ts';
import { orderOverlays } from './overlays.ts';
import { admitMounts } from './volumes.ts';

type JobHost = ServiceGuardDeps & { paths: ServicePaths; systemctl: Systemctl };

const outputBytesMax = 256 * 1024;
const properties = ['ActiveState', 'Job', 'Result', 'ExecMainCode', 'ExecMainStatus', 'MemoryMax'] as const;

export async function startJobUnit(guard: JobHost, { id, release, argv, spec, secrets }: JobPlan): Promise<void> {
  const { service, paths } = guard;
  // The status of an earlier job must never count as the result of this one.
  await guard.systemctl(['stop', jobUnit(service)]);
  await forgetFailure(guard);
  if (spec.unit === undefined) {
    if (spec.data !== undefined) linkData(paths.base, paths.state);
    await admitMounts(guard);
    await requestDatabase(guard, spec);
    const reload = (): Promise<string> => guard.systemctl(['daemon-reload']);
    const key = { release, secrets: readRevisions(paths.base).installed, owner: jobOwner() };
    orderOverlays(guard, 'job', key, { spec, secrets });
    const mounts = prepareMounts(paths, release, spec, { handOver: true, unit: 'job' });
    await writeDropIn({ dropIns: paths.jobDropIns, disk: guard.disk, reload }, mounts);
  }
  writeCredential(guard, 'job', { secrets, job: { id, release, argv } });
  writeTextAtomic(eventFile(paths.events, 'job'), id, guard.disk);
  // systemd may have accepted a command that timed out, so only the unit's state says whether the job runs.
  await guard.systemctl(['start', '--no-block', runJobUnit(service)]).catch(() => '');
}

export async function stopJobUnit(guard: JobHost, id: string): Promise<void> {
  if ((await recordEndedJob(guard)) !== id) return;
  writeTextAtomic(eventFile(guard.paths.events, 'job-stopped'), id, guard.disk);
  await guard.systemctl(['stop', '--no-block', jobUnit(guard.service)]);
}

/** Records the result of a job that has ended. Returns the id of a job that still runs, or ''. */
export async function recordEndedJob(guard: JobHost): Promise<string> {
  const { service, paths } = guard;
  const id = readEvent(paths.events, 'job');
  if (id === '') return '';
  const unit = await showUnit(guard.systemctl, jobUnit(service), properties);
  if (unit.Job !== '' || !['active', 'failed', 'inactive'].includes(unit.ActiveState)) return id;
  // Without its credential, the unit cannot start again.
  rmSync(credentialFile(paths, 'job'), { force: true });
  afterJob(guard, id, exitOf(unit, readEvent(paths.events, 'job-stopped') === id));
  rmSync(eventFile(paths.events, 'job'));
  // This ends the processes that a successful job left behind.
  await guard.systemctl(['stop', '--no-block', jobUnit(service)]).catch(() => '');
  await forgetFailure(guard);
  return '';
}

/** The command fails for a unit that is not loaded. */
const forgetFailure = (guard: JobHost): Promise<string> =>
  guard.systemctl(['reset-failed', jobUnit(guard.service)]).catch(() => '');

/** The unit's main process reports the job's signal as a shell does. It dies of a signal only if it is interrupted. */
function exitOf(unit: Record<(typeof properties)[number], string>, requested: boolean): ServiceExit {
  const noStatus = { exitCode: null, signal: null };
  if (unit.ActiveState === 'active') return { ...noStatus, how: 'itself', exitCode: 0 };
  if (requested) return { ...noStatus, how: 'requested' };
  // `limits` does not apply to a job, but an operator's drop-in may set a limit.
  const cause = unit.MemoryMax === 'infinity' ? 'host' : 'unknown';
  if (unit.Result === 'oom-kill') return { ...noStatus, how: 'itself', ...killedForMemory({ cause }) };
  if (unit.Result === 'resources') return { ...noStatus, how: 'never-ran' };
  const exitCode = Number(unit.ExecMainStatus);
  const exited = unit.ActiveState === 'failed' && unit.ExecMainCode === '1' && exitCode > 0;
  return exited ? exitOfCode(exitCode) : { ...noStatus, how: 'by-hand' };
}

/** Reads an exit code as a shell reports it. */
export function exitOfCode(exitCode: number): ServiceExit {
  const [signal] = Object.entries(constants.signals).find(([, number]) => number === exitCode - 128) ?? [];
  return signal === undefined ? { how: 'itself', exitCode, signal: null } : { how: 'itself', exitCode: null, signal };
}

const textsIn = (values: unknown[]): string[] => values.filter((value) => typeof value === 'string');

/** The service can replace the file, so it is untrusted. Never throws. */
export function readJobOutput({ jobOutput }: ServicePaths, id: string): JobOutput {
  try {
    const text = readSmall(jobOutput, { uid: 0, gid: 0 }, outputBytesMax, statSync(dirname(jobOutput)).uid);
    const { id: written, lines, lineCount, evidence, database: claimed } = fieldsOf(text) ?? {};
    const database = parseJobDatabase(claimed);
    if (written === id && Array.isArray(lines) && isCount(lineCount))
      return {
        lines: textsIn(lines),
        lineCount,
        ...(Array.isArray(evidence) && { evidence: textsIn(evidence) }),
        ...(database && { database }),
      };
  } catch {
    // The result does not depend on the output.
  }
  return { lines: [], lineCount: 0 };
}
