import { randomUUID } from 'node:crypto';
import { expect, it } from 'vitest';
import type { RequestEntry } from '../../../services/service-host.ts';
import { createHeldRequests } from './held-requests.ts';

const entry = (fields: Partial<RequestEntry> = {}) =>
  ({ service: 'shop', status: 200, handledBy: 'peer', durationMs: 7_000, ...fields }) as RequestEntry;

function setUp() {
  const log = { series: 'first' as string | null };
  const held = createHeldRequests({ randomId: () => randomUUID() }, { logSeries: () => log.series });
  return { held, log };
}

it.each<[string, Partial<RequestEntry>, number]>([
  ['an answer after the wait', {}, 0],
  ["the application's own error", { status: 500 }, 0],
  ['a maintenance page', { status: 503, handledBy: 'maintenance' }, 0],
  ['a visitor who leaves at once', { status: 499, durationMs: 200 }, 0],
  ['a visitor who is tired of waiting', { status: 499 }, 1],
  ['a download that the stop has cut', { isCut: true }, 1],
  ['an event stream that the stop has ended', { isCut: true, kind: 'stream' }, 0],
  ['no instance', { status: 503, handledBy: 'unavailable' }, 1],
  ['a broken connection to the other host', { status: 502 }, 1],
])('counts %s', (_, fields, failed) => {
  const { held } = setUp();
  held.noteSite('shop', true);
  held.hear(entry(fields));

  expect(held.report('shop').heldRequests).toMatchObject({ total: 1, failed });
});

it('counts from the first site with a hold until one without, and only for that service', () => {
  const { held } = setUp();
  held.hear(entry());
  for (const service of ['shop', 'blog']) {
    held.noteSite('shop', true);
    held.hear(entry({ service }));
  }
  expect([held.report('shop').heldRequests?.total, held.report('blog')]).toEqual([1, {}]);

  held.noteSite('shop', false);
  expect(held.report('shop')).toEqual({});
});

it('leaves a forwarded request to the host that the visitor has reached', () => {
  const { held } = setUp();
  held.noteSite('shop', true);
  held.hear(entry({ fromPeer: true, status: 502 }));

  expect(held.report('shop').heldRequests).toMatchObject({ total: 0, failed: 0 });
});

it.each(['second', null])('has no count once the series of the access log has become %s', (series) => {
  const { held, log } = setUp();
  held.noteSite('shop', true);
  log.series = series;
  held.noteSite('shop', true);

  expect(held.report('shop')).toEqual({});
});

it('keeps the series of a count while the hold lasts, and a restarted daemon has another one', () => {
  const [{ held }, restarted] = [setUp(), setUp()];
  const [first, again, other] = [held, held, restarted.held].map((one) => {
    one.noteSite('shop', true);
    return one.report('shop').heldRequests?.series;
  });

  expect(again).toBe(first);
  expect(other).not.toBe(first);
});
