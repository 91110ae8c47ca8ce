/** What each role may request about snapshots, through a real server. */
import { afterAll, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { fakeServices } from '../client/testing/services.ts';
import { fakeSnapshot } from '../client/testing/snapshots.ts';
import { fakeSession } from '../client/testing/world.ts';
import type { CallSnapshots, SnapshotAction } from '../deploy/snapshots/api.ts';
import type { ClusterError } from '../errors.ts';
import { repositoryContext } from '../ports/snapshots.ts';
import { createKeyPair, sealSecret } from '../services/secrets/seal.ts';
import { type Channel, createChannel } from './channel.ts';
import { loadProto } from './proto.ts';

const id = 'a'.repeat(16);
const task = { id, nodeId: 'n1' };
const requests: Record<SnapshotAction, object> = {
  setup: {},
  off: {},
  list: {},
  save: { id },
  test: { id },
  task,
  runAt: { ...task, when: { kind: 'latest' } },
  planRestore: {},
  restore: { ...task, snapshot: '4f1c' },
  planUndo: {},
  undo: { id },
  restoreStatus: {},
  replacedData: {},
  discard: {},
  discardDatabase: { id },
  resume: {},
  planMove: { to: 'n2' },
  move: { id, to: 'n2' },
  moveStatus: {},
  abortMove: {},
};

const roles = ['operator', 'deployer', 'viewer'] as const;
const leader = vi.fn(async (_request: object): Promise<object> => ({}));
const channels = new Map<string, Channel>();
let fixture: Fixture;

beforeAll(async () => {
  fixture = await createFixture();
  const services = fakeServices({ snapshots: leader as unknown as CallSnapshots });
  const { address } = await fixture.serve({ control: fakeSession().control, services });
  for (const role of roles)
    channels.set(role, createChannel(address, await tlsFor(fixture.ca, role, 'ann'), { connectTimeoutMs: 30_000 }));
});
beforeEach(() => void leader.mockReset());
afterAll(async () => {
  for (const channel of channels.values()) channel.close();
  await fixture.close();
});

/** Returns the answer, or the code of the error. */
async function request(role: (typeof roles)[number], action: string, fields: object): Promise<object | string> {
  const json = JSON.stringify({ action, service: 'shop', by: '', ...fields });
  return (channels.get(role) as Channel)
    .unary(loadProto().cluster.ManageSnapshots, { json }, { timeoutMs: 30_000 })
    .then(
      (answer) => JSON.parse(answer.json ?? ''),
      (error: ClusterError) => error.code,
    );
}

it.each([
  ['operator', Object.keys(requests)],
  ['deployer', ['list', 'save', 'task', 'restoreStatus', 'replacedData']],
  ['viewer', []],
] as const)('of the requests of role %s, only %j reach the leader', async (role, allowed: readonly string[]) => {
  for (const [action, fields] of Object.entries(requests))
    expect(await request(role, action, fields), action).toEqual(allowed.includes(action) ? {} : 'denied');
  expect(leader.mock.calls).toMatchObject(allowed.map((action) => [{ action }]));
});

it('only an operator makes a host open another repository', async () => {
  const recipient = createKeyPair().publicKey;
  const access = { repository: '/srv/other', keys: sealSecret(repositoryContext('shop'), 'keys', '{}', [recipient]) };
  expect(await request('operator', 'list', { access })).toEqual({});
  expect(await request('deployer', 'list', { access })).toBe('denied');
});

it("a deployer gets the result of a save, but not that of a restore's task", async () => {
  const saved = { state: 'succeeded', result: { snapshot: fakeSnapshot, notes: [] } };
  leader.mockResolvedValue(saved);
  expect(await request('deployer', 'task', task)).toEqual(saved);
  leader.mockResolvedValue({ state: 'succeeded', result: { secrets: ['sealed'], certificates: [], notes: [] } });
  expect(JSON.stringify(await request('operator', 'task', task))).toContain('sealed');
  expect(JSON.stringify(await request('deployer', 'task', task))).not.toContain('sealed');
});
