/** What somebody wants to be told who is not looking: one thing that has happened, in a line, and as a CloudEvent. */
import { z } from 'zod';

export const noticeTypes = [
  'update.started',
  'update.waits',
  'update.needs-somebody',
  'update.node-went-back',
  'update.ended',
  'quorum.margin-lost',
  'quorum.margin-back',
  'node.joined',
  'node.left',
  'node.away',
  'node.back',
  'certificate.ends-soon',
  'backup.failed',
  'backup.works',
  'test',
] as const;
export type NoticeType = (typeof noticeTypes)[number];

/** Clearer names that users can choose for a type. Receivers, the store and 0.4.0 always get the original name. */
const typeAliases: readonly { type: NoticeType; alias: string }[] = [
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
  /** The update or the node that it is about. */
  subject: z.string(),
  /** One line for people. */
  text: z.string(),
  data: z.record(z.string(), z.union([z.string(), z.number(), z.null()])).default({}),
});
export type Draft = z.infer<typeof draftSchema> & { type: NoticeType };

export const noticeSchema = draftSchema.extend({
  /** The same for every delivery attempt, on every node. */
  id: z.string(),
  /** ISO 8601. */
  at: z.string(),
});
export type Notice = z.infer<typeof noticeSchema>;
