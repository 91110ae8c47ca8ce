/** The requests and responses of `claudecluster notify`, as sent over gRPC. */
import { z } from 'zod';
import { type ChatFormat, chatFormats, displayTypeName, notificationTypes } from './notification.ts';
import type { Receiver, ReceiverPosition } from './receivers.ts';

const receiverName = /^[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?$/;
const name = z.string().regex(receiverName, 'lower-case letters, digits and inner hyphens');
/** A receiver subscribes to types, or to their prefixes before the dot. */
const storedFilters = [...new Set(notificationTypes.flatMap((type) => [type, type.split('.')[0] ?? type]))];
/** The filters as help lists them. */
export const notificationFilters = storedFilters.map(displayTypeName);

const isAddress = (text: string): boolean => URL.canParse(text) && ['http:', 'https:'].includes(new URL(text).protocol);
const url = z.string().max(2_000).refine(isAddress, 'a URL: https://…');

export const notificationRequestSchema = z.discriminatedUnion('do', [
  z.looseObject({
    do: z.literal('add'),
    name,
    url,
    /** Default: a generated secret. */
    secret: z
      .string()
      .regex(/^whsec_[A-Za-z0-9+/]{32,88}={0,2}$/, 'whsec_ and base64 of 24 to 64 bytes')
      .optional(),
    types: z.array(z.enum([...notificationFilters, ...storedFilters])).max(50),
    waitMinutes: z.int().min(1).max(10_080),
    format: z.enum(chatFormats).optional(),
  }),
  z.looseObject({ do: z.literal('add-ping'), name, url }),
  z.looseObject({ do: z.literal('list') }),
  z.looseObject({ do: z.literal('test'), name }),
  /** Adds a new secret to the earlier ones. With `finish`, keeps only the newest. */
  z.looseObject({ do: z.literal('rotate'), name, finish: z.boolean() }),
  /** Revokes a new secret that never reached the operator. */
  z.looseObject({ do: z.literal('revoke-secret'), name, secret: z.string() }),
  z.looseObject({ do: z.literal('remove'), name }),
]);
export type NotificationRequest = z.infer<typeof notificationRequestSchema>;

/** A receiver for display: without its secrets, and without the parts of its URL that may be secret. */
export interface ReceiverRow extends Omit<Receiver, 'secrets'>, ReceiverPosition {
  name: string;
  /** The number of active secrets. */
  secrets: number;
  ping?: true;
}

export interface NotificationResponse {
  receivers?: ReceiverRow[];
  /** A new secret. It is returned only once. */
  secret?: string;
  /** The format of a new receiver. A client of 0.9.0 takes its absence for a refusal. */
  format?: ChatFormat;
  /** The result of a test; '' if the receiver accepted it. */
  seen?: string;
  /** The request was about a ping. */
  ping?: true;
}
