/** The history of a service as people read it: a move or a restore is one entry, whatever deployments it took. */

import type { DataChange, DeploymentSummary, ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
import { hasFailed, versionText } from './words.ts';

/** `lastStep` is the id of its latest deployment, whose report says the most. */
export type HistoryEntry = DeploymentSummary | (DataChange & { lastStep: string | undefined });

export const isDeployment = (entry: HistoryEntry): entry is DeploymentSummary => 'action' in entry;

/** The deployment to show for the entry, if it has one. */
export const deploymentIdOf = (entry: HistoryEntry): string | undefined =>
  isDeployment(entry) ? entry.id : entry.lastStep;

/** A move has ended before its source retires, so its entry would hide a failure of that. */
const isFolded = (deployment: DeploymentSummary): boolean =>
  deployment.partOf !== undefined && !(deployment.kind === 'straggler' && hasFailed(deployment));

/** Newest first. */
export function historyOf({
  deployments,
  dataChanges = [],
}: Pick<ServiceDetail, 'deployments' | 'dataChanges'>): HistoryEntry[] {
  const known = new Set(dataChanges.map(({ id }) => id));
  const entries: HistoryEntry[] = deployments.filter((one) => !isFolded(one) || !known.has(one.partOf?.id ?? ''));
  for (const change of dataChanges) {
    const lastStep = deployments.find(({ kind, partOf }) => kind === 'update' && partOf?.id === change.id)?.id;
    const at = entries.findIndex(({ startedAt }) => startedAt < change.startedAt);
    entries.splice(at === -1 ? entries.length : at, 0, { ...change, lastStep });
  }
  return entries;
}

export function latestEntryOf({ deployment, dataChange }: ServiceView): HistoryEntry | null {
  const [latest = null] = historyOf({
    deployments: deployment ? [deployment] : [],
    dataChanges: dataChange ? [dataChange] : [],
  });
  return latest;
}

type Words = [done: string, attempt: string];

const deploymentWords = (version: string): Record<DeploymentSummary['action'], Words> => ({
  deploy: [`Deployed ${version}`, `Deployment of ${version}`],
  rollback: [`Rolled back to ${version}`, `Rollback to ${version}`],
  restart: ['Restarted', 'Restart'],
  stop: ['Stopped', 'Stop'],
  start: ['Started', 'Start'],
  remove: ['Removed', 'Removal'],
  secrets: ['Changed secrets', 'Change of secrets'],
});

function wordsOf(entry: HistoryEntry): Words {
  if (entry.kind === 'move') return [`Moved from ${entry.from} to ${entry.to}`, `Move to ${entry.to}`];
  if (entry.kind === 'restore') {
    const snapshot = `snapshot ${entry.snapshot.slice(0, 8)}`;
    return entry.isUndo
      ? ['Returned to replaced data', 'Return to replaced data']
      : [`Restored ${snapshot}`, `Restore of ${snapshot}`];
  }
  const { kind, action, target, partOf } = entry;
  const version = versionText(target);
  if (kind === 'straggler') {
    const what = partOf ? 'Cleanup after a move' : `Catch-up to ${version}`;
    return [what, what];
  }
  const [done, attempt] = deploymentWords(version)[action] ?? [action, action];
  return partOf ? [`${done} for a ${partOf.kind}`, `${attempt} for a ${partOf.kind}`] : [done, attempt];
}

const setbacks: Record<string, string> = {
  refused: 'was refused',
  'rolled-back': 'was rolled back',
  reverted: 'was reverted',
  aborted: 'was aborted',
  unhealthy: 'left the service unhealthy',
};

export const isAborted = (entry: HistoryEntry): boolean =>
  isDeployment(entry) ? entry.aborted === true : entry.outcome === 'aborted';

/** "Deployment of 1.9.0", "Restart", "Move to host2" */
export const attemptText = (entry: HistoryEntry): string => wordsOf(entry)[1];

/** "Deployed 1.9.0", "Deployment of 1.9.0 was aborted", and while it runs "Deployment of 1.9.0" */
export function entryText(entry: HistoryEntry): string {
  const [done, attempt] = wordsOf(entry);
  if (entry.outcome === null) return attempt;
  if (!hasFailed(entry)) return done;
  return `${attempt} ${setbacks[isAborted(entry) ? 'aborted' : entry.outcome] ?? entry.outcome}`;
}
