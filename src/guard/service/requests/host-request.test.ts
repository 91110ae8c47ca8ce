import { expect, it } from 'vitest';
import { messageSchema } from '../../../supervisor/services/protocol.ts';
import { parseHostRequest, parseQueueRequest } from './host-request.ts';

const activate = {
  verb: 'activate',
  release: 'a'.repeat(64),
  updateId: 'd-1',
  epoch: 3,
  trialMs: 9_000,
  healthTimeoutMs: 5_000,
  bootsMax: 3,
  secrets: 'b'.repeat(16),
};

it('root refuses a field of a newer daemon, and the service supervisor drops it', () => {
  const request = { ...activate, added: true };
  expect(parseQueueRequest(JSON.stringify(activate))).toEqual(activate);
  expect(parseQueueRequest(JSON.stringify(request))).toBe('it has an unknown field');
  const message = { cmd: 'request', service: 'shop', keepReleases: 3 };
  expect(messageSchema.parse({ ...message, request })).toEqual({ ...message, request: activate });
  expect(messageSchema.safeParse({ ...message, request: { verb: 'activate' } }).success).toBe(false);
});

it.each([{}, { verb: 'data' }, { verb: 'constructor' }, { verb: ['remove'] }, { ...activate, release: '../x' }])(
  'the service supervisor refuses the request %j',
  (request) => expect(parseHostRequest(request)).toBeNull(),
);

const build = { verb: 'start-build', id: 'c'.repeat(16), secrets: '', names: ['NPM_TOKEN'], timeoutMs: 60_000 };

it('root accepts a build with names and numbers', () => {
  for (const request of [build, { ...build, memoryBytes: 1 << 30 }, { verb: 'stop-build', id: build.id }])
    expect(parseQueueRequest(JSON.stringify(request))).toEqual(request);
});

it.each([{ script: 'make' }, { id: '../x' }, { names: ['A B'] }, { names: 'A' }, { memoryBytes: '1G\nUser=root' }])(
  'root refuses a build with %j',
  (fields) => expect(parseQueueRequest(JSON.stringify({ ...build, ...fields }))).toBeTypeOf('string'),
);

const share = { verb: 'share', updateId: 'd-1', epoch: 3, incarnation: 'i', percent: 10 };

it("root accepts the previous release's last hour with a trial and with a share", () => {
  for (const request of [activate, share].map((one) => ({ ...one, judge: true, before: { requests: 9, failures: 1 } })))
    expect(parseQueueRequest(JSON.stringify(request))).toEqual(request);
});

it.each([
  { percent: 100 },
  { percent: '10 x' },
  { before: null },
  { before: { requests: 1, failures: 2 } },
  { before: { requests: 1, failures: 0, more: 'text' } },
])('root refuses a share with %j', (fields) =>
  expect(parseQueueRequest(JSON.stringify({ ...share, ...fields }))).toBeTypeOf('string'),
);
