/** Permanent quorum loss: one voter recovers the cluster, the others rejoin, and the former majority stops serving. */
import { copyFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import {
  etcdMembers,
  joinCluster,
  journal,
  property,
  state,
  statusOf,
  update,
  useHosts,
  waitUntilHealthy,
} from './support/cluster.ts';
import type { Host, Ran } from './support/host.ts';

const { at, fleet, logs } = useHosts(4, { voters: 3 });

interface Recovered {
  token: string;
  aside: string;
  newHost: boolean;
  others: string[];
  recoveryKey: string;
}

/** Long timeouts, because the machine may be busy and these tests do not measure failure detection. */
const longTimeouts = ['--health-timeout', '60s', '--trial', '120s', '--rollback-timeout', '180s'];

const recover = (host: Host, ...from: string[]): Promise<Ran> =>
  host.run(['claudecluster', 'recover', ...from, '--yes', '--json'], { timeoutMs: 200_000 });

/** Waits until the host reports where the recovered cluster runs and has stopped its etcd. */
const waitUntilExcluded = (host: Host): Promise<true> =>
  waitFor(
    `${host.name} to be excluded`,
    async () => {
      const statusText = await property(host, 'claudecluster.service', 'StatusText');
      const { code } = await host.run(['pgrep', '-x', 'etcd']);
      return statusText.includes('was recovered without this node and now runs on host1') && code !== 0;
    },
    { timeoutMs: 90_000, everyMs: 500 },
  );

const rejoin = async (host: Host, token: string): Promise<void> => {
  const { code, stderr } = await joinCluster(host, at(0), token, '--rejoin');
  expect(code, stderr + (await logs())).toBe(0);
  expect(stderr).toContain(`moved the previous data of ${host.name} to /var/lib/claudecluster/node.former-`);
};

it('recovery is refused while the cluster has a quorum', async () => {
  const { code, stdout } = await recover(at(0), '--from-survivor');
  expect([code, stdout]).toEqual([3, expect.stringContaining('the cluster still has a quorum')]);
});

/** Leaves a CA rotation record in the store, which must not apply after a recovery. */
async function rotateCas(): Promise<void> {
  const rotate = (...how: string[]): Promise<string> =>
    at(0).ok(['claudecluster', 'ca', 'rotate', ...how], { timeoutMs: 200_000 });
  await rotate('--root-key', '/root/ca.key');
  for (const host of [at(0), at(1), at(2)]) await host.ok(['claudecluster', 'operator', 'renew']);
  await rotate('--continue');
  await waitUntilHealthy(at(0), 3);
}

it('a surviving voter recovers the cluster after a CA rotation and keeps its old data', async () => {
  await rotateCas();
  await Promise.all([at(1).cutPower(), at(2).cutPower()]);
  const ran = await recover(at(0), '--from-survivor');
  expect(ran.code, ran.stdout + ran.stderr + (await journal(at(0)))).toBe(0);
  const done = JSON.parse(ran.stdout) as Recovered;
  expect([done.others, done.newHost]).toEqual([['host2', 'host3'], false]);
  expect(existsSync(join(at(0).root, done.aside, 'etcd/member/wal'))).toBe(true);
  expect((await etcdMembers(at(0))).map(({ name }) => name)).toEqual(['host1']);

  // The former majority returns and learns of the recovery before it serves requests.
  await Promise.all([at(1).boot(), at(2).boot()]);
  await Promise.all([waitUntilExcluded(at(1)), waitUntilExcluded(at(2))]);
  // An excluded node redirects clients.
  expect((await statusOf(at(1))).cluster).toMatchObject({ leader: 'host1', voters: 1 });

  await rejoin(at(1), done.token);
  await rejoin(at(2), done.token);
  await waitUntilHealthy(at(0), 3);
  const { outcome, ran: updated } = await update(at(0), 'good-1', ...longTimeouts);
  expect(outcome, updated.stderr + (await logs())).toBe('committed');
});

it('recovery from a backup excludes a running former majority when it reconnects', async () => {
  const { id } = JSON.parse(await at(0).ok(['claudecluster', 'backup', 'save', '--json'])) as { id: string };
  for (const other of [at(1), at(2)]) fleet().cut(other, at(0));
  const leads = async (): Promise<boolean> => ['host2', 'host3'].includes((await statusOf(at(1))).cluster.leader ?? '');
  await waitFor('one of the others to lead', leads, { timeoutMs: 60_000 });
  const ran = await recover(at(0), '--from-backup', id);
  expect(ran.code, ran.stdout + ran.stderr + (await journal(at(0)))).toBe(0);
  for (const other of [at(1), at(2)]) fleet().heal(other);
  await Promise.all([waitUntilExcluded(at(1)), waitUntilExcluded(at(2))]);
  await rejoin(at(1), (JSON.parse(ran.stdout) as Recovered).token);
  await at(0).ok(['claudecluster', 'nodes', 'remove', 'host3', '--dead']);
  await waitUntilHealthy(at(0), 2);
  expect(existsSync(state(at(1), 'node/data/stood-down.json'))).toBe(false);
});

it('recovery from a backup works on a new host with the name of a lost node', async () => {
  const { id } = JSON.parse(await at(0).ok(['claudecluster', 'backup', 'save', '--json'])) as { id: string };
  const { cluster } = JSON.parse(await at(0).ok(['claudecluster', 'status', '--json'])) as { cluster: { id: string } };
  copyFileSync(state(at(0), `node/data/backups/${id}.db`), join(at(3).root, 'root/kept.db'));
  await Promise.all([at(0).cutPower(), at(1).cutPower()]);
  const fresh = at(3);
  const initFlags = ['--advertise', fresh.address, '--cluster', cluster.id, '--node', 'host1'];
  await fresh.ok(['claudecluster', 'init', ...initFlags], { timeoutMs: 120_000 });
  const ran = await recover(fresh, '--from-backup', '/root/kept.db');
  expect(ran.code, ran.stdout + ran.stderr + (await journal(fresh))).toBe(0);
  expect(JSON.parse(ran.stdout)).toMatchObject({ newHost: true, others: ['host2'] });
  await fresh.ok(['claudecluster', 'nodes', 'remove', 'host2', '--dead']);
  await waitUntilHealthy(fresh, 1);
  // The new host's audit log must not be compared with that of the lost host.
  const audit = await fresh.run(['claudecluster', 'audit', 'verify']);
  expect(audit.code, audit.stdout + audit.stderr).toBe(0);
});
