/** Selects the update for commands that are called without an ID. */
import { checkServiceName, deployCommand } from '../base/service-names.ts';
import type { ControlAction } from '../cluster/control/control-api.ts';
import { ClusterError } from '../errors.ts';
import type { Session } from './session.ts';

/**
 * The ID of the running update, or null. Throws ClusterError 'operator-needed' if the responding node cannot read its
 * record, so that no other update is selected by mistake.
 */
export async function runningUpdate(session: Session): Promise<string | null> {
  const { update, updateProblem } = await session.control.status();
  if (updateProblem === undefined) return update?.id ?? null;
  const { message, ...detail } = updateProblem;
  throw new ClusterError('operator-needed', message, detail);
}

/** The ID of the running update, or else of the latest one. Null if there are no updates. */
export async function runningOrLastUpdate(session: Session): Promise<string | null> {
  const running = await runningUpdate(session);
  if (running !== null) return running;
  const [last] = await session.control.listUpdates(1);
  return last?.id ?? null;
}

/**
 * The ID of the update that `action` applies to. Throws ClusterError 'not-found' with the caller's advice in `next`.
 */
export async function updateToControl(session: Session, action: ControlAction, next: string): Promise<string> {
  // A revert also applies to an update that has finished.
  const id = action === 'revert' ? await runningOrLastUpdate(session) : await runningUpdate(session);
  if (id !== null) return id;
  throw new ClusterError('not-found', `there is nothing to ${action}`, { seen: 'no update is running', next });
}

/** Like `runningOrLastUpdate`, but throws ClusterError 'not-found' with this message instead of returning null. */
export async function updateToShow(session: Session, message: string, next: string): Promise<string> {
  const id = await runningOrLastUpdate(session);
  if (id !== null) return id;
  throw new ClusterError('not-found', message, { seen: 'no update is running or recorded', next });
}

/** The ID of the service's running deployment, or else of its latest one. Throws ClusterError 'not-found'. */
export async function deploymentOf(session: Session, service: string): Promise<string> {
  const { deployment } = await session.services.show(checkServiceName(service));
  if (deployment !== null) return deployment.id;
  throw new ClusterError('not-found', `${service} has no deployment yet`, { next: `run ${deployCommand(service)}` });
}
