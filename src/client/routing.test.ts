/** A client outside the cluster's network, with real TLS. The leader n1 advertises an address that leads nowhere. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { forwardPort, startProxy } from '../../test/support/gateways.ts';
import { createFixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import type { Role } from '../api/identity.ts';
import type { SessionOwner } from '../cluster/members/client-requests.ts';
import { ClusterError } from '../errors.ts';
import type { Transfer } from '../ports/transfer.ts';
import { connectSession } from './connect.ts';
import { fakeStatus } from './testing/documents.ts';
import { fakeDeployment, fakeServices } from './testing/services.ts';

const rollback = { service: 'shop', action: 'rollback', by: '' } as const;
const page = { lines: [], cursor: 'of n1', more: false };
const query = { service: 'shop', limit: 1 };
/** Only the test's proxy knows this name, and no certificate has it. */
const publicName = 'deploy.invalid:443';

async function world() {
  const fixture = await createFixture();
  onTestFinished(fixture.close);
  const advertised = await forwardPort();
  const leader = { nodeId: 'n1', address: advertised.address };
  const control = {
    status: async () => fakeStatus(),
    openSession: async (_: unknown, { services }: SessionOwner) => ({ certificate: `for ${services}` }),
  };
  const n1 = await fixture.serve({
    control,
    services: fakeServices({ start: async ({ by }) => fakeDeployment({ startedBy: by }) }),
    nodeServices: { logs: async () => page },
  });
  const n2 = await fixture.serve({
    tls: await tlsFor(fixture.ca, 'node', 'n2'),
    control,
    services: fakeServices({ start: () => Promise.reject(new ClusterError('not-leader', 'ask n1', { leader })) }),
    addressOf: async () => n1.address,
  });
  const connect = async (settings: object, env = {}, role: Role = 'app-deployer') => {
    const { ca, cert, key } = await tlsFor(fixture.ca, role, 'ci');
    const file = join(fixture.base, 'ci.yaml');
    writeFileSync(file, stringify({ ...settings, tls: { ca: String(ca), cert: String(cert), key: String(key) } }));
    const deps = { env, clock: jumpingClock(), transfer: {} as Transfer, warn: () => {} };
    const session = await connectSession(file, deps);
    onTestFinished(session.close);
    return session;
  };
  return { advertised, leader, voter: n2.address, connect, proxy: await startProxy({ [publicName]: n2.address }) };
}

it.each([
  ['app-deployer', {}],
  ['deployer', { relay: true }],
] as const)('role %s with %j reaches the leader through a proxy and one other voter', async (role, settings) => {
  const { advertised, leader, connect, proxy } = await world();
  const session = await connect({ addresses: [publicName], ...settings }, { HTTPS_PROXY: proxy.url }, role);
  expect(await session.services.start(rollback)).toMatchObject({ startedBy: `${role}/ci` });
  expect(await session.serviceLogs(leader, query)).toEqual(page);
  expect(advertised.received()).toBe(0);
});

it('a relayed client skips an unreachable address, and takes the next one when its relay fails', async () => {
  const { leader, connect, voter } = await world();
  const [dead, first, second] = [await forwardPort(), await forwardPort(voter), await forwardPort(voter)];
  const session = await connect({ addresses: [dead.address, first.address, second.address] });
  await session.services.start(rollback);
  expect(second.received()).toBe(0);
  first.close();
  await session.endpoints();
  expect(await session.serviceLogs(leader, query)).toEqual(page);
});

it.each([
  ['an address in NO_PROXY', 'app-deployer', '127.0.0.0/8'],
  ['a configuration without `relay`', 'operator', ''],
] as const)('%s bypasses the proxy', async (_, role, NO_PROXY) => {
  const { connect, proxy, voter } = await world();
  const session = await connect({ addresses: [voter] }, { HTTPS_PROXY: proxy.url, NO_PROXY }, role);
  await session.endpoints();
  expect(proxy.received()).toBe(0);
});

it("a proxy's refusal names the proxy and its status, but never the password", async () => {
  const { connect, proxy } = await world();
  const errorWith = (HTTPS_PROXY: string): Promise<string> =>
    connect({ addresses: [publicName] }, { HTTPS_PROXY })
      .then((session) => session.endpoints())
      .then(String, JSON.stringify);
  const wrong = await errorWith(`http://ci:hunter2@${proxy.address}`);
  const invalid = await errorWith(`socks5://ci:hunter2@${proxy.address}`);
  expect(wrong).toContain(`${publicName} (through the proxy ${proxy.address})`);
  expect(wrong).toContain('HTTP 407');
  expect(invalid).toContain('https_proxy is not the address of an HTTP proxy');
  expect(wrong + invalid).not.toContain('hunter2');
});

it('neither a proxy nor a relay can substitute another node', async () => {
  const { connect, proxy, leader } = await world();
  const expecting = (nodeId: string) =>
    connect({ addresses: [publicName], nodes: [nodeId] }, { https_proxy: proxy.url });
  await expect((await expecting('n1')).endpoints()).rejects.toThrow('the server is n2, not n1');
  const logs = (await expecting('n2')).serviceLogs({ ...leader, nodeId: 'n3' }, query);
  await expect(logs).rejects.toThrow('the server is n1, not n3');
});

it('an app-deployer renews its certificate without the right to read the status', async () => {
  const { connect, voter } = await world();
  const { control } = await connect({ addresses: [voter] });
  const claimed = { role: 'operator', name: 'ci', fingerprint: '', services: ['blog'] };
  expect(await control.openSession({ csr: 'x', renews: true }, claimed)).toEqual({ certificate: 'for shop' });
});
