/** Gives the job of an adopted service the user, the variables and the directories of its unit. */
import { join } from 'node:path';
import { writeDropIn } from '../../host/managers/systemd/unit-conf.ts';
import type { JobPlan } from '../guard/ports.ts';
import type { SystemdGuard } from '../systemd/unit.ts';
import { type AdoptionRecord, formatMounts, isPlainPath, isWithin } from './record.ts';
import { type UnitSettings, variablesOf, wordsOf } from './unit-settings.ts';
import { addedVariables, stateVariable, writeVariables } from './variables.ts';
import { viewOf } from './view.ts';

/** Returns why the unit's surroundings cannot be given to a job, or ''. */
export function whyNoJobs({ DynamicUser, RootDirectory }: UnitSettings): string {
  if (DynamicUser === 'yes') return 'DynamicUser=yes';
  return RootDirectory === '' ? '' : 'RootDirectory=';
}

/** The release's view must exist. Throws ClusterError 'service-manager', or errno errors. */
export async function prepareJob(
  guard: SystemdGuard,
  record: AdoptionRecord,
  unit: UnitSettings,
  job: JobPlan,
): Promise<void> {
  const { paths, base, disk } = guard;
  const state = stateVariable(unit).STATE_DIRECTORY?.split(':') ?? [];
  // The variables arrive as a credential, so they do not apply to our program that starts the job.
  const variables = join(paths.secrets, 'job.env');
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
  await writeDropIn({ dropIns: paths.jobDropIns, disk, reload }, `${lines.join('\n')}\n`);
}
