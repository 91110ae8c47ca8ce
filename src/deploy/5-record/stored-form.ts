/**
 * A deployment is stored, and shown to programs, in the form of an update: 0.9.0 requires all its fields.
 * Nothing in deploy/ reads the ones that are added here.
 */

import { defaultOptions } from '../../cluster/update/options.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { defaultTiming, limitsOf } from '../model/task-rules.ts';

/** The roles that 0.9.0 stores too. Every release shows them, but a leader acts only on those that it knows (P11). */
const newRoles = {
  overlap: 'overlap',
  quorum: 'member',
  oneWay: 'one-way',
  snapshots: 'snapshot',
  snapshotsAfter: 'snapshot-after',
};

/** Returns the record with the role that `refuseNewerRecord` knows. */
export function withKnownRoles(record: DeploymentRecord): DeploymentRecord {
  const tasks = record.tasks.map((task) =>
    'role' in task && Object.values<unknown>(newRoles).includes(task.role) ? { ...task, role: 'worker' } : task,
  );
  return { ...record, tasks };
}

/** Returns the record as the store has it. A record that has this form keeps its values. */
export function storedForm(record: DeploymentRecord): DeploymentRecord & UpdateRecord {
  const { settings = defaultTiming, timingBefore = defaultTiming } = record.deployment;
  const limits = limitsOf({ ...settings, stopMs: Math.max(settings.stopMs, timingBefore.stopMs) });
  const { overlap, quorum, oneWay, floor, snapshots, snapshotsAfter } = record.deployment;
  const inPlace = oneWay || floor ? newRoles.oneWay : 'worker';
  const role = quorum ? newRoles.quorum : overlap ? newRoles.overlap : inPlace;
  const saving = snapshotsAfter ? newRoles.snapshotsAfter : snapshots && newRoles.snapshots;
  return {
    partial: false,
    reservation: null,
    raftLeaderChanges: 0,
    raftLeader: null,
    rehearsed: false,
    ...record,
    options: { ...defaultOptions, ...limits, skipOffline: true, ...record.options },
    tasks: record.tasks.map((task) => ({ role: (saving ?? role) as 'worker', ...task })),
  };
}
