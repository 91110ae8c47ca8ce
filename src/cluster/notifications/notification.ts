/**
 * A notification reports one event to people. This file defines its types and formats it as a CloudEvent or a chat
 * message. Pure.
 */
import { z } from 'zod';

export const notificationTypes = [
  'update.started',
  'update.waits',
  'update.needs-somebody',
  'update.node-went-back',
  'update.ended',
  'reboot.skipped',
  'quorum.margin-lost',
  'quorum.margin-back',
  'node.joined',
  'node.left',
  'node.away',
  'node.back',
  'node.disk-low',
  'node.disk-low-ended',
  'node.overloaded',
  'node.overloaded-ended',
  'node.reboot-needed',
  'node.reboot-needed-ended',
  'node.old-release',
  'node.old-release-ended',
  'certificate.ends-soon',
  'backup.failed',
  'backup.works',
  'deployment.started',
  'deployment.action-required',
  'deployment.ended',
  'deployment.failed',
  'deployment.blocked',
  'deployment.automatic-rollback',
  'deployment.watch-failed',
  'deployment.unblocked',
  'service.unhealthy',
  'service.recovered',
  'service.errors',
  'service.errors-ended',
  'service.database-down',
  'service.database-down-ended',
  'service.redis-down',
  'service.redis-down-ended',
  'service.database-outdated',
  'service.database-outdated-ended',
  'service.out-of-memory',
  'service.out-of-memory-ended',
  'service.stop-failed',
  'service.stop-failed-ended',
  'service.data-missing',
  'service.data-missing-ended',
  'service.data-in-overlay',
  'service.data-in-overlay-ended',
  'service.data-read-only',
  'service.data-read-only-ended',
  'service.data-replaced',
  'service.data-replaced-ended',
  'service.write-denied',
  'service.write-denied-ended',
  'service.collation-changed',
  'service.collation-changed-ended',
  'service.exposed',
  'service.exposed-ended',
  'service.old-release',
  'service.old-release-ended',
  'service.target-missing',
  'service.target-missing-ended',
  'service.crash-loop',
  'service.guard-bypassed',
  'service.damaged',
  'service.unplaced',
  'service.singleton-unknown',
  'service.singleton-known',
  'service.quorum-lost',
  'service.quorum-back',
  'service.maintenance-on',
  'service.maintenance-off',
  'service.moved',
  'service.move-failed',
  'job.failed',
  'job.skipped',
  'job.missed',
  'job.lost',
  'job.stalled',
  'snapshot.failed',
  'snapshot.late',
  'snapshot.test-failed',
  'snapshot.test-late',
  'snapshot.recovered',
  'snapshot.behind',
  'snapshot.behind-ended',
  'snapshot.other-cluster',
  'snapshot.other-cluster-ended',
  'domain.failing',
  'domain.expiring',
  'domain.recovered',
  'domain.key-replaced',
  'test',
] as const;
export type NotificationType = (typeof notificationTypes)[number];

/** Clearer names that users can choose for a type. Receivers and the store always get the original name. */
const typeAliases: readonly { type: NotificationType; alias: string }[] = [
  { type: 'update.needs-somebody', alias: 'update.action-required' },
];

/** Resolves an alias to the name that is stored and sent. Other names are returned unchanged. */
export const storedTypeName = (name: string): string => typeAliases.find(({ alias }) => alias === name)?.type ?? name;

/** The name of a type in help and tables: its alias, if it has one. */
export const displayTypeName = (name: string): string => typeAliases.find(({ type }) => type === name)?.alias ?? name;

/** A notification that is not in the outbox yet. */
export const draftSchema = z.object({
  /** A newer release may add types. */
  type: z.string(),
  /** The update, deployment, service or node that it is about. */
  subject: z.string(),
  /** One line for people. */
  text: z.string(),
  data: z.record(z.string(), z.union([z.string(), z.number(), z.null()])).default({}),
});
export type NotificationDraft = z.infer<typeof draftSchema> & { type: NotificationType };

export const notificationSchema = draftSchema.extend({
  /** The same for every delivery attempt, on every node. */
  id: z.string(),
  /** ISO 8601. */
  at: z.string(),
});
export type ClusterNotification = z.infer<typeof notificationSchema>;

export const chatFormats = ['slack', 'discord', 'mattermost'] as const;
export type ChatFormat = (typeof chatFormats)[number];

/** The body for a receiver, and its media type. */
export interface Message {
  type: string;
  body: string;
}

/** Discord rejects longer messages. */
const discordMaxLength = 2_000;

/** Texts can quote names and output of releases, which must not act as mentions or markup. */
const chatBody: Record<ChatFormat, (text: string) => object> = {
  slack: (text) => ({ text: text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;') }),
  discord: (text) => ({ content: text.slice(0, discordMaxLength), allowed_mentions: { parse: [] } }),
  // A zero-width space after the @ disables the mention.
  mattermost: (text) => ({ text: text.replaceAll('@', '@\u200b') }),
};

export function messageFor(clusterId: string, notification: ClusterNotification, format?: ChatFormat): Message {
  if (format === undefined) {
    return { type: 'application/cloudevents+json; charset=utf-8', body: cloudEvent(clusterId, notification) };
  }
  return { type: 'application/json; charset=utf-8', body: JSON.stringify(chatBody[format](notification.text)) };
}

/** The notification as a CloudEvent in JSON format. */
export function cloudEvent(clusterId: string, { id, type, at, subject, text, data }: ClusterNotification): string {
  return JSON.stringify({
    specversion: '1.0',
    id,
    source: `/claudecluster/${clusterId}`,
    type: `claudecluster.${type}`,
    subject,
    time: at,
    datacontenttype: 'application/json',
    data: { text, ...data },
  });
}
