/** etcd 3.4 of Debian 12 becomes 3.5 of Debian 13. Once all members run 3.5, 3.4 cannot read their data. */
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { waitFor } from '../support/wait.ts';
import type { Host } from './support/host.ts';
import { namesOf, useQuorum } from './support/quorum.ts';
import { etcd } from './support/quorum-etcd.ts';
import type { ReleaseOptions } from './support/quorum-rig.ts';
import { change, deploy, expectCommitted, listServices } from './support/services.ts';
import { hostTree } from './support/tree.ts';

const trees = { old: '', new: '' };
beforeAll(async () => {
  [trees.old, trees.new] = await Promise.all([hostTree([], '12'), hostTree([], '13')]);
}, 600_000);

const addEtcd = (tree: string, dir: string): void => copyFileSync(join(tree, 'usr/bin/etcd'), join(dir, 'bin/etcd'));
const oldRelease = (): ReleaseOptions => ({ version: '3.4.0', edit: (dir) => addEtcd(trees.old, dir) });

/** On the host `failsOn`, etcd works, but `status` never says that it has caught up. */
function newRelease(version: string, failsOn?: Host): ReleaseOptions {
  return {
    version,
    manifest: { oneWay: { below: '3.5', at: 'last-member' } },
    edit(dir) {
      addEtcd(trees.new, dir);
      if (failsOn === undefined) return;
      const status = join(dir, 'bin/status');
      const spoiled = `[ "$CLAUDECLUSTER_NODE" = ${failsOn.name} ] || caught_up=true`;
      writeFileSync(status, readFileSync(status, 'utf8').replace('caught_up=true', spoiled));
    },
  };
}

/** The minor versions by etcd's own account: of each host's member, or of the cluster as that member knows it. */
function minorsOn(hosts: Host[], field: 'etcdserver' | 'etcdcluster' = 'etcdserver'): Promise<string[]> {
  const minorOn = async (host: Host): Promise<string> =>
    JSON.parse(await host.ok(['curl', '-sS', '--max-time', '10', 'http://127.0.0.1:2479/version']))[field].slice(0, 3);
  return Promise.all(hosts.map(minorOn));
}

async function waitForApproval(host: Host): Promise<void> {
  const waits = async (): Promise<boolean> => {
    const output = await host.ok(['claudecluster', 'deployments', 'show', 'kv', '--json']);
    return (JSON.parse(output) as UpdateRecord).waiting?.code === 'approval';
  };
  await waitFor('the deployment to wait for an approval', waits, { timeoutMs: 120_000, everyMs: 2_000 });
}

const approve = (host: Host): Promise<string> => host.ok(['claudecluster', 'services', 'approve', 'kv', '--yes']);
const minimumVersion = async (host: Host): Promise<string | undefined> => (await listServices(host))[0]?.minimumVersion;

describe('before the last member', () => {
  const { rig, observe } = useQuorum(etcd, oldRelease);

  it('a bad release of etcd 3.5 is reverted to 3.4', async () => {
    await observe(async ({ leader, followers, roles }) => {
      const { code, outcome, failure, text } = await deploy(
        leader,
        rig().release(leader, newRelease('3.5.0', followers[1])),
      );
      expect([code, outcome, failure?.nodeId], text).toEqual([4, 'reverted', followers[1].name]);
      await roles();
      expect(await minorsOn(rig().hosts)).toEqual(['3.4', '3.4', '3.4']);
      expect(await minimumVersion(leader)).toBeUndefined();
    });
  });

  it('a good release of etcd 3.5 waits for the approval, and the leader changes once', async () => {
    const { leaders } = await observe(async ({ leader, followers, hostsWith }) => {
      const running = deploy(leader, rig().release(leader, newRelease('3.5.1')));
      await waitForApproval(leader);
      expect(await minorsOn([...followers, leader])).toEqual(['3.5', '3.5', '3.4']);
      expect(await minorsOn([leader], 'etcdcluster')).toEqual(['3.4']);
      await approve(leader);
      expectCommitted(await running);
      expect(namesOf(await hostsWith('stop'))).toEqual(namesOf([...followers, leader]));
      const isUpgraded = async (): Promise<boolean> => (await minorsOn([leader], 'etcdcluster'))[0] === '3.5';
      await waitFor('the cluster version 3.5', isUpgraded, { timeoutMs: 30_000, everyMs: 1_000 });
      expect(await minimumVersion(leader)).toBe('3.5');
    });
    expect(leaders).toHaveLength(2);
  });
});

describe('after the approval', () => {
  const { rig, observe, versions } = useQuorum(etcd, oldRelease);

  it('a bad release of etcd 3.5 stays through `rollback` and a power cut, until its fix', async () => {
    await observe(async ({ leader, roles, cutPower, restore }) => {
      const running = deploy(leader, rig().release(leader, newRelease('3.5.0', leader)));
      await waitForApproval(leader);
      await approve(leader);
      const { code, outcome, failure, operatorMust, text } = await running;
      expect([code, outcome, failure?.nodeId, operatorMust], text).toEqual([
        5,
        'failed',
        leader.name,
        expect.stringContaining('3.5'),
      ]);
      await roles();
      expect(await minorsOn(rig().hosts, 'etcdcluster')).toEqual(['3.5', '3.5', '3.5']);

      const refused = await change(leader, 'rollback', 'kv', '3.4.0');
      expect(
        refused.refusals.map((one) => one.code),
        refused.text,
      ).toContain('minimum-version');
      await cutPower(leader);
      await restore(leader);
      await roles();
      expect(await minorsOn(rig().hosts)).toEqual(['3.5', '3.5', '3.5']);

      expectCommitted(await deploy(leader, rig().release(leader, newRelease('3.5.1'))));
      expect(await versions()).toEqual(['3.5.1', '3.5.1', '3.5.1']);
    });
  }, 400_000);
});
