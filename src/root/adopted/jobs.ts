/** Gives the jobs and the `quorum` commands of an adopted service the user, the variables and the directories of its unit. */
import { join } from 'node:path';
import type { JobPlan } from '../../guard/service/ports.ts';
import { type AdoptionRecord, formatMounts, isPlainPath, isWithin } from '../../systemd/adoption-record.ts';
import { writeCredential } from '../../systemd/credentials.ts';
import { checkUnit } from '../../systemd/service-paths.ts';
import { type UnitSettings, variablesOf, wordsOf } from '../../systemd/unit-settings.ts';
import type { SystemdGuard } from '../service/unit.ts';
import { writeDropIn } from '../unit-conf.ts';
import { addedVariables, stateVariable, writeVariables } from './variables.ts';
import { viewOf } from './view.ts';

/** Returns why the unit's surroundings cannot be given to a job, or ''. */
export function whyNoJobs({ DynamicUser, RootDirectory }: UnitSettings): string {
  if (DynamicUser === 'yes') return 'DynamicUser=yes';
  return RootDirectory === '' ? '' : 'RootDirectory=';
}

type Planned = Pick<JobPlan, 'release' | 'dir' | 'spec' | 'secrets'>;

/** The release's view must exist. Throws ClusterError 'service-manager', or errno errors. */
export function prepareJob(
  guard: SystemdGuard,
  record: AdoptionRecord,
  unit: UnitSettings,
  job: JobPlan,
): Promise<void> {
  return imitateUnit(guard, record, unit, job, { dropIns: guard.paths.jobDropIns, envFile: 'job.env' });
}

/** Does the same for the check unit, which reads its credentials and mounts again at the next request. */
export async function prepareChecks(
  guard: SystemdGuard,
  record: AdoptionRecord,
  unit: UnitSettings,
  planned: Planned,
): Promise<void> {
  writeCredential(guard, 'service', { secrets: planned.secrets });
  await imitateUnit(guard, record, unit, planned, { dropIns: guard.paths.checkDropIns, envFile: 'check.env' });
  await guard.systemctl(['stop', checkUnit(guard.service)]);
}

async function imitateUnit(
  guard: SystemdGuard,
  record: AdoptionRecord,
  unit: UnitSettings,
  job: Planned,
  { dropIns, envFile }: { dropIns: string; envFile: string },
): Promise<void> {
  const { paths, base, disk } = guard;
  const state = stateVariable(unit).STATE_DIRECTORY?.split(':') ?? [];
  // The variables arrive as a credential, so they do not apply to our program that starts the job.
  const variables = join(paths.secrets, envFile);
  writeVariables(variables, {
    ...stateVariable(unit),
    ...variablesOf(unit),
    ...addedVariables(paths, unit, job),
  });
  const writable = [...state, ...wordsOf(unit.ReadWritePaths).map((path) => path.replace(/^[-+]+/, ''))];
  const lines = [
    '[Service]',
    'DynamicUser=no',
    `User=${unit.User || 'root'}`,
    `Group=${unit.Group}`,
    `SupplementaryGroups=${unit.SupplementaryGroups}`,
    `UMask=${unit.UMask}`,
    // The running service has the same user, and may use shared memory.
    'RemoveIPC=no',
    'ProtectHome=read-only',
    `LoadCredential=env:${variables}`,
    `Environment=CLAUDECLUSTER_CODE=${record.program === '' ? record.code : job.dir}`,
    ...formatMounts(record, viewOf(base, job.release)),
    ...writable
      .filter((path) => isPlainPath(path) && !isWithin(record.code, path))
      .map((path) => `ReadWritePaths=-${path}`),
  ];
  const reload = (): Promise<string> => guard.systemctl(['daemon-reload']);
  await writeDropIn({ dropIns, disk, reload }, `${lines.join('\n')}\n`);
}
