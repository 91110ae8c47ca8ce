/** A service with a domain on three hosts. A fourth one has pebble as the CA, and its DNS server. */
import { beforeAll, expect, it } from 'vitest';
import { nowMs, waitFor } from '../support/wait.ts';
import { useHosts } from './support/cluster.ts';
import {
  behindProxy,
  expectNoFailure,
  fetchFrom,
  listDomains,
  proxyPackages,
  type Site,
  startTestCa,
  type TestCa,
  versionsIn,
  waitForSite,
} from './support/domains.ts';
import type { Host } from './support/host.ts';
import { deploy, deployGood, greetingOf, recoverAfterFailures, unitOf, writeApp } from './support/services.ts';
import { testSituations } from './support/situations.ts';

const { hosts, at, fleet, roles } = useHosts(4, { voters: 3, also: proxyPackages });
const nodes = (): Host[] => hosts.slice(0, 3);
recoverAfterFailures(hosts);

const [domain, other] = ['shop.example.com', 'chat.example.com'];
let ca: TestCa;
const site = (): Site => ({ domain, ca: ca.root });
const withoutFailure = (work: () => Promise<unknown>) =>
  expectNoFailure(fleet(), { hosts: nodes(), tls: site(), webSocket: other }, work);

beforeAll(async () => {
  ca = await startTestCa(at(3), at(0));
});

it('the leader obtains a certificate although the challenge reaches only another host', async () => {
  const { victim } = await roles();
  await ca.point(domain, [victim]);
  const app = await deployGood(at(0), behindProxy(domain));
  for (const host of nodes()) await waitForSite(host, site(), app);
  const [listed] = (await listDomains(at(0))).domains;
  expect(listed).toMatchObject({ domain, certificate: { state: 'valid', source: 'acme', dns: { state: 'ok' } } });
  expect((await ca.log()).match(/Issued certificate/g)).toHaveLength(1);
});

it('a second service gets its domain without a failed request of the first', async () => {
  await ca.point(other, nodes());
  await expectNoFailure(fleet(), { hosts: nodes(), tls: site() }, async () => {
    const chat = await deployGood(at(0), behindProxy(other));
    for (const host of nodes()) await waitForSite(host, { ...site(), domain: other }, chat);
  });
});

testSituations({ fleet, nodes, site, other });

it('a host without a healthy instance forwards to the others, which admit only proxies', async () => {
  const [host, peer] = [at(1), at(2)];
  const servedBy = async (): Promise<string> => (await fetchFrom(host, site(), '/echo/0')).split(' ')[0] ?? '';
  await withoutFailure(async () => {
    await host.ok(['systemctl', 'stop', 'claudecluster-process-*@shop.service']);
    expect(await servedBy()).toMatch(/^host[13]$/);
    await host.ok(['systemctl', 'restart', unitOf('shop')]);
    await waitFor('its own instance', async () => (await servedBy()) === host.name, {
      timeoutMs: 60_000,
      everyMs: 500,
    });
  });
  const direct = await at(3).run(['curl', '-sk', '-H', `Host: ${domain}`, `https://${peer.address}:7443/`]);
  expect([direct.code === 0, direct.stdout]).toEqual([false, '']);
});

it('a release that fails on one host is stopped everywhere, and gets no request', async () => {
  const first = "import os from 'node:os'; if (os.hostname() === 'host2') process.exit(1);";
  const tally = await withoutFailure(async () => {
    const { outcome, text } = await deploy(at(0), writeApp(at(0), behindProxy(domain, { first })));
    expect(outcome, text).toBe('rolled-back');
  });
  expect(versionsIn(tally)).toHaveLength(1);
});

it('with a fixed port, the hosts restart one at a time, and forward their requests meanwhile', async () => {
  await withoutFailure(async () => {
    for (const manifest of [{ port: 3000 }, { port: 3000 }, {}])
      await deployGood(at(0), behindProxy(domain, { manifest }));
  });
});

it('an abort during the soak only moves the traffic back', async () => {
  const old = await deployGood(at(0), behindProxy(domain));
  const app = writeApp(at(0), behindProxy(domain, { manifest: { soak: '60s' } }));
  const deploying = deploy(at(0), app);
  const switched = async (): Promise<Host | undefined> => {
    for (const host of nodes()) if ((await fetchFrom(host, site())) === greetingOf(app)) return host;
    return undefined;
  };
  const host = await waitFor('the first switch', switched, { timeoutMs: 60_000, everyMs: 500 });
  const tally = await withoutFailure(async () => {
    const aborting = at(0).run(['claudecluster', 'updates', 'abort', '--service', 'shop']);
    const beganMs = nowMs();
    await waitFor('the old release', async () => (await fetchFrom(host, site())) === greetingOf(old), {
      timeoutMs: 60_000,
    });
    process.stdout.write(
      `from the start of \`updates abort\` to the old release: ${Math.round(nowMs() - beganMs)} ms\n`,
    );
    await Promise.all([aborting, deploying]);
  });
  expect(versionsIn(tally)).toContain(old.version);
});
