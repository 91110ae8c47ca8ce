/** Revoked certificates on real connections to a real server. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { createChannel } from './channel.ts';
import { loadProto } from './proto.ts';
import { createRevoked, type Revoked } from './revoked.ts';
import type { Tls } from './tls.ts';
import { fingerprint } from './trust.ts';

const proto = loadProto();
const timeoutMs = 60_000;
const logger = { warn: () => undefined };
let fixture: Fixture;
let revoked: Revoked;
let address = '';
const closers: (() => void)[] = [];
beforeAll(async () => {
  fixture = await createFixture();
  revoked = createRevoked(join(fixture.base, 'revoked.json'), logger);
  ({ address } = await fixture.serve({ revoked }));
}, 120_000);
afterAll(async () => {
  for (const close of closers) close();
  await fixture.close();
});

function caller(tls: Tls) {
  const channel = createChannel(address, tls);
  closers.push(channel.close);
  return { channel, look: () => channel.unary(proto.agent.HealthCheck, {}, { timeoutMs }) };
}
const entry = {
  fingerprint: '',
  name: '',
  ofNode: false,
  until: '2999-01-01T00:00:00Z',
  by: 'bob',
  why: 'laptop lost',
};
const now = () => new Date(Date.now() + 1_000).toISOString();

it("a revocation ends the certificate's active calls and refuses new ones, without affecting other callers", async () => {
  const tls = await tlsFor(fixture.ca, 'operator', 'ann');
  const [ann, other] = [caller(tls), caller(fixture.operator)];
  await Promise.all([ann.look(), other.look()]);
  const argv = ['sleep', '1000'];
  const task = { argv, cwd: '', env: {}, timeoutMs: 0, stdin: new Uint8Array() };
  const call = await ann.channel.serverStream(proto.agent.ExecuteTask, task, { timeoutMs });
  const ended = new Promise<number>((done) => call.once('status', ({ code }) => done(code)));
  call.on('error', () => undefined).resume();
  await expect.poll(() => fixture.tasks.running(), { timeout: timeoutMs }).toBe(1);
  revoked.learn([{ ...entry, fingerprint: fingerprint(String(tls.cert)), at: now() }]);
  expect(await ended).not.toBe(0);
  await expect(ann.look()).rejects.toMatchObject({ code: 'denied', message: expect.stringContaining('revoked') });
  await other.look();
});

it("revoking a user's name covers earlier certificates, but not later ones or a node of that name", async () => {
  const tls = await tlsFor(fixture.ca, 'operator', 'cid');
  const node = caller(await tlsFor(fixture.ca, 'node', 'cid'));
  revoked.learn([{ ...entry, name: 'cid', at: now() }]);
  await expect(caller(tls).look()).rejects.toMatchObject({ code: 'denied' });
  await node.look();
  revoked.learn([{ ...entry, name: 'cid', at: new Date(Date.now() - 3_600_000).toISOString() }]);
  await caller(tls).look();
});

it('revocations survive a restart without contacting the cluster', async () => {
  revoked.learn([{ ...entry, name: 'dan', at: now() }]);
  const again = createRevoked(join(fixture.base, 'revoked.json'), logger);
  const { address: other } = await fixture.serve({ revoked: again });
  const channel = createChannel(other, await tlsFor(fixture.ca, 'viewer', 'dan'));
  closers.push(channel.close);
  await expect(channel.unary(proto.agent.HealthCheck, {}, { timeoutMs })).rejects.toMatchObject({ code: 'denied' });
});

it('a revoked node learns from the refusal whether the cluster was recovered without it', async () => {
  const callers = { now: async () => null, member: async () => null };
  const rights = { callers, isInstalled: true, generation: () => '2-aaaaaaaa' };
  const { address: refounded } = await fixture.serve({ revoked, rights });
  revoked.learn([{ ...entry, name: 'n9', ofNode: true, at: now() }]);
  const channel = createChannel(refounded, await tlsFor(fixture.ca, 'node', 'n9'));
  closers.push(channel.close);
  const refusal = { code: 'denied', detail: { founding: '2-aaaaaaaa' } };
  await expect(channel.unary(proto.agent.HealthCheck, {}, { timeoutMs })).rejects.toMatchObject(refusal);
});
