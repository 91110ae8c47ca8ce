/**
 * Hosts on which root ran `rollback --local` (design/instances.md). Such a host keeps its release until a user's
 * `deploy` or `rollback` is committed. The host reports the id of its local rollback, and the definition says which
 * have ended. Pure.
 */

import type { Deployment } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { failureOf } from '../../rollout/plan.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { summaryOf } from '../hosts.ts';
import type { DeploymentRecord, HostFailure, HostTask } from './record.ts';
import { nameSome } from './task-rules.ts';

/** The latest local rollback of a node. */
export interface LocalRollback {
  nodeId: string;
  id: string;
  ended?: true;
}

/** The fields of a definition that matter here. */
interface Known {
  name: string;
  current: string | null;
  localRollbacks?: LocalRollback[];
}

/** Whether the leader must leave this release on its host. `id` is the local rollback that the host reports. */
export function keepsRelease({ current, localRollbacks = [] }: Known, release: string, id?: string): boolean {
  return id !== undefined && release !== current && !localRollbacks.some((one) => one.id === id && one.ended);
}

export function isRolledBackLocally(definition: Known, node: NodeInfo): boolean {
  const summary = summaryOf(node, definition.name);
  return summary !== undefined && keepsRelease(definition, summary.release, summary.localRollback);
}

/** Returns those that the definition lacks. A deployment can end a recorded one while its host is offline. */
export function unrecordedRollbacks({ name, localRollbacks = [] }: Known, members: NodeInfo[]): LocalRollback[] {
  const recorded = new Set(localRollbacks.map(({ nodeId, id }) => `${nodeId} ${id}`));
  return members.flatMap((node) => {
    const { nodeId } = node;
    const id = summaryOf(node, name)?.localRollback;
    return id === undefined || recorded.has(`${nodeId} ${id}`) ? [] : [{ nodeId, id }];
  });
}

export function withRollbacks(recorded: LocalRollback[] = [], newer: LocalRollback[] = []): LocalRollback[] {
  return [...new Map([...recorded, ...newer].map((one) => [one.nodeId, one])).values()];
}

/** The part of a new record that lists the local rollbacks which its plan has considered. */
export function plannedRollbacks(reports: Map<string, InstanceReport>): Pick<Deployment, 'localRollbacks'> {
  const found = [...reports].flatMap(([nodeId, { localRollback: id }]) => (id === undefined ? [] : [{ nodeId, id }]));
  return found.length === 0 ? {} : { localRollbacks: found };
}

/** Returns a failure if the task would undo a local rollback that is newer than its deployment. */
export function yieldToLocalRollback(
  record: DeploymentRecord,
  task: HostTask,
  report: InstanceReport,
): HostFailure | null {
  const { localRollback: id, installed } = report;
  const isPlanned = record.deployment.localRollbacks?.some((one) => one.id === id) === true;
  // A host reports an old local rollback again if this deployment has installed the same release.
  const isOwnWork = task.direction === 'back' && installed === task.from?.buildHash;
  if (id === undefined || isPlanned || isOwnWork || installed === task.to) return null;
  const seen = 'rolled back with `rollback --local` during this deployment';
  const next = `${task.nodeId} keeps its release until the next deployment or rollback of ${record.service}`;
  return { ...failureOf(task, 'unknown', seen, 'the host as it was planned', next, []), postponed: true };
}

export function localRollbackNotes(definition: Known, members: NodeInfo[]): string[] {
  const hosts = members.filter((node) => isRolledBackLocally(definition, node)).map(({ nodeId }) => nodeId);
  const until = `the next deployment or \`claudecluster rollback ${definition.name}\``;
  return hosts.length === 0 ? [] : [`rolled back locally, and left alone until ${until}: ${nameSome(hosts)}`];
}
