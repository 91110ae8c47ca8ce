/** Sends notifications to webhooks. */

export interface WebhookMessage {
  /** The same for every attempt, so that the receiver can detect duplicates. */
  id: string;
  /** JSON. */
  body: string;
  /** Its media type. */
  type: string;
}

export interface Webhook {
  url: string;
  /** `whsec_…`. A message is signed with each secret, so that the receiver can switch between them. */
  secrets: string[];
}

/** `gone` means that the receiver has unsubscribed permanently. */
export type Delivery = { kind: 'delivered' | 'gone' } | { kind: 'failed'; seen: string };

/** Never rejects, and times out if the receiver hangs. */
export type SendWebhook = (to: Webhook, message: WebhookMessage) => Promise<Delivery>;

/** Returns why the ping failed, without its URL; null if it was accepted. Never rejects, and times out. */
export type SendPing = (url: string) => Promise<string | null>;
