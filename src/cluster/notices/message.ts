/** What a receiver gets: a CloudEvent, or a message as its chat reads it. Pure. */
import type { Notice } from './notice.ts';

export const chatFormats = ['slack', 'discord', 'mattermost'] as const;
export type ChatFormat = (typeof chatFormats)[number];

/** The body for a receiver, and its media type. */
export interface Message {
  type: string;
  body: string;
}

/** Discord rejects longer messages. */
const discordMost = 2_000;

/** Texts can quote names and output of releases, which must not act as mentions or markup. */
const chatBody: Record<ChatFormat, (text: string) => object> = {
  slack: (text) => ({ text: text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;') }),
  discord: (text) => ({ content: text.slice(0, discordMost), allowed_mentions: { parse: [] } }),
  // A zero-width space after the @ disables the mention.
  mattermost: (text) => ({ text: text.replaceAll('@', '@\u200b') }),
};

export function messageFor(clusterId: string, notice: Notice, format?: ChatFormat): Message {
  if (format === undefined) {
    return { type: 'application/cloudevents+json; charset=utf-8', body: cloudEvent(clusterId, notice) };
  }
  return { type: 'application/json; charset=utf-8', body: JSON.stringify(chatBody[format](notice.text)) };
}

/** The notification as a CloudEvent in JSON format. */
export function cloudEvent(clusterId: string, { id, type, at, subject, text, data }: Notice): string {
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
