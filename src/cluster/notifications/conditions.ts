/** Turns the conditions of the cluster, and the long waits of an update, into notifications. Pure. */

import { type Condition, describeCondition } from '../../ports/conditions.ts';
import { clusterConditions, resourceNames } from '../control/conditions.ts';
import type { ClusterStatus } from '../control/status.ts';
import { isDueToReboot, rebootingNode } from '../reboot/expected.ts';
import { describeWait, waitCode } from '../update/waits.ts';
import type { NotificationDraft, NotificationType } from './notification.ts';

export interface Notifiable {
  /** Identifies the condition. It is stored, so it must be the same in every release. */
  key: string;
  /** How long the condition must last before it is reported, ms. This hides most effects of a restart. */
  holdsMs: number;
  begins: NotificationDraft;
  /** It is stored too. null if the end is not reported, or comes from `unstoredEnd`. */
  ends: NotificationDraft | null;
}

const minuteMs = 60_000;
/**
 * The standard thresholds for reporting a wait, in minutes. A receiver is notified at its own threshold and at the
 * later ones in this list.
 */
export const usualWaits = [1, 5, 10, 30, 60, 180, 720, 1_440];
/** A node that returns needs some time to catch up. */
export const behindMs = 2 * minuteMs;
/** Long enough that a restarting node is not reported as offline, ms. */
const offlineMs = 30_000;
/** Longer during an update, which takes voters out of service on purpose. */
const marginMs = { idle: 30_000, inUpdate: 3 * minuteMs };

/** @param waits the receivers' own thresholds, in minutes */
export function notifiablesOf(status: ClusterStatus, waits: readonly number[] = []): Notifiable[] {
  return [...ofWait(status, waits), ...clusterConditions(status).flatMap((one) => ofCondition(one, status) ?? [])];
}

function ofWait({ update }: ClusterStatus, waits: readonly number[]): Notifiable[] {
  // A boot has its own timeout, which notifies.
  if (!update?.waiting || ['operator', 'boot', 'return'].includes(waitCode(update.waiting))) return [];
  const { id, waiting } = update;
  const { what, seen, waitedMs, nodeId } = waiting;
  const about = { subject: id };
  const data = { updateId: id, nodeId, what, seen };
  return [...new Set([...usualWaits, ...waits])]
    .toSorted((one, two) => one - two)
    .filter((minutes) => waitedMs >= minutes * minuteMs)
    .map((minutes) => {
      const text = `${update.reboot ? 'reboot' : 'update'} ${id} has been waiting ${minutes} min for ${describeWait(waiting)}: ${seen}`;
      const begins: NotificationDraft = { ...about, type: 'update.waits', text, data: { ...data, minutes } };
      return { key: `waits ${id} ${what} ${minutes}`, holdsMs: 0, begins, ends: null };
    });
}

export function conditionBegan(type: NotificationType, subject: string, condition: Condition): NotificationDraft {
  const { service, nodeIds, severity, values, next } = condition;
  const about = service
    ? { service, nodeIds: nodeIds.slice(0, 10).join(), count: nodeIds.length }
    : { nodeId: subject };
  return {
    type,
    subject,
    text: `${describeCondition(condition)}. Next: ${next}`,
    data: { ...about, severity, ...values, next },
  };
}

/** Returns null for a condition that only the views show. */
function ofCondition(condition: Condition, { cluster, update }: ClusterStatus): Notifiable | null {
  if (isDueToReboot(condition, update)) return null;
  const { code, summary, detail, values: data } = condition;
  const [nodeId = ''] = condition.nodeIds;
  const { id: subject, voters, quorum } = cluster;
  const once = (key: string, begins: NotificationDraft, holdsMs = 0): Notifiable => ({
    key,
    holdsMs,
    begins,
    ends: null,
  });
  switch (code) {
    case 'update.action-required': {
      const [id, text] = [String(data.updateId), `${summary}: ${detail}`];
      return once(`needs ${id} ${data.what}`, { type: 'update.needs-somebody', subject: id, text, data });
    }
    case 'quorum.lost':
    case 'quorum.margin-lost': {
      const text = `${detail}: the cluster cannot tolerate another voter failure`;
      const back = 'the cluster can tolerate a voter failure again';
      // One or two voters have no margin to lose.
      if (voters < 3) return null;
      if (update?.reservation && update.reservation === rebootingNode(update) && cluster.healthyVoters === voters - 1)
        return null;
      return {
        ...once('margin', { type: 'quorum.margin-lost', subject, text, data }, marginMs[update ? 'inUpdate' : 'idle']),
        ends: { type: 'quorum.margin-back', subject, text: back, data: { voters, quorum } },
      };
    }
    case 'node.away':
      return {
        ...once(`away ${nodeId}`, { type: code, subject: nodeId, text: summary, data: { nodeId } }, offlineMs),
        ends: { type: 'node.back', subject: nodeId, text: `${nodeId} is back online`, data: { nodeId } },
      };
    case 'certificate.ends-soon':
      return once(`certificate ${nodeId}`, { type: code, subject: nodeId, text: summary, data });
    case 'backup.failed':
      return {
        ...once('backup', { type: code, subject, text: `${summary}: ${data.seen}`, data }),
        ends: { type: 'backup.works', subject, text: 'backups are working again', data: {} },
      };
    case 'node.disk-low':
      return once(`${code} ${nodeId} ${data.path}`, conditionBegan(code, nodeId, condition));
    case 'node.overloaded':
      return condition.severity === 'info'
        ? null
        : once(`${code} ${nodeId} ${data.resource}`, conditionBegan(code, nodeId, condition));
    case 'node.reboot-needed':
      return condition.severity === 'info'
        ? null
        : once(`${code} ${nodeId}`, conditionBegan(code, nodeId, condition), behindMs);
    case 'node.old-release':
      return once(`${code} ${nodeId}`, conditionBegan(code, nodeId, condition), behindMs);
    default:
      return null;
  }
}

const endedByStatus = ['node.disk-low', 'node.overloaded', 'node.old-release', 'node.reboot-needed'] as const;
const isEndedByStatus = (code: string | undefined): code is (typeof endedByStatus)[number] =>
  endedByStatus.some((one) => one === code);

/**
 * The end of a condition that is stored without one, because it follows from the status.
 * Returns 'unknown' while the status cannot tell, and null for another key.
 */
export function unstoredEnd(key: string, { nodes, update }: ClusterStatus): NotificationDraft | 'unknown' | null {
  const [code, nodeId = '', ...words] = key.split(' ');
  if (!isEndedByStatus(code)) return null;
  const [node, about] = [nodes.find((one) => one.nodeId === nodeId), words.join(' ')];
  if (node?.status === 'offline' || (code === 'node.old-release' && (update || node?.trial))) return 'unknown';
  if (code === 'node.reboot-needed' && (node?.rebootNeed || update)) return 'unknown';
  const back = {
    'node.disk-low': `the disk ${about} of ${nodeId} has room again`,
    'node.overloaded': `the processes of ${nodeId} no longer wait for ${resourceNames[about] ?? about}`,
    'node.old-release': `${nodeId} runs the cluster's release again`,
    'node.reboot-needed': `${nodeId} no longer needs a reboot`,
  }[code];
  const text = node === undefined ? `${nodeId} has left, which ends ${code}` : back;
  const data = { nodeId, ...(about && { [code === 'node.disk-low' ? 'path' : 'resource']: about }) };
  return { type: `${code}-ended`, subject: nodeId, text, data };
}

/** Notifications for nodes that joined or left. @param before the previous nodeIds; null if unknown */
export function membersChanged(before: readonly string[] | null, now: readonly string[]): NotificationDraft[] {
  if (before === null) return [];
  const about = (nodeId: string) => ({ subject: nodeId, data: { nodeId } });
  const joined = now.filter((nodeId) => !before.includes(nodeId));
  const left = before.filter((nodeId) => !now.includes(nodeId));
  return [
    ...joined.map(
      (nodeId): NotificationDraft => ({ ...about(nodeId), type: 'node.joined', text: `${nodeId} has joined` }),
    ),
    ...left.map(
      (nodeId): NotificationDraft => ({ ...about(nodeId), type: 'node.left', text: `${nodeId} has left the cluster` }),
    ),
  ];
}

/** The cluster's nodeIds, without nodes that await approval. */
export const membersOf = ({ nodes }: ClusterStatus): string[] =>
  nodes.filter(({ status }) => status !== 'pending_approval').map(({ nodeId }) => nodeId);
