import { expect, it } from 'vitest';
import { parseEntry } from './access-log.ts';
import { talliesOf } from './counters.ts';

type Row = Record<string, number>;
const columns = ['scur', 'stot', 'hrsp_2xx', 'hrsp_5xx', 'hrsp_other'];

it.each<[string, Record<string, Row>, number, number]>([
  ['an open request', { BACKEND: { stot: 1, scur: 1 } }, 0, 0],
  ['a request that ends while HAProxy reads its counters', { BACKEND: { stot: 1 } }, 0, 0],
  ['a client that leaves at once', { BACKEND: { stot: 1, hrsp_other: 1 } }, 0, 0],
  ['a request that another server has failed', { BACKEND: { stot: 1, hrsp_5xx: 1 }, again: { hrsp_5xx: 1 } }, 0, 0],
  ['a GET that succeeds', { BACKEND: { stot: 1, hrsp_2xx: 1 }, app: { hrsp_2xx: 1 } }, 1, 0],
  ["the proxy's own 502", { BACKEND: { stot: 1, hrsp_5xx: 1 } }, 1, 1],
])("the proxy's counters tell whether %s is a failure", (_, rows, requests, failures) => {
  const lines = Object.entries(rows).map(([name, row]) => ['shop.web.1', name, ...columns.map((one) => row[one])]);
  const csv = [['# pxname', 'svname', ...columns], ...lines, ['shop.web.1.up', 'BACKEND']].join('\n');
  expect(talliesOf(csv)).toEqual({ shop: { 'web.1': { requests, failures } } });
});

it.each([
  ['shop.web app - -- 200', { handledBy: 'instance', upstream: 'web', status: 200, path: '/?[2J', query: 'a' }],
  ['shop.web app 1 CH 400', { fromPeer: true, status: 499 }],
  ['shop.web app - CD 400', { status: 499 }],
  ['shop.web app - CD 200', { status: 200 }],
  ['shop.peers 1.b - -- 500', { handledBy: 'peer', upstream: null }],
  ['shop.peers 1.b - SC 503', { handledBy: 'unavailable' }],
  ['shop.web again - -- 200', null],
])('the line %s of the access log is understood, and loses its control characters', (middle, entry) => {
  const line = `1 shop ${middle} 9 5 ::1 shop.test GET /\x1b[2J ?a`.replaceAll(' ', '\t');
  expect(parseEntry(line)).toEqual(entry && expect.objectContaining(entry));
});
