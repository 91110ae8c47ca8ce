import { expect, it } from 'vitest';
import { keptRequests } from '../../../services/log-sources.ts';
import { type LogQuery, logPageSchema } from '../../../services/messages.ts';
import type { RequestEntry } from '../../../services/service-host.ts';
import { createRequestLog } from './request-log.ts';

const now = '2026-02-17T15:00:00.000Z';
const [older, newer] = ['a', 'b'].map((digit, at) => ({ buildHash: digit.repeat(64), version: `1.${at}.0` }));
const entry: RequestEntry = {
  ...{ atMs: Date.parse(now), service: 'shop', upstream: null, handledBy: 'instance', fromPeer: false },
  ...{ client: '203.0.113.9', method: 'GET', host: 'shop.example.com', path: '/', query: '' },
  ...{ status: 200, bytes: 512, durationMs: 12, kind: 'other', text: 'plain' },
};

function createLog() {
  const log = createRequestLog({ wallIso: () => now });
  const add = (change: Partial<RequestEntry>, release = newer ?? null) => log.add({ ...entry, ...change }, release);
  const read = (query: Partial<LogQuery> = {}) =>
    logPageSchema.parse(log.read({ service: 'shop', requests: true, limit: 10_000, ...query }));
  const paths = (query: Partial<LogQuery> = {}) => read(query).lines.map(({ request }) => request?.path);
  return { log, add, read, paths };
}

it('a query string leaves the host only if the query asks for it', () => {
  const { add, read } = createLog();
  add({ path: '/reset', query: 'token=s3cret' });
  expect(JSON.stringify(read())).not.toContain('s3cret');
  expect(read().lines).toMatchObject([
    { at: now, version: '1.1.0', text: '203.0.113.9 GET shop.example.com/reset 200 12ms 512B' },
  ]);
  expect(read({ queryStrings: true }).lines).toMatchObject([
    { text: expect.stringContaining('/reset?token=s3cret 200'), request: { query: 'token=s3cret' } },
  ]);
});

it("the access log has a forwarded request only on the host that served it, and marks the proxy's own responses", () => {
  const { add, read } = createLog();
  add({ handledBy: 'peer' }, null);
  add({ fromPeer: true });
  add({ handledBy: 'maintenance', status: 503 }, null);
  expect(read().lines).toMatchObject([
    { version: '1.1.0' },
    { version: '', text: expect.stringMatching(/503 .* \(maintenance\)$/) },
  ]);
});

it('the access log selects the latest requests by release and age', () => {
  const { add, paths } = createLog();
  add({ path: '/1', atMs: entry.atMs - 61_000 }, older);
  add({ path: '/2' }, older);
  add({ path: '/3' });
  expect(paths({ limit: 2 })).toEqual(['/2', '/3']);
  expect(paths({ sinceMs: 60_000 })).toEqual(['/2', '/3']);
  expect(paths({ release: older?.buildHash ?? '' })).toEqual(['/1', '/2']);
});

it('a busy service evicts only its own requests, and a follower learns how many it missed', () => {
  const { add, read, paths } = createLog();
  add({ service: 'blog' });
  add({});
  const { cursor } = read();
  for (let count = 0; count < keptRequests + 5; count++) add({ path: `/${count}` });
  expect([paths().length, paths({ service: 'blog' })]).toEqual([keptRequests, ['/']]);
  const page = read({ cursor, limit: 1 });
  expect(page).toMatchObject({ lines: [{ request: { path: '/5' } }], missed: 5, more: true });
  expect(read({ cursor: page.cursor, limit: 1 })).not.toHaveProperty('missed');
  expect(paths({ cursor: page.cursor, limit: 1 })).toEqual(['/6']);
  expect(read({ cursor: read().cursor })).toMatchObject({ lines: [], more: false });
});

it('long paths cannot grow the access log or its pages without bound', () => {
  const { add, read, paths } = createLog();
  for (let count = 0; count < 1_000; count++) add({ path: `/${count}/`.padEnd(1_000, 'x') });
  const page = read();
  expect(JSON.stringify(page).length).toBeLessThan(1_000_000);
  const all = [...paths({ cursor: page.earlier ?? '' }), ...paths()].map((path) => Number(path?.split('/')[1]));
  expect(all.length).toBeGreaterThan(page.lines.length);
  expect(all.length).toBeLessThan(500);
  expect(all).toEqual(all.map((_, at) => 1_000 - all.length + at));
});

it('a follower reads the access log from its beginning after a restart of the daemon, and a wrong cursor is refused', () => {
  const [before, after] = [createLog(), createLog()];
  const empty = before.read().cursor;
  for (const { add } of [before, after]) add({});
  expect([before.paths({ cursor: empty }), after.paths({ cursor: before.read().cursor })]).toEqual([['/'], ['/']]);
  expect(() => after.read({ cursor: 's=12;i=4' })).toThrow('invalid log cursor');
});

it('the requests of a removed service are forgotten', () => {
  const { log, add, paths } = createLog();
  for (const service of ['shop', 'blog']) add({ service });
  log.keepOnly(['blog']);
  expect([paths(), paths({ service: 'blog' })]).toEqual([[], ['/']]);
});
