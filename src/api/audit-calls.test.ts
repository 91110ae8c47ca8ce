/** Tests which calls a real gRPC server audits, and what happens when the audit log is not writable. */
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { auditInMemory } from '../../test/support/audit.ts';
import { createFixture, type Fixture, methodRoles, tlsFor } from '../../test/support/grpc-fixture.ts';
import type { AuditEvent } from '../agent/audit/line.ts';
import { ClusterError } from '../errors.ts';
import { createChannel } from './channel.ts';
import { GrpcClientPool } from './client-pool.ts';
import type { Role } from './identity.ts';
import { methodRules } from './methods.ts';
import { loadProto } from './proto.ts';

const hash = 'a'.repeat(64);
const proto = loadProto();
const events: AuditEvent[] = [];
let full = false;
let done: string[] = [];
let fixture: Fixture;
let address = '';
const closers: (() => void)[] = [];

beforeAll(async () => {
  fixture = await createFixture();
  const audit = auditInMemory(events);
  const write = async (event: AuditEvent): Promise<void> => {
    if (full) throw new ClusterError('refused', 'this node cannot write its audit');
    await audit.write(event);
  };
  const control = {
    setQuarantine: async () => void done.push('quarantine'),
    controlUpdate: async (_: string, action: string) => void done.push(action) as never,
    status: async () => ({}) as never,
  };
  const server = await fixture.serve({ audit: { ...audit, write }, control });
  address = server.address;
}, 120_000);
afterAll(async () => {
  for (const close of closers) close();
  await fixture.close();
});
beforeEach(() => {
  events.length = 0;
  full = false;
  done = [];
});

async function as(role: Role, name: string) {
  const channel = createChannel(address, await tlsFor(fixture.ca, role, name));
  closers.push(channel.close);
  return channel;
}
const timeoutMs = 60_000;
const written = (count: number) => expect.poll(() => events.length, { timeout: timeoutMs }).toBe(count);

it('a change is audited before and after it runs, with the caller, address and purpose', async () => {
  const ann = await as('deployer', 'ann');
  await ann.unary(proto.cluster.GetStatus, {}, { timeoutMs });
  await ann.unary(proto.cluster.SetQuarantine, { buildHash: hash, quarantined: true, why: 'leaks' }, { timeoutMs });
  await written(2);
  const line = {
    who: 'deployer/ann',
    fingerprint: expect.stringMatching(/^[0-9a-f]{64}$/),
    peer: expect.stringMatching(/^127\.0\.0\.1:\d+$/),
    method: 'SetQuarantine',
    what: `quarantine of ${hash}: leaks`,
    call: events[0]?.call,
  };
  expect(events).toEqual([
    { ...line, outcome: 'begun' },
    { ...line, outcome: 'done' },
  ]);
});

it('every denied call is audited', async () => {
  const tv = await as('viewer', 'tv');
  await expect(tv.unary(proto.cluster.SetQuarantine, { buildHash: hash }, { timeoutMs })).rejects.toThrow();
  await written(1);
  expect(events[0]).toMatchObject({ who: 'viewer/tv', method: 'SetQuarantine', outcome: 'denied' });
});

it("the audit log has a command's arguments and outcome, but not its environment, input or secrets", async () => {
  const pool = new GrpcClientPool({ tls: fixture.operator });
  closers.push(() => pool.closeAll());
  const task = {
    argv: ['sh', '-c', 'exit 7', '--token', 'hunter1'],
    env: { A: 'hunter2' },
    stdin: Buffer.from('hunter3'),
  };
  await pool.getConnection(address).executeTask({ ...task, timeoutMs });
  await written(2);
  expect(events).toMatchObject([{ what: 'sh -c "exit 7" --token ***', outcome: 'begun' }, { outcome: 'exit 7' }]);
  expect(JSON.stringify(events)).not.toContain('hunter');
});

it("an unwritable audit log blocks changes, except stops, rollbacks and the leader's commands", async () => {
  full = true;
  const ann = await as('operator', 'ann');
  const steer = (action: string) => ann.unary(proto.cluster.ControlUpdate, { updateId: 'u-1', action }, { timeoutMs });
  await expect(
    ann.unary(proto.cluster.SetQuarantine, { buildHash: hash, quarantined: true }, { timeoutMs }),
  ).rejects.toMatchObject({ code: 'refused', message: 'this node cannot write its audit' });
  await expect(steer('resume')).rejects.toMatchObject({ code: 'refused' });
  expect(done).toEqual([]);
  await steer('abort');
  expect(done).toEqual(['abort']);
  const pool = new GrpcClientPool({ tls: fixture.node });
  closers.push(() => pool.closeAll());
  const commit = ['claudecluster', 'node', 'commit', '--update', 'u-1', '--epoch', '3'];
  await expect(pool.getConnection(address).executeTask({ argv: commit, timeoutMs })).resolves.toMatchObject({
    exitCode: 0,
  });
  const rollback = ['claudecluster', 'node', 'rollback'];
  const operator = new GrpcClientPool({ tls: fixture.operator });
  closers.push(() => operator.closeAll());
  const rollbackResult = operator.getConnection(address).executeTask({ argv: rollback, timeoutMs });
  await expect(rollbackResult).resolves.toMatchObject({ exitCode: 0 });
});

it('every gRPC method is classified as audited or read-only', () => {
  const readOnlyMethods =
    /Health|ServerReflection|\/(Get|List|Watch|Plan|Check|Read|Report|Survey|Ask)[A-Z]\w+$|\/(Tunnel|Attach)$/;
  const changes = new Map([...methodRules].filter(([, { audit }]) => audit !== 'read-only'));
  const unknown = [...methodRoles.keys()].filter((path) => !readOnlyMethods.test(path) && !changes.has(path));
  expect(unknown).toEqual([]);
});
