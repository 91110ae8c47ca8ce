/** Certificates with a lifetime of 90 seconds on real hosts: renewal under load, and expiry on one node or all. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { startWriteProbe } from '../support/write-probe.ts';
import { joinCluster, property, state, statusOf, useHosts, waitUntilHealthy } from './support/cluster.ts';

const lifeMs = 90_000;
const { hosts, at, fleet, logs } = useHosts(3, { voters: 2, defaults: `certificates: { lifeMs: ${lifeMs} }\n` });
const unit = 'claudecluster.service';
const token = async (): Promise<string> =>
  (await at(0).ok(['claudecluster', 'token', 'create', '--role', 'worker'])).trim();
const pids = () => Promise.all(hosts.map((host) => property(host, unit, 'MainPID')));
const waitForExpiry = () => new Promise((done) => setTimeout(done, lifeMs + 2_000));

/** The voters recover by themselves. The worker's certificate has expired, so it joins again. */
async function expectRecovery(): Promise<void> {
  const voters = async (): Promise<boolean> => (await statusOf(at(0))).cluster.healthyVoters === 2;
  await waitFor('both voters', voters, { timeoutMs: 60_000, everyMs: 500 });
  // The worker's last record lingers, because a new Raft leader extends its lease.
  const isOffline = async (): Promise<boolean> =>
    (await statusOf(at(0))).nodes.some(({ nodeId, status }) => nodeId === 'host3' && status === 'offline');
  await waitFor('the worker to be offline', isOffline, { timeoutMs: 60_000, everyMs: 500 });
  const { code, stdout, stderr } = await joinCluster(at(2), at(0), await token());
  expect([code, stdout], stderr + (await logs())).toEqual([0, expect.stringContaining('host3 is a healthy worker')]);
  await waitUntilHealthy(at(0), 3);
}

describe('certificates', () => {
  it('are renewed without lost writes or daemon restarts', async () => {
    const { code, stderr } = await joinCluster(at(2), at(0), await token());
    expect(code, stderr + (await logs())).toBe(0);
    await waitUntilHealthy(at(0), 3);
    const before = await pids();
    const tls = state(at(0), 'node/data/tls/etcd');
    const files = { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') };
    const endpoints = [at(0), at(1)].map(({ address }) => `${address}:2379`);
    const probe = await startWriteProbe({ endpoints, tls: files }, {}, fleet().nodeInLan);
    await at(0).ok(['claudecluster', 'certs', 'renew']);
    await waitForExpiry();
    await waitUntilHealthy(at(0), 3);
    const { acknowledged, lost } = await probe.stop();
    expect({ lost, wrote: acknowledged > 100 }, await logs()).toEqual({ lost: 0, wrote: true });
    expect(await pids()).toEqual(before);
  });

  it('expire on all nodes: voters recover automatically, and the worker rejoins with a token', async () => {
    const config = (): string => readFileSync(join(at(2).root, 'etc/claudecluster/config.yaml'), 'utf8');
    const [incarnation, was] = [await property(at(2), unit, 'MainPID'), config()];
    await Promise.all(hosts.map((host) => host.ok(['systemctl', 'stop', unit])));
    await waitForExpiry();
    await Promise.all(hosts.map((host) => host.ok(['systemctl', 'start', unit])));
    await expectRecovery();
    expect(config()).toBe(was);
    expect(await property(at(2), unit, 'MainPID')).not.toBe(incarnation);
  });

  it('expire on an offline voter: it recovers automatically', async () => {
    await at(1).ok(['systemctl', 'stop', unit]);
    await waitForExpiry();
    await at(1).ok(['systemctl', 'start', unit]);
    // Without a quorum, the other voter could not check that the worker is still a member, and has not renewed it.
    await expectRecovery();
  });
});
