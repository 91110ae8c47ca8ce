import { expect, it } from 'vitest';
import { whenAborted } from '../base/signals.ts';
import { fakeServiceDetail, fakeServices } from '../client/testing/services.ts';
import { fakeSnapshot, fakeSnapshotsView } from '../client/testing/snapshots.ts';
import { fakeClock, fakeSession } from '../client/testing/world.ts';
import type { CallSnapshots, SnapshotRequest, SnapshotsView } from '../deploy/snapshots/api.ts';
import { ClusterError } from '../errors.ts';
import { connectClient } from './testing/client.ts';

const shop = { service: 'shop' };
const state = fakeSnapshotsView({}, { problem: 'the bucket is full' });
const saved = { state: 'succeeded', result: { snapshot: fakeSnapshot, notes: [] } };

async function connect(answer: (request: SnapshotRequest) => unknown, view: SnapshotsView | null = state) {
  const requests: SnapshotRequest[] = [];
  const snapshots = async (request: SnapshotRequest): Promise<unknown> => {
    requests.push(request);
    if (request.action !== 'save') return answer(request);
    const hosts = request.nodeId === undefined ? ['n1', 'n2'] : [request.nodeId];
    return { tasks: hosts.map((nodeId) => ({ id: request.id, nodeId })) };
  };
  const show = async () => fakeServiceDetail(view === null ? { lacksSnapshots: true } : { snapshots: view });
  const services = fakeServices({ show, snapshots: snapshots as CallSnapshots });
  // Time limits pass only while a test lets them.
  const limits = { pass: false };
  const clock = fakeClock();
  const sleep: typeof clock.sleep = (ms, signal) =>
    signal && ms > 250 && !limits.pass ? whenAborted(signal) : clock.sleep(ms, signal);
  return { ...(await connectClient(fakeSession({}, { services }), { ...clock, sleep })), requests, limits };
}

it('list_snapshots returns the state and the newest snapshots, and counts the others', async () => {
  const { call, requests } = await connect(() => ({ snapshots: Array(12).fill(fakeSnapshot) }));
  const { output, text } = await call('list_snapshots', shop);
  expect(output).toEqual({ ...shop, state, snapshots: Array(10).fill(fakeSnapshot), total: 12 });
  expect(text).toContain('The latest snapshot on n2 failed: the bucket is full');
  expect(text).toContain('2 older ones are not shown');
  expect((await call('list_snapshots', { ...shop, limit: 0 })).output).toEqual({ ...shop, state });
  expect(requests).toHaveLength(1);
});

it.each([
  ['is denied', () => Promise.reject(new ClusterError('denied', 'viewer tv may not')), 'viewer tv may not'],
  ['hangs', () => new Promise(() => {}), 'no host has read the repository within 45s'],
])('list_snapshots still returns the state if the list %s', async (_, answer, listProblem) => {
  const { call, limits } = await connect(answer);
  limits.pass = true;
  expect(await call('list_snapshots', shop)).toMatchObject({ isError: false, output: { state, listProblem } });
});

it('list_snapshots says that snapshots are off, and lists the local copies', async () => {
  const copy = { ...fakeSnapshot, local: true };
  const { call } = await connect(() => ({ snapshots: [copy] }), null);
  const { output, text } = await call('list_snapshots', shop);
  expect(output).toMatchObject({ state: null, snapshots: [copy] });
  expect(text).toContain('claudecluster snapshots setup shop');
});

it('save_snapshot saves on the named host, in the name of the agent', async () => {
  const { call, requests } = await connect(() => saved);
  const { output, text, isError } = await call('save_snapshot', { ...shop, node: 'n2' });
  expect([isError, output]).toEqual([false, { ...shop, tasks: [{ id: expect.any(String), nodeId: 'n2', ...saved }] }]);
  expect(text).toContain('Saved snapshot 4f1c09ab of shop on n2');
  expect(requests[0]).toMatchObject({ action: 'save', nodeId: 'n2', by: 'mcp:op@host' });
});

it('a save that outlasts the call returns the call that waits for it, and that starts no second one', async () => {
  let status: object = { state: 'running' };
  const { call, requests, limits } = await connect(() => status);
  limits.pass = true;
  const first = await call('save_snapshot', shop);
  expect(first).toMatchObject({ isError: false, output: { tasks: [status, status] } });
  const { next } = first.output as { next: string };
  status = saved;
  limits.pass = false;
  const { output } = await call('save_snapshot', JSON.parse(next.replace('save_snapshot ', '')));
  expect(output).toMatchObject({ tasks: ['n1', 'n2'].map((nodeId) => ({ nodeId, ...saved })) });
  expect(output).not.toHaveProperty('next');
  expect(requests.filter(({ action }) => action === 'save')).toHaveLength(1);
});

it.each([
  [{ state: 'failed', why: 'the bucket is full', next: 'enlarge it' }, /failed: the bucket is full\nNext: enlarge it/],
  [{ state: 'none' }, /did not start/],
])('save_snapshot is an error if a host reports %j', async (status, said) => {
  const { call } = await connect(() => status);
  const result = await call('save_snapshot', { ...shop, node: 'n1' });
  expect(result).toMatchObject({ isError: true, text: expect.stringMatching(said) });
});

it('no tool restores, and the tools for snapshots take no action as an argument', async () => {
  const { tools, call, requests } = await connect(() => saved);
  expect(tools.filter(({ name }) => /restore|undo|discard/.test(name))).toEqual([]);
  for (const name of ['list_snapshots', 'save_snapshot'])
    expect((await call(name, { ...shop, action: 'restore' })).isError).toBe(true);
  expect(requests).toEqual([]);
});
