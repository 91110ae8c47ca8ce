/** A real cluster with one-minute certificates: nodes renew them while clients write, and no process restarts. */
import { X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createEtcdStore } from '../../src/adapters/etcd/store.ts';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { GrpcClientPool } from '../../src/api/client-pool.ts';
import { loadPems, loadTls } from '../../src/api/tls.ts';
import { loadClientConfig } from '../../src/config/client.ts';
import { etcdTlsPaths, loadNodeConfig } from '../../src/config/node.ts';
import { etcdSerialsOf } from '../../src/daemon/certificates/etcd-revoked.ts';
import type { Store } from '../../src/ports/store.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hasOwnEtcd, itWithOwnEtcd } from '../support/own-etcd.ts';
import { daemonOf, etcdOf, killHard } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { startWriteProbe, type WriteProbe } from '../support/write-probe.ts';

const lifeMs = 60_000;
let cluster: DevCluster;
let probe: WriteProbe | undefined;
beforeAll(async () => {
  cluster = await startDevCluster({ workers: 1, certificateLife: `${lifeMs}ms` });
});
afterAll(async () => {
  probe?.kill();
  await cluster?.stop();
});

const processes = () => cluster.nodes.map(({ base }) => [daemonOf(base)?.pid, etcdOf(base)?.pid]);
const expiryTimes = async (): Promise<number[]> =>
  (await cluster.status()).nodes.map(({ certificate }) => Date.parse(certificate?.until ?? ''));

const allHealthy = async (): Promise<boolean> => {
  const { nodes, cluster: group } = await cluster.status();
  const unhealthy = nodes.filter(({ healthy }) => !healthy);
  if (unhealthy.length > 0) throw new Error(unhealthy.map(({ nodeId, reasons }) => `${nodeId}: ${reasons}`).join('; '));
  return group.healthyVoters === 3;
};

it('every node renews its certificates before they expire, without a restart or a lost write', async () => {
  const all = async () => (await expiryTimes()).every(Number.isFinite);
  await waitFor('every node to be seen', all, { timeoutMs: 30_000 });
  const [before, first] = [processes(), await expiryTimes()];
  const incarnations = async () => (await cluster.status()).nodes.map(({ incarnation }) => incarnation);
  const started = await incarnations();
  probe = await startWriteProbe(cluster);
  const firstExpired = async (): Promise<boolean> => Date.now() > Math.max(...first) + 2_000;
  await waitFor('the first certificates to expire', firstExpired, { timeoutMs: 2 * lifeMs, everyMs: 500 });
  const now = await expiryTimes();
  expect(now.map((end, at) => end > (first[at] ?? 0) && end > Date.now())).toEqual(now.map(() => true));
  await waitFor('all nodes to be healthy', allHealthy, { timeoutMs: 60_000, everyMs: 250 });
  expect([processes(), await incarnations()]).toEqual([before, started]);
  const { acknowledged, lost } = (await probe?.stop()) ?? { acknowledged: 0, lost: -1 };
  expect({ lost, wrote: acknowledged > 100 }).toEqual({ lost: 0, wrote: true });
  if (!hasOwnEtcd) return;
  // The restarted etcd member must connect with the renewed certificates.
  const voter = cluster.nodes[0];
  killHard(etcdOf(voter?.base ?? '')?.pid);
  await waitFor('its etcd member to rejoin', allHealthy, { timeoutMs: 60_000, everyMs: 250 });
});

it('`certs renew` renews the certificates of all nodes immediately', async () => {
  const before = await expiryTimes();
  const { code, stdout, stderr } = await cluster.cli(['certs', 'renew', '--json']);
  expect(code, stdout + stderr + cluster.logs()).toBe(0);
  expect(stdout.trim().split('\n')).toHaveLength(cluster.nodes.length);
  await waitFor(
    'all nodes to report new certificates',
    async () => (await expiryTimes()).every((end, at) => end > (before[at] ?? 0)),
    {
      timeoutMs: 30_000,
    },
  );
});

it('voters and workers refuse a revoked certificate and still accept the others', async () => {
  const { stdout } = await cluster.cli(['operator', 'create', 'ann', '--role', 'viewer']);
  const file = join(tempDir('ann'), 'ann.yaml');
  writeFileSync(file, stdout);
  const pool = new GrpcClientPool({ tls: loadTls(loadClientConfig(file).tls) });
  const checkAll = () =>
    Promise.all(
      cluster.nodes.map(async ({ address }) => {
        const check = pool.getConnection(address).healthCheck(5_000);
        return check.then(
          () => 'accepted',
          ({ code }: { code: string }) => code,
        );
      }),
    );
  await waitFor('ann to be accepted', async () => (await checkAll()).every((result) => result === 'accepted'), {
    timeoutMs: 30_000,
  });
  const revoked = await cluster.cli(['certs', 'revoke', 'ann', '--json']);
  expect(revoked.code, revoked.stderr).toBe(0);
  await waitFor('ann to be refused', async () => (await checkAll()).every((result) => result === 'denied'), {
    timeoutMs: 30_000,
  });
  pool.closeAll();
  await waitFor('all nodes to be healthy', allHealthy, { timeoutMs: 60_000, everyMs: 250 });
});

itWithOwnEtcd("etcd refuses a revoked voter's certificates and accepts the others", async () => {
  const [n1, , n3] = cluster.nodes.map(({ base }) => loadNodeConfig(join(base, 'config.yaml')));
  const endpoint = n1?.etcd !== undefined && 'client' in n1.etcd ? n1.etcd.client : '';
  const tlsOf = (config: typeof n1) => loadPems(etcdTlsPaths(config as NonNullable<typeof n1>));
  /** Uses a new connection for each call. */
  const ask = async <T>(tls: ReturnType<typeof tlsOf>, what: (store: Store) => Promise<T>): Promise<T | null> => {
    const store = createEtcdStore({ endpoints: [endpoint], tls, clock: systemClock });
    return what(store)
      .catch(() => null)
      .finally(() => store.close());
  };
  const opens = async (tls: ReturnType<typeof tlsOf>) =>
    (await ask(tls, async (store) => [await store.get('x')])) !== null;
  await cluster.cli(['certs', 'renew', 'n3']);
  const stolen = tlsOf(n3);
  const { serialNumber, validTo } = new X509Certificate(stolen.cert);
  const isNoted = async () => (await ask(tlsOf(n1), (store) => etcdSerialsOf(store, 'n3')))?.includes(serialNumber);
  await waitFor('n3 to have noted it', async () => (await isNoted()) === true, { timeoutMs: 30_000 });
  expect(await opens(stolen)).toBe(true);
  const revoked = await cluster.cli(['certs', 'revoke', 'n3']);
  expect(revoked.code, revoked.stderr).toBe(0);
  await waitFor('n1 to refuse it', async () => !(await opens(stolen)), { timeoutMs: 15_000 });
  expect(Date.parse(validTo)).toBeGreaterThan(Date.now());
  expect(await opens(tlsOf(n1))).toBe(true);
});
