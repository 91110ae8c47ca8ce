/** Brings the release of a deployment to its hosts. ../../rollout/staging.ts chooses the sources. Pure. */

import { findNode } from '../../rollout/observation.ts';
import { planStaging } from '../../rollout/staging.ts';
import { type DeploymentRecord, type DeploymentStep, hostResponds, type ServiceObservation } from '../model/record.ts';

/** Returns null if all responding hosts have their release. */
export function planHostStaging(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  const unstaged = record.tasks.filter(
    ({ nodeId, phase }) => phase === 'pending' && hostResponds(findNode(observation, nodeId)),
  );
  if (unstaged.length === 0) return null;

  // Hosts that have the release, and may lack only their secrets, must not wait for a source.
  const { sources = [], isOriginal } = record.deployment;
  const needsSource = unstaged.some(({ nodeId, from, to }) => from?.buildHash !== to && !sources.includes(nodeId));
  const mayWait = needsSource && isOriginal !== true;
  const waits = mayWait ? observation.waits : { ...observation.waits, source: Number.POSITIVE_INFINITY };

  // A host that failed may not have the release, so it is no source.
  const tasks = record.tasks.filter(({ phase }) => phase !== 'failed');
  return planStaging(
    { hasCopy: ({ instance }, release) => instance?.staged.includes(release) === true },
    { ...observation, waits },
    { ...record, tasks },
    unstaged,
  );
}
