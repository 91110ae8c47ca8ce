import { expect, it } from 'vitest';
import type { RequestEntry } from '../../../services/service-host.ts';
import { createHeldRequests } from './held-requests.ts';

const entry = (fields: Partial<RequestEntry> = {}) =>
  ({ service: 'shop', status: 200, handledBy: 'peer', durationMs: 7_000, ...fields }) as RequestEntry;

it.each<[string, Partial<RequestEntry>, number]>([
  ['an answer after the wait', {}, 0],
  ["the application's own error", { status: 500 }, 0],
  ['a maintenance page', { status: 503, handledBy: 'maintenance' }, 0],
  ['a visitor who leaves at once', { status: 499, durationMs: 200 }, 0],
  ['a visitor who is tired of waiting', { status: 499 }, 1],
  ['no instance', { status: 503, handledBy: 'unavailable' }, 1],
  ['a broken connection to the other host', { status: 502 }, 1],
])('counts %s', (_, fields, failed) => {
  const held = createHeldRequests();
  held.noteSite('shop', true);
  held.hear(entry(fields));

  expect(held.report('shop')).toEqual({ heldRequests: { total: 1, failed } });
});

it('counts from the first site with a hold until one without, and only for that service', () => {
  const held = createHeldRequests();
  held.hear(entry());
  for (const service of ['shop', 'blog']) {
    held.noteSite('shop', true);
    held.hear(entry({ service }));
  }
  expect([held.report('shop'), held.report('blog')]).toEqual([{ heldRequests: { total: 1, failed: 0 } }, {}]);

  held.noteSite('shop', false);
  expect(held.report('shop')).toEqual({});
});
