/** Certificate renewal during an update, and revocation of certificates that are in use. */
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { nowMs, waitFor } from '../support/wait.ts';
import { startWriteProbe } from '../support/write-probe.ts';
import { etcdMembers, state, statusOf, update, useHosts, waitUntilHealthy } from './support/cluster.ts';

const { at, fleet, hosts, logs } = useHosts(3);

/** The time in which a revocation must take effect. */
const withinMs = 5_000;
const callers = 6;

it('an update commits while the certificates of all nodes are renewed', async () => {
  const pem = '/var/lib/claudecluster/node/data/tls/node.pem';
  const serials = (): Promise<string[]> =>
    Promise.all(hosts.map((host) => host.ok(['openssl', 'x509', '-noout', '-serial', '-in', pem])));
  const before = await serials();
  const running = update(at(0), 'good-1');
  const onTrial = async (): Promise<boolean> =>
    (await statusOf(at(0))).update?.tasks.some(({ phase }) => phase === 'trial') ?? false;
  await waitFor('a trial', onTrial, { timeoutMs: 60_000, everyMs: 200 });
  await at(0).ok(['claudecluster', 'certs', 'renew']);
  const { outcome, ran } = await running;
  expect(outcome, ran.stderr + (await logs())).toBe('committed');
  await waitUntilHealthy(at(0), 3);
  const after = await serials();
  expect(after.filter((serial, number) => serial === before[number])).toEqual([]);
});

describe('a revoked certificate', () => {
  it('is rejected within seconds under load, without affecting other clients', async () => {
    const file = await at(0).ok(['claudecluster', 'operator', 'create', 'ann', '--role', 'viewer']);
    await at(1).ok(['tee', '/root/ann.yaml'], { input: file });
    const as = (...argv: string[]) => at(1).run(['claudecluster', '--config', '/root/ann.yaml', ...argv]);
    expect((await as('status')).code).toBe(0);

    let over = false;
    let lastServed = 0;
    const calls = Array.from({ length: callers }, async () => {
      while (!over) {
        const { code } = await as('status');
        if (code === 0) lastServed = nowMs();
      }
    });
    const tls = state(at(0), 'node/data/tls/etcd');
    const files = { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') };
    const probe = await startWriteProbe(
      { endpoints: hosts.map(({ address }) => `${address}:2379`), tls: files },
      {},
      fleet().nodeInLan,
    );
    await waitFor('calls', () => lastServed > 0, { timeoutMs: 30_000 });
    await at(0).ok(['claudecluster', 'certs', 'revoke', 'ann', '--why', 'laptop lost']);
    const revoked = nowMs();
    await new Promise((done) => setTimeout(done, 3 * withinMs));
    over = true;
    await Promise.all(calls);
    const { lost, acknowledged } = await probe.stop();
    expect(lastServed - revoked, await logs()).toBeLessThan(withinMs);
    expect({ lost, wrote: acknowledged > 100 }).toEqual({ lost: 0, wrote: true });
    const refused = await as('status');
    expect([refused.code === 0, refused.stderr]).toEqual([false, expect.stringContaining('revoked')]);
    await waitUntilHealthy(at(0), 3);
  });

  it('of a voter removes it from the cluster and the store', async () => {
    const { leader } = (await statusOf(at(0))).cluster;
    const stolen = hosts.find(({ name }) => name !== leader && name !== 'host1') ?? at(2);
    const tls = '/var/lib/claudecluster/node/data/tls/etcd';
    const asStolen = ['--cacert', `${tls}/ca.pem`, '--cert', `${tls}/etcd.pem`, '--key', `${tls}/etcd.key`];
    const opensStore = async (): Promise<boolean> => {
      const get = ['etcdctl', '--endpoints', `https://${at(0).address}:2379`, ...asStolen, 'get', 'x'];
      return (await stolen.run(get)).code === 0;
    };
    expect(await opensStore()).toBe(true);
    await at(0).ok(['claudecluster', 'certs', 'revoke', stolen.name, '--why', 'stolen']);
    await waitFor('the store to be shut', async () => !(await opensStore()), { timeoutMs: 30_000, everyMs: 500 });
    const names = async (): Promise<string[]> => (await etcdMembers(at(0))).map(({ name }) => name).sort();
    await waitFor('two members', async () => (await names()).length === 2, { timeoutMs: 60_000, everyMs: 500 });
    expect(await names()).not.toContain(stolen.name);
    await waitUntilHealthy(at(0), 2);
    expect((await stolen.run(['claudecluster', 'status'])).code).not.toBe(0);
  });
});
