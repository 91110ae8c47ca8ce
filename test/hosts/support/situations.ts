/** The situations in which no request to a domain may fail. They are the same on one host and on three. */
import { afterAll, expect, it } from 'vitest';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import { type Hosts, statusOf, waitUntilHealthy } from './cluster.ts';
import {
  behindProxy,
  expectNoFailure,
  neverHealthy,
  renewCertificate,
  runningSlots,
  type Site,
  strayRequests,
  versionsIn,
  waitForSite,
} from './domains.ts';
import type { Host } from './host.ts';
import {
  change,
  deploy,
  deployGood,
  expectCommitted,
  openGate,
  setSecret,
  waitForResult,
  waitForStart,
  writeApp,
} from './services.ts';
import type { Tally } from './traffic.ts';

export interface Setting extends Pick<Hosts, 'fleet'> {
  /** The hosts of both services. */
  nodes(): Host[];
  /** That of the service `shop`, which is deployed. */
  site(): Site;
  /** The domain of another service with the same CA. Its WebSockets must stay open. */
  other: string;
}

/** The seven situations together send at least 21,000 requests. */
const load = { atLeast: 3_000, perSecond: 100 };

export function testSituations({ fleet, nodes, site, other }: Setting): void {
  const first = (): Host => nodes()[0] as Host;
  const tallies: Tally[] = [];
  const situation = (name: string, work: () => Promise<unknown>, check?: (tally: Tally) => void): void =>
    it(`no request fails during ${name}`, { timeout: 400_000 * patience }, async () => {
      const tally = await expectNoFailure(fleet(), { hosts: nodes(), tls: site(), webSocket: other, ...load }, work);
      tallies.push(tally);
      check?.(tally);
      for (const host of nodes()) expect(await runningSlots(host, 'shop'), host.name).toHaveLength(1);
    });
  const hasVersions = (count: number) => (tally: Tally) => expect(versionsIn(tally)).toHaveLength(count);

  afterAll(() => {
    const sent = tallies.reduce((sum, one) => sum + one.sent, 0);
    if (sent > 0) process.stdout.write(`${tallies.length} situations: 0 of ${sent} requests failed\n`);
  });

  situation('a good deployment', () => deployGood(first(), behindProxy(site().domain)), hasVersions(2));

  situation(
    'bad deployments, whose releases get no request',
    async () => {
      for (const fault of [{ first: "import 'pg';" }, { last: neverHealthy, manifest: { ready: '5s' } }]) {
        const { outcome, text } = await deploy(first(), writeApp(first(), behindProxy(site().domain, fault)));
        expect(outcome, text).toBe('rolled-back');
      }
      for (const host of nodes()) expect(strayRequests(host, 'shop')).toBe('');
    },
    hasVersions(1),
  );

  situation('a rollback', async () => expectCommitted(await change(first(), 'rollback', 'shop')), hasVersions(2));

  situation('a change of a secret, and a restart', async () => {
    const slots = [await runningSlots(first(), 'shop')];
    expectCommitted(await setSecret(first(), 'shop', 'API_KEY', 'a new value'));
    slots.push(await runningSlots(first(), 'shop'));
    expectCommitted(await change(first(), 'restart', 'shop'));
    expect(slots[1]).not.toEqual(slots[0]);
    expect(await runningSlots(first(), 'shop')).toEqual(slots[0]);
  });

  situation('the renewal of a certificate', () => renewCertificate(nodes(), site().domain));

  situation('an update of claudecluster', async () => {
    // The default timeouts apply, because the traffic slows a daemon's start down.
    await first().ok(['claudecluster', 'update', '/packages/good-1.tar.gz', '--yes'], { timeoutMs: 300_000 });
    await waitUntilHealthy(first(), nodes().length);
  });

  situation('a deployment whose leader is killed', async () => {
    const { leader, epoch } = (await statusOf(first())).cluster;
    const app = writeApp(first(), behindProxy(site().domain, { gated: true }));
    const deploying = deploy(first(), app);
    for (const host of nodes()) await waitForStart([host], app);
    await nodes()
      .find(({ name }) => name === leader)
      ?.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster']);
    const hasNewLeader = async (): Promise<boolean> => (await statusOf(first())).cluster.epoch > epoch;
    await waitFor('a new leadership', hasNewLeader, { timeoutMs: 90_000, everyMs: 1_500 });
    for (const host of nodes()) openGate(host, app);
    await deploying;
    expectCommitted(await waitForResult(first(), 'shop'));
    for (const host of nodes()) await waitForSite(host, site(), app);
  });
}
