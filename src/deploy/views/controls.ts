/** Which requests have an effect on a running deployment. The leader refuses the others, and the page omits them. Pure. */

import type { ControlAction } from '../../cluster/control/control-api.ts';
import { refuseLatePause } from '../../cluster/control/late-pause.ts';
import { ClusterError } from '../../errors.ts';
import { inFlightPhases, isOpen } from '../../rollout/record.ts';
import { approveCommand } from '../2-preflight/one-way.ts';
import { jobCandidates } from '../4-plan/plan-job.ts';
import { awaitsApproval, crossesFloor } from '../4-plan/plan-one-way.ts';
import { currentRound } from '../4-plan/plan-pages.ts';
import { isUnfinished, recordedJobs } from '../model/jobs.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { allowsRevert } from '../model/task-rules.ts';
import { moveCommand } from '../snapshots/move/state.ts';
import { awaitedSnapshots } from '../snapshots/plan-migration.ts';
import { undoCommand } from '../snapshots/restore/state.ts';

const rules: Record<ControlAction, (record: DeploymentRecord) => ClusterError | null> = {
  pause: (record) => refuseInPart(record) ?? refusePause(record),
  resume: refuseResume,
  abort: (record) => refuseInPart(record) ?? refuseAbort(record),
  revert: (record) => refuseInPart(record) ?? refuseRevert(record),
};

/** Returns null if the deployment would follow the request. */
export const refuseControl = (record: DeploymentRecord, action: ControlAction): ClusterError | null =>
  rules[action](record);

/** A move or a restore judges by its hosts, so it would go on, or leave the service stopped. */
function refuseInPart({ id, service, kind, deployment: { partOf } }: DeploymentRecord): ClusterError | null {
  if (partOf === undefined || kind !== 'update') return null;
  const next =
    partOf.kind === 'move'
      ? `${moveCommand(service, '--abort')} cancels the move until its switch. After that, move the service back`
      : `when the restore has ended, ${undoCommand(service)} returns to the replaced data`;
  return new ClusterError('refused', `${id} is a step of a ${partOf.kind} of ${service}`, { next });
}

/** Whether something that a request can hold back follows the last host. */
function hasFinalStep(record: DeploymentRecord): boolean {
  const { oneWay, action } = record.deployment;
  if (record.state !== 'running') return false;
  return (
    jobCandidates(record, 'after-hosts').length > 0 ||
    (oneWay !== undefined && !oneWay.passed) ||
    (action === 'remove' && awaitedSnapshots(record, 'snapshotsAfter').length > 0)
  );
}

const hasHostInFlight = ({ tasks }: DeploymentRecord): boolean =>
  tasks.some(({ phase }) => inFlightPhases.includes(phase));

/** Until the last host has committed, a pause for a final step would suggest that it holds that host too. */
function refusePause(record: DeploymentRecord): ClusterError | null {
  const holdsFinalStep = hasFinalStep(record) && !hasHostInFlight(record) && record.requested !== 'abort';
  return holdsFinalStep ? null : refuseLatePause(record);
}

/** Deployers and page sessions may resume, so that is no approval. */
function refuseResume(record: DeploymentRecord): ClusterError | null {
  if (!awaitsApproval(record) || record.requested !== null) return null;
  return new ClusterError('refused', `${record.id} waits for the approval of a one-way upgrade`, {
    wanted: 'a pause or a canary',
    next: `an operator continues it with \`${approveCommand(record.service)}\``,
  });
}

function refuseAbort(record: DeploymentRecord): ClusterError | null {
  const { id, service, state, tasks } = record;
  const hasHostLeft = tasks.some(isOpen) || hasHostInFlight(record);
  const isWorking = recordedJobs(record).some(isUnfinished) || currentRound(record) !== undefined;
  if (state !== 'running' || hasHostLeft || isWorking || hasFinalStep(record)) return null;
  const undo = refuseRevert(record) === null ? `, or undo it with \`claudecluster deployments revert ${service}\`` : '';
  return new ClusterError('refused', `${id} cannot be aborted`, {
    seen: 'it has finished with all hosts',
    next: `${record.requested === 'pause' ? 'resume it' : 'let it finish'}${undo}`,
  });
}

function refuseRevert(record: DeploymentRecord): ClusterError | null {
  const { action, floor } = record.deployment;
  if (crossesFloor(record)) {
    return new ClusterError('refused', `${record.id} cannot be reverted`, {
      seen: `it replaces a version below the minimum version ${floor}`,
      next: `\`claudecluster updates abort ${record.id}\`, then deploy a fixed release`,
    });
  }
  if (record.kind === 'update' && allowsRevert(action)) return null;
  return new ClusterError('refused', `${record.id} cannot be reverted`, {
    seen: record.kind === 'update' ? `its action is ${action}` : 'it brings stragglers up to date',
    wanted: 'the deployment of another release',
    next: `\`claudecluster updates abort ${record.id}\``,
  });
}
