import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connectEndpoint } from '../../src/adapters/etcd/connect.ts';
import { leaseToDecimal } from '../../src/adapters/etcd/lease.ts';
import { createEtcdMaintenance } from '../../src/adapters/etcd/maintenance.ts';
import { createEtcdStore } from '../../src/adapters/etcd/store.ts';
import { systemClock as clock } from '../../src/adapters/system-clock.ts';
import { compactStore } from '../../src/cluster/compact-store.ts';
import type { Store } from '../../src/ports/store.ts';
import { killHard } from '../support/processes.ts';
import { startTestEtcd, type TestEtcd, until } from './support/etcd.ts';
import { writeTestTls } from './support/test-ca.ts';

const at = <T>(list: T[], index: number): T => {
  const item = list[index];
  if (item === undefined) throw new Error(`nothing at ${index}`);
  return item;
};

describe('the store on three real etcd members', { timeout: 40_000 }, () => {
  let etcd: TestEtcd;
  let store: Store;
  beforeAll(async () => {
    etcd = await startTestEtcd(3);
    store = createEtcdStore({ endpoints: etcd.endpoints, tls: etcd.tls, clock });
  }, 40_000);
  afterAll(async () => {
    await store?.close();
    await etcd?.stop();
  });

  it('accepts peers from any source address if they have a certificate', async () => {
    const asFrom = (localAddress: string, tls: object): Promise<number | undefined> =>
      new Promise((resolve, reject) => {
        const [host, port] = at(etcd.members, 0).peer.split(':');
        const call = request({ host, port, path: '/version', agent: false, localAddress, ...tls });
        call.on('response', (response) => resolve(response.resume().statusCode)).on('error', reject);
        call.end();
      });
    expect(await asFrom('127.0.0.9', etcd.tls)).toBe(200);
    await expect(asFrom('127.0.0.1', { ca: etcd.tls.ca })).rejects.toThrow();
  });

  it('puts, gets, and reports a missing key as null', async () => {
    expect(await store.get('/t/none')).toBeNull();
    await store.put('/t/a', '{"ü":1}');
    expect(await store.get('/t/a')).toMatchObject({ key: '/t/a', value: '{"ü":1}', leaseId: '' });
  });

  it('lists below a prefix in order, from a key on, backwards, limited, without values', async () => {
    for (const name of ['/l/1', '/l/2', '/l/3', '/m/1']) await store.put(name, name);
    const names = async (options: Parameters<Store['list']>[1]) =>
      (await store.list('/l/', options)).map((kv) => kv.key);
    expect(await names({})).toEqual(['/l/1', '/l/2', '/l/3']);
    expect(await names({ after: '/l/1' })).toEqual(['/l/2', '/l/3']);
    expect(await names({ descending: true, limit: 1 })).toEqual(['/l/3']);
    expect(await names({ descending: true, after: '/l/3' })).toEqual(['/l/2', '/l/1']);
    expect((await store.list('/l/', { keysOnly: true })).map((kv) => kv.value)).toEqual(['', '', '']);
  });

  it('stores a value of one megabyte', async () => {
    const value = 'x'.repeat(1_000_000);
    await store.put('/big', value);
    expect((await store.get('/big'))?.value).toHaveLength(1_000_000);
  });

  it('applies a transaction atomically, and rejects one that compares an old revision', async () => {
    expect(await store.txn([{ key: '/c', modRevision: 0 }], [{ put: '/c', value: '1' }])).toBeGreaterThan(0);
    expect(await store.txn([{ key: '/c', modRevision: 0 }], [{ put: '/c', value: '2' }])).toBe(0);
    const kv = await store.get('/c');
    const won = await Promise.all(
      ['a', 'b', 'c'].map((value) =>
        store.txn(
          [{ key: '/c', modRevision: kv?.modRevision ?? -1 }],
          [
            { put: '/c', value },
            { put: '/c2', value },
          ],
        ),
      ),
    );
    expect(won.filter(Boolean)).toHaveLength(1);
    const rev = (await store.get('/c'))?.modRevision ?? -1;
    expect(await store.txn([{ key: '/c', modRevision: rev }], [{ remove: '/c' }, { remove: '/c2' }])).toBeGreaterThan(
      0,
    );
    expect(await store.get('/c2')).toBeNull();
  });

  it('reports changes since a revision, and deletions through the count', async () => {
    const put = (key: string) => store.txn([], [{ put: key, value: 'x' }]);
    await Promise.all(['/d/1', '/d/2', '/d/3', '/da'].map(put));
    const all = await store.changes('/d/', 0);
    expect(all.changed.map(({ key }) => key)).toEqual(['/d/1', '/d/2', '/d/3']);
    expect(await store.changes('/d/', all.revision)).toMatchObject({ changed: [], count: 3 });
    const at = await put('/d/2');
    const then = await store.changes('/d/', all.revision);
    expect(then).toMatchObject({ changed: [{ key: '/d/2', modRevision: at }], count: 3 });
    await store.txn([], [{ remove: '/d/1' }]);
    expect(await store.changes('/d/', then.revision)).toMatchObject({ changed: [], count: 2 });
    const [below, beside] = await store.changesOf([
      { prefix: '/d/', since: 0 },
      { prefix: '/da', since: all.revision },
    ]);
    expect([below?.changed.length, below?.count, beside?.changed.length, beside?.count]).toEqual([2, 2, 0, 1]);
    expect(below?.revision).toBe(beside?.revision);
    await store.txn([], [{ removeAll: '/d/' }]);
    expect(await store.list('/d/')).toEqual([]);
    expect(await store.get('/da')).not.toBeNull();
  });

  it('deletes the keys of a revoked lease, and refuses a lease that no longer exists', async () => {
    const lease = await store.grantLease(2);
    await store.put('/leased', 'x', lease.id);
    expect((await store.get('/leased'))?.leaseId).toBe(lease.id);
    await lease.revoke();
    expect(lease.alive()).toBe(false);
    expect(await store.get('/leased')).toBeNull();
    await expect(store.put('/leased', 'x', lease.id)).rejects.toMatchObject({ code: 'not-found' });
  });

  it('keeps a lease far beyond its TTL', async () => {
    const lease = await store.grantLease(4);
    await store.put('/kept', 'x', lease.id);
    const untilMs = clock.nowMs() + 9_000;
    await until('more than two TTLs to pass', () => clock.nowMs() > untilMs || lease.lost.aborted);
    expect(lease.alive()).toBe(true);
    expect(await store.get('/kept')).not.toBeNull();
    await lease.revoke();
  });

  it('detects at the next keepalive that another client revoked a lease', async () => {
    const lease = await store.grantLease(2);
    const other = connectEndpoint(at(etcd.endpoints, 0), etcd.tls);
    await other.client.leaseClient.leaseRevoke({ ID: leaseToDecimal(lease.id) });
    await until('the loss to be noticed', () => lease.lost.aborted);
    other.client.close();
  });

  it('treats a lease as lost before it can expire on the server when its member is frozen', async () => {
    const frozen = at(etcd.members, 2);
    const own = createEtcdStore({ endpoints: [frozen.client], tls: etcd.tls, clock });
    // The server's TTL is 10 % longer. That gives a busy machine one second for the read below.
    const lease = await own.grantLease(10);
    await own.put('/frozen', 'x', lease.id);
    const pid = frozen.member.state().pid ?? 0;
    process.kill(pid, 'SIGSTOP');
    try {
      await until('the loss to be noticed', () => lease.lost.aborted);
      // The lease expires locally first: other clients still see the key.
      expect(await store.get('/frozen')).not.toBeNull();
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    await own.close();
  });

  it('reads from another member when the first is frozen, within the deadline', async () => {
    const frozen = at(etcd.members, 0);
    await store.put('/there', 'x');
    const pid = frozen.member.state().pid ?? 0;
    process.kill(pid, 'SIGSTOP');
    try {
      await until('a read', async () => (await store.get('/there').catch(() => null)) !== null);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
  });

  it('fails with unavailable if no endpoint responds', async () => {
    const nobody = createEtcdStore({ endpoints: ['127.0.0.1:1'], tls: etcd.tls, clock, requestTimeoutMs: 400 });
    await expect(nobody.get('/a')).rejects.toMatchObject({ code: 'unavailable' });
    await expect(nobody.put('/a', 'x')).rejects.toMatchObject({ code: 'unavailable' });
    await expect(nobody.watch('/a', () => undefined)).rejects.toMatchObject({ code: 'unavailable' });
    await nobody.close();
  });

  it('serves no data without a certificate of the cluster (P9)', async () => {
    const other = writeTestTls(join(etcd.dir, 'other-ca'));
    const stranger = createEtcdStore({
      endpoints: etcd.endpoints,
      tls: { ca: etcd.tls.ca, cert: readFileSync(other.cert), key: readFileSync(other.key) },
      clock,
      requestTimeoutMs: 500,
    });
    await expect(stranger.get('/t/a')).rejects.toMatchObject({ code: 'unavailable' });
    await stranger.close();
  });

  it('resumes a watch after its member is killed, and signals the gap', async () => {
    let hints = 0;
    const first = at(etcd.members, 1);
    const watching = createEtcdStore({ endpoints: [first.client], tls: etcd.tls, clock });
    const watch = await watching.watch('/w/', () => {
      hints += 1;
    });
    await store.put('/w/1', 'x');
    await until('the first hint', () => hints > 0);
    killHard(first.member.state().pid);
    const before = hints;
    await until('a write in the gap', () =>
      store.put('/w/2', 'in the gap').then(
        () => true,
        () => false,
      ),
    );
    await first.member.ready();
    await until('a hint about the gap', () => hints > before);
    const after = hints;
    await until('the watch to be alive', async () => {
      await store.put('/w/3', 'x');
      return hints > after;
    });
    await watch.close();
    await watching.close();
  });
});

it('a full store accepts writes again after compaction, and loses no acknowledged write', async () => {
  const etcd = await startTestEtcd(3, [`--quota-backend-bytes=${12 * 1024 * 1024}`]);
  const store = createEtcdStore({ endpoints: etcd.endpoints, tls: etcd.tls, clock });
  const admin = createEtcdMaintenance({ endpoints: etcd.endpoints, tls: etcd.tls, clock });
  const value = 'x'.repeat(1_000_000);
  /** Writes until a write fails. Returns the revision of the last acknowledged write. */
  const fill = async (): Promise<number> => {
    for (let modRevision = 0; ;) {
      try {
        const done = await store.txn(
          [{ key: '/full', modRevision }],
          [{ put: '/full', value: `${modRevision}${value}` }],
        );
        expect(done).toBeGreaterThan(modRevision);
        modRevision = done;
      } catch (thrown) {
        expect(thrown).toMatchObject({ code: 'disk' });
        return modRevision;
      }
    }
  };
  try {
    const last = await fill();
    expect((await store.get('/full'))?.modRevision).toBe(last);
    const busy = async (): Promise<string> => 'an update runs, and waits for the store';
    const done = await compactStore({ admin, clock, busy, report: async () => undefined });
    expect([done.disarmed, done.members.length]).toEqual([true, 3]);
    for (const { beforeBytes, afterBytes } of done.members) expect(afterBytes).toBeLessThan(beforeBytes / 2);
    await store.put('/after', 'y');
    // The store is no longer full, so compaction is refused while the cluster is busy.
    await expect(compactStore({ admin, clock, busy, report: async () => undefined })).rejects.toThrow('an update runs');
  } finally {
    await Promise.all([store.close(), admin.close()]);
    await etcd.stop();
  }
}, 90_000);
