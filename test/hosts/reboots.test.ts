/** Rolling reboots of three hosts. A fourth one has the load balancer and the operator's client. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { readinessPort, readinessSetting, startBalancer } from './support/balancers.ts';
import { useHosts, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, expectNoFailure, localSite, proxyPackages, waitForSite } from './support/domains.ts';
import type { Host } from './support/host.ts';
import { etcd } from './support/quorum-etcd.ts';
import { createRig, type Rig } from './support/quorum-rig.ts';
import { bootingAgain } from './support/reboots.ts';
import { deployGood, expectCommitted, type Result, resultOf } from './support/services.ts';
import { echoRoute, underTraffic } from './support/traffic.ts';

const { hosts, at, fleet, roles } = useHosts(4, { voters: 3, also: proxyPackages, defaults: readinessSetting });
const nodes = (): Host[] => hosts.slice(0, 3);
const front = (): Host => at(3);
const shop = { name: 'shop', port: 3000 };
/** Only a drain saves the requests of such an application. */
const exitsAtOnce = "process.removeAllListeners('SIGTERM');";
const slowly = { timeoutMs: 300_000, everyMs: 500 };
let rig: Rig;

async function reboot(...words: string[]): Promise<Result> {
  const argv = ['claudecluster', 'nodes', 'reboot', ...words, '--yes', '--json'];
  return resultOf(await front().run(argv, { timeoutMs: 500_000 }));
}

/** Returns the hosts in the order of their reboots. */
async function rebootAllUnderLoad(meanwhile?: (down: string[]) => Promise<void>): Promise<string[]> {
  let order: string[] = [];
  const traffic = { address: front().address, ports: [8001], slowMs: 2_000, perSecond: 20 };
  const [tally] = await underTraffic(fleet(), traffic, async () => {
    const { lost, written, longestGapMs } = await rig.underWrites(async () => {
      order = await bootingAgain(nodes(), (down) => Promise.all([reboot().then(expectCommitted), meanwhile?.(down)]));
    });
    process.stdout.write(`${lost.length} of ${written} writes lost, longest gap ${longestGapMs} ms\n`);
    expect(lost).toEqual([]);
  });
  process.stdout.write(`${tally?.failed} of ${tally?.sent} requests failed, longest ${tally?.longestMs} ms\n`);
  expect(tally?.failures).toEqual([]);
  expect([...order].sort()).toEqual(['host1', 'host2', 'host3']);
  return order;
}

describe('a rolling reboot', { timeout: 600_000 * patience }, () => {
  beforeAll(async () => {
    const operator = 'etc/claudecluster/operator';
    cpSync(join(at(2).root, operator), join(front().root, operator), { recursive: true });
    await front().ok(['mkdir', '-p', '/run/haproxy']);
    rig = createRig(etcd, { ...fleet(), hosts: nodes() });
    expectCommitted(await rig.deployFirst());
    await deployGood(at(0), { last: `${echoRoute}\n${exitsAtOnce}`, manifest: { ...shop, drain: '8s', atOnce: 3 } });
    await startBalancer(front(), { file: 'haproxy.cfg', port: 8001, service: shop });
  }, 400_000 * patience);

  it('loses no request and no write, and takes the leader last', async () => {
    const { leads } = await roles();
    expect((await rebootAllUnderLoad()).at(-1)).toBe(leads.name);
  });

  it('loses none and reboots no host twice if the leader is killed while the second host drains', async () => {
    const { leads, victim, other } = await roles();
    await rebootAllUnderLoad(async (down) => {
      const second = (await waitFor('the first reboot', () => down[0], slowly)) === victim.name ? other : victim;
      const ready = ['curl', '--silent', '--fail', `http://${second.address}:${readinessPort}/ready/shop`];
      await waitFor(`${second.name} to drain`, async () => (await front().run(ready)).code !== 0, slowly);
      await leads.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster']);
    });
  });

  it('ends if a host does not return, and is refused until that host is healthy', async () => {
    const { leads, victim } = await roles();
    const { outcome, code, text } = await reboot(victim.name, leads.name, '--boot-timeout', '20s');
    expect([outcome, code], text).toEqual(['failed', 5]);
    await victim.whenDown();
    expect((await reboot(leads.name)).text).toContain('not-returned');
    const history = () => leads.ok(['claudecluster', 'notify', 'history']);
    await expect.poll(history, { timeout: 60_000, interval: 2_000 }).toContain('has not returned');
    await victim.boot();
    await waitUntilHealthy(leads, 3);
    await waitFor('a plan', () => front().ok(['claudecluster', 'nodes', 'reboot', '--dry-run']), slowly);
  });

  it("loses no request that another host's proxy forwards", async () => {
    const { leads, victim } = await roles();
    const app = await deployGood(at(0), behindProxy('chat.test', { last: exitsAtOnce }));
    const tls = await localSite(leads, 'chat.test');
    for (const host of nodes()) await waitForSite(host, tls, app);
    await leads.ok(['systemctl', 'stop', 'claudecluster-process-*@chat.service']);
    const { answers } = await expectNoFailure(fleet(), { hosts: [leads], tls }, () =>
      bootingAgain([victim], () => reboot(victim.name, '--accept-downtime').then(expectCommitted)),
    );
    expect(Object.keys(answers)).toContain(`${victim.name} ${app.version}`);
  });
});
