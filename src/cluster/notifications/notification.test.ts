import { expect, it } from 'vitest';
import { type ClusterNotification, messageFor } from './notification.ts';

const text = 'n2 went back: <!channel> & @everyone';
const notification: ClusterNotification = {
  type: 'update.node-went-back',
  subject: 'u-1',
  text,
  data: {},
  id: 'i',
  at: '2026-01-01T00:00:00Z',
};
const bodyOf = (format?: Parameters<typeof messageFor>[2]) => JSON.parse(messageFor('c', notification, format).body);

it('a chat notification uses the field that the chat service reads, with mentions disabled', () => {
  expect(bodyOf('slack')).toEqual({ text: 'n2 went back: &lt;!channel&gt; &amp; @everyone' });
  expect(bodyOf('mattermost')).toEqual({ text: 'n2 went back: <!channel> & @\u200beveryone' });
  expect(bodyOf('discord')).toEqual({ content: text, allowed_mentions: { parse: [] } });
  expect(messageFor('c', notification, 'slack').type).toBe('application/json; charset=utf-8');
});

it('a notification is a CloudEvent by default', () => {
  expect(bodyOf()).toMatchObject({ specversion: '1.0', type: 'claudecluster.update.node-went-back', data: { text } });
});
