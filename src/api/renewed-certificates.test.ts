/** Tests that clients and servers pick up renewed certificates without closing open connections. */
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { issueCert } from './ca.ts';
import { createChannel } from './channel.ts';
import { loadProto } from './proto.ts';
import { tlsFromPem } from './tls.ts';
import { lifetimeOf, renewalMs } from './validity.ts';

const proto = loadProto();
const timeoutMs = 60_000;
let fixture: Fixture;
beforeAll(async () => {
  fixture = await createFixture();
}, 120_000);
afterAll(() => fixture.close());

/** A certificate that expired an hour ago. */
async function expiredTls(name: string) {
  const now = new Date(Date.now() - 7_200_000);
  const issued = await issueCert(fixture.ca, { role: 'node', name, days: 1 / 24, now });
  return tlsFromPem({ ca: fixture.ca.certPem, cert: issued.certPem, key: issued.keyPem });
}

it('an existing client presents its renewed certificate on its next connection', async () => {
  const { address } = await fixture.serve();
  const tls = await expiredTls('n2');
  const channel = createChannel(address, tls);
  const checkHealth = () => channel.unary(proto.agent.HealthCheck, {}, { timeoutMs });
  await expect(checkHealth()).rejects.toMatchObject({ code: 'unavailable' });
  Object.assign(tls, await tlsFor(fixture.ca, 'node', 'n2'));
  await expect.poll(() => checkHealth().catch(() => null), { timeout: timeoutMs }).not.toBeNull();
  channel.close();
});

it('a server presents its renewed certificate on new connections, and keeps open ones', async () => {
  const tls = await tlsFor(fixture.ca, 'node', 'n1');
  const { address } = await fixture.serve({ tls });
  const channel = createChannel(address, await tlsFor(fixture.ca, 'node', 'n2'));
  const checkHealth = () => channel.unary(proto.agent.HealthCheck, {}, { timeoutMs });
  await checkHealth();
  const shown = (): Promise<string> =>
    new Promise((done, fail) => {
      const { ca, cert, key } = fixture.operator;
      const [host, port] = address.split(':');
      const socket = connect({ host, port: Number(port), ca, cert, key, ALPNProtocols: ['h2'] }, () => {
        done(socket.getPeerCertificate().fingerprint256);
        socket.destroy();
      });
      socket.once('error', fail);
    });
  const before = await shown();
  Object.assign(tls, await tlsFor(fixture.ca, 'node', 'n1'));
  expect(await shown()).not.toBe(before);
  await checkHealth();
  channel.close();
});

it.each([120_000, 30 * 86_400_000])(
  'a certificate with a lifetime of %d ms is renewed after at least half of it',
  async (lifeMs) => {
    const now = new Date(Math.floor(Date.now() / 1_000) * 1_000);
    const { certPem } = await issueCert(fixture.ca, { role: 'node', name: 'n1', days: lifeMs / 86_400_000, now });
    const life = lifetimeOf(certPem);
    expect(life).toMatchObject({ issuedMs: now.getTime(), endsMs: now.getTime() + lifeMs });
    const part = (lot: number) => (renewalMs(life, lot) - life.issuedMs) / lifeMs;
    expect([part(0), part(1)]).toEqual([0.5, expect.closeTo(0.66)]);
  },
);
