/**
 * Derives conditions from the cluster's status: lasting states that cause a notification when they begin and end. Pure.
 */
import type { ClusterStatus } from '../control/status.ts';
import { describeWait, waitCode } from '../update/waits.ts';
import type { NotificationDraft } from './notification.ts';

export interface Condition {
  /** Identifies the condition. It is stored, so it must be the same in every release. */
  key: string;
  /** How long the condition must last before it is reported, ms. This hides most effects of a restart. */
  holdsMs: number;
  begins: NotificationDraft;
  /** null if the end is not reported. */
  ends: NotificationDraft | null;
}

const minuteMs = 60_000;
/**
 * The standard thresholds for reporting a wait, in minutes. A receiver is notified at its own threshold and at the
 * later ones in this list.
 */
export const usualWaits = [1, 5, 10, 30, 60, 180, 720, 1_440];
/** A certificate with fewer days left should have been renewed long ago. */
const certificateDays = 7;
/** Long enough that a restarting node is not reported as offline, ms. */
const offlineMs = 30_000;
/** Longer during an update, which takes voters out of service on purpose. */
const marginMs = { idle: 30_000, inUpdate: 3 * minuteMs };

/** @param waits the receivers' own thresholds, in minutes */
export function conditionsOf(status: ClusterStatus, waits: readonly number[] = []): Condition[] {
  return [...ofUpdate(status, waits), ...ofQuorum(status), ...ofNodes(status), ...ofBackup(status)];
}

function ofUpdate({ update }: ClusterStatus, waits: readonly number[]): Condition[] {
  if (update === null || update.waiting === null) return [];
  const { id, waiting } = update;
  const { what, seen, waitedMs, nodeId } = waiting;
  const about = { subject: id };
  const data = { updateId: id, nodeId, what, seen };
  if (waitCode(waiting) === 'operator') {
    const text = `update ${id} is waiting for ${describeWait(waiting)}: ${seen}`;
    const begins: NotificationDraft = { ...about, type: 'update.needs-somebody', text, data };
    return [{ key: `needs ${id} ${what}`, holdsMs: 0, begins, ends: null }];
  }
  return [...new Set([...usualWaits, ...waits])]
    .toSorted((one, two) => one - two)
    .filter((minutes) => waitedMs >= minutes * minuteMs)
    .map((minutes) => {
      const text = `update ${id} has been waiting ${minutes} min for ${describeWait(waiting)}: ${seen}`;
      const begins: NotificationDraft = { ...about, type: 'update.waits', text, data: { ...data, minutes } };
      return { key: `waits ${id} ${what} ${minutes}`, holdsMs: 0, begins, ends: null };
    });
}

function ofQuorum({ cluster, update }: ClusterStatus): Condition[] {
  const { id: subject, voters, healthyVoters, quorum } = cluster;
  // One or two voters have no margin to lose.
  if (voters < 3 || healthyVoters > quorum) return [];
  const data = { voters, healthyVoters, quorum };
  const text = `${healthyVoters} of ${voters} voters are healthy, and ${quorum} are needed: the cluster cannot tolerate another voter failure`;
  const back = 'the cluster can tolerate a voter failure again';
  return [
    {
      key: 'margin',
      holdsMs: update === null ? marginMs.idle : marginMs.inUpdate,
      begins: { type: 'quorum.margin-lost', subject, text, data },
      ends: { type: 'quorum.margin-back', subject, text: back, data: { voters, quorum } },
    },
  ];
}

function ofNodes({ nodes }: ClusterStatus): Condition[] {
  return nodes.flatMap(({ nodeId, status, certificate }) => {
    const about = { subject: nodeId, data: { nodeId } };
    const found: Condition[] = [];
    if (status === 'offline') {
      found.push({
        key: `away ${nodeId}`,
        holdsMs: offlineMs,
        begins: { ...about, type: 'node.away', text: `${nodeId} is offline` },
        ends: { ...about, type: 'node.back', text: `${nodeId} is back online` },
      });
    }
    if (certificate !== undefined && certificate.daysLeft < certificateDays) {
      const { until } = certificate;
      const text = `the certificate of ${nodeId} expires at ${until} and has not been renewed`;
      const begins: NotificationDraft = { ...about, type: 'certificate.ends-soon', text, data: { nodeId, until } };
      found.push({ key: `certificate ${nodeId}`, holdsMs: 0, begins, ends: null });
    }
    return found;
  });
}

function ofBackup({ backup, cluster }: ClusterStatus): Condition[] {
  if (!backup?.problem) return [];
  const { nodeId, seen, next } = backup.problem;
  const subject = cluster.id;
  return [
    {
      key: 'backup',
      holdsMs: 0,
      begins: {
        type: 'backup.failed',
        subject,
        text: `backup failed on ${nodeId}: ${seen}`,
        data: { nodeId, seen, next },
      },
      ends: { type: 'backup.works', subject, text: 'backups are working again', data: {} },
    },
  ];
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
