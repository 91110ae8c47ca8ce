/** The leader and its ACME client against a model of Let's Encrypt. A sleep only moves the clock, which both share. */
import { expect, it, onTestFinished } from 'vitest';
import { createAcme } from '../../src/adapters/acme.ts';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { domainPki } from '../../src/daemon/certificates/domain-pki.ts';
import { dayMs } from '../../src/deploy/domains/certificates/plan-certificate.ts';
import { type Behaviour, refusal, startBoulder } from '../support/boulder.ts';
import { certificateCluster } from '../support/certificate-leader.ts';
import { fakeCertificatePorts } from '../support/fake-certificates.ts';
import { waitFor } from '../support/wait.ts';

const domain = 'shop.example';
const startMs = Date.UTC(2026, 0, 1);

async function start(behaviour: Behaviour, email?: string) {
  let ms = startMs;
  const sleep = async (forMs: number): Promise<void> => {
    ms += forMs;
  };
  const clock = { ...systemClock, nowMs: () => ms, wallIso: () => new Date(ms).toISOString(), sleep };
  const ca = await startBoulder(domain, () => ms, behaviour);
  const fakes = fakeCertificatePorts(clock);
  const cluster = await certificateCluster(clock, () => ({
    ...fakes,
    pki: { ...fakes.pki, createVoterKey: domainPki.createVoterKey },
    acme: (account, signal) => createAcme(account, signal, {}),
  }));
  const { certificates, epoch, tend, stop } = cluster.elect();
  onTestFinished(ca.stop);
  onTestFinished(stop);
  await certificates.change({ do: 'configure', settings: { ...ca.settings, email } }, epoch);

  /** Lets the time pass, and returns the next failure, or nothing for a new certificate. */
  const attempt = async (afterMs = 0) => {
    const before = await cluster.recordOf(domain);
    ms += afterMs;
    const hasEnded = async () => {
      tend(domain);
      const { certificate, failure } = await cluster.recordOf(domain);
      const isNew = certificate?.id !== before.certificate?.id && certificate?.askAtMs !== 0;
      return (failure === undefined ? isNew : failure.atMs !== before.failure?.atMs) && { failure };
    };
    return (await waitFor('a certificate or a failure', hasEnded, { timeoutMs: 30_000, everyMs: 20 })).failure;
  };
  const statusesOf = (resource: string): number[] => ca.requestsTo(resource).map(({ status }) => status);
  const renew = () => certificates.change({ do: 'renew', service: 'shop', domain }, epoch);
  return { ...ca, attempt, statusesOf, renew };
}

it('a slow validation is started once, and a slow signature is awaited as the CA asks', async () => {
  const { attempt, statusesOf, requestsTo } = await start({ validationMs: 700, signingMs: 5_000 });
  expect(await attempt()).toBeUndefined();
  expect([statusesOf('challenge'), statusesOf('finalize')]).toEqual([[200], [200]]);
  const sinceFinalize = requestsTo('order').map(({ atMs }) => atMs - (requestsTo('finalize')[0]?.atMs ?? 0));
  expect(sinceFinalize.filter((ms) => ms > 0)).toEqual([3_000, 6_000]);
});

it.each(['key', 'order', 'authorization', 'challenge', 'finalize', 'recheck', 'certificate'])(
  'the first order succeeds although the replica for "%s" lags',
  async (resource) => {
    const { attempt, orders } = await start({ lagMs: { [resource]: 1_500 } });
    expect([await attempt(), orders.length]).toEqual([undefined, 1]);
  },
);

it('an order that still looks ready is not finalized again, which would fail it', async () => {
  const { attempt, statusesOf } = await start({ lagMs: { order: 5_000, finalize: 5_000 } });
  expect([await attempt(), statusesOf('finalize')]).toEqual([undefined, [200]]);
});

it('an order whose finalization got no answer is left alone until the replicas have it', async () => {
  const { attempt, statusesOf } = await start({ loses: 'finalize', lagMs: { order: 5_000, finalize: 5_000 } });
  expect(await attempt()).toMatchObject({ refusals: 0 });
  expect([await attempt(2_000), statusesOf('finalize')]).toEqual([undefined, [200]]);
});

it('a challenge that is answered again after a lost answer gets 409, and the order continues', async () => {
  const { attempt, statusesOf } = await start({ validationMs: 3_000, loses: 'challenge' });
  expect(await attempt()).toMatchObject({ refusals: 0 });
  expect([await attempt(2_000), statusesOf('challenge')]).toEqual([undefined, [200, 409]]);
});

it('an order outlasts the polling, and is replaced once the CA has forgotten it', async () => {
  const behaviour = { signingMs: Infinity };
  const { attempt, orders } = await start(behaviour);
  expect(await attempt()).toMatchObject({ refusals: 0, seen: 'the CA has not completed the order yet' });
  expect(await attempt(8 * dayMs)).toMatchObject({ refusals: 1, next: expect.not.stringContaining('port 80') });
  behaviour.signingMs = 0;
  expect([await attempt(120_000), orders.length]).toEqual([undefined, 2]);
});

it.each([
  ['connection', 'port 80'],
  ['caa', 'CAA records'],
])('a validation that fails with "%s" shows that reason, even if it arrives late', async (failsWith, advice) => {
  const { attempt } = await start({ failsWith, lagMs: { authorization: 700 }, validationMs: 500 });
  const [seen, next] = [`the CA ended the order: ${failsWith}: details`, expect.stringContaining(advice)];
  expect(await attempt()).toMatchObject({ refusals: 1, seen, next });
});

it('a renewal with an expired nonce and a lost answer reuses its order and the authorization', async () => {
  const behaviour: Behaviour = {};
  const { attempt, renew, statusesOf, orders, nonces } = await start(behaviour);
  await attempt();
  behaviour.loses = 'new';
  nonces.clear();
  await renew();
  await attempt();
  expect(await attempt(2_000)).toBeUndefined();
  expect([statusesOf('new'), statusesOf('challenge')]).toEqual([[201, 400, 201, 409, 201], [200]]);
  expect(orders.map(({ replaces }) => replaces)).toEqual([undefined, expect.any(String)]);
});

it('a contact address that the CA refuses does not prevent the account', async () => {
  const { attempt } = await start({}, 'ops@example.com');
  expect(await attempt()).toBeUndefined();
});

const inTwoHours = new Date(startMs + 7_200_000).toUTCString();
it.each([
  ['account', 429, inTwoHours],
  ['new', 429, '7200'],
  ['challenge', 503, inTwoHours],
  ['finalize', 503, '7200'],
])('"%s" is repeated after HTTP %d with Retry-After: %s', async (resource, status, value) => {
  const next = { [resource]: refusal(status, 'rateLimited', { 'retry-after': value }) };
  const { attempt, renew, orders } = await start({ next });
  const failure = await attempt();
  const retryAtMs = (failure?.atMs ?? 0) + 7_200_000;
  expect(failure).toMatchObject({ refusals: 0, retryAtMs, next: expect.stringContaining('limit') });
  await expect(renew()).rejects.toThrow('no request before');
  expect([await attempt(7_200_000), orders.length]).toEqual([undefined, 1]);
});

it('a short Retry-After at any request is no failure', async () => {
  const busy = refusal(503, 'rateLimited', { 'retry-after': '5' });
  const resources = ['directory', 'nonce', 'account', 'order', 'authorization', 'challenge', 'finalize', 'certificate'];
  const next = Object.fromEntries(resources.map((resource) => [resource, busy]));
  const { attempt, requestsTo } = await start({ next: { ...next, new: refusal(429, '', { 'retry-after': '0' }) } });
  expect(await attempt()).toBeUndefined();
  for (const [first, second] of resources.map(requestsTo)) expect(second?.atMs).toBe((first?.atMs ?? 0) + 5_000);
});
