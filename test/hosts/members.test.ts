/** Membership and permissions over IPv6: tokens, workers, voters that leave, and a voter that dies. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import {
  etcdMembers,
  initCluster,
  joinCluster,
  journal,
  property,
  statusOf,
  update,
  useHosts,
  waitUntilHealthy,
} from './support/cluster.ts';
import type { Host } from './support/host.ts';

const { hosts, at } = useHosts(4, { by: 'ipv6', voters: 0 });
let voters: string;
beforeAll(async () => {
  voters = await initCluster(at(0));
});

const token = async (...flags: string[]): Promise<string> =>
  (await at(0).ok(['claudecluster', 'token', 'create', ...flags])).trim();

describe('a token', () => {
  const refusedWith = async (text: string, ...flags: string[]): Promise<string> => {
    const { code, stderr } = await joinCluster(at(1), at(0), text, ...flags);
    expect(code).not.toBe(0);
    expect(await property(at(1), 'claudecluster.service', 'ActiveState')).toBe('inactive');
    return stderr;
  };

  it.each([
    ['that is malformed', () => 'CC1.abc', 'the input is not a join token'],
    ['with another secret', () => voters.replace(/.{4}$/, 'ffff'), 'this token is invalid'],
    [
      'of another cluster',
      () => voters.replace(/^CC1\..{8}/, 'CC1.00000000'),
      "the token does not match this cluster's root CA",
    ],
    [
      'that is unknown',
      () => voters.replace(/\.[0-9a-f]{12}\./, '.000000000000.'),
      'or does not belong to this cluster',
    ],
  ])('%s is rejected with the reason', async (_, text, why) => {
    expect(await refusedWith(text())).toContain(why);
  });

  it('is rejected for another node name or after it expires', async () => {
    const named = await token('--role', 'worker', '--node', 'w9', '--ttl', '15s');
    expect(await refusedWith(named)).toContain('this token is for w9, not for host2');
    const short = await token('--ttl', '10s');
    await new Promise((done) => setTimeout(done, 12_000));
    expect(await refusedWith(short)).toContain('expired');
  });

  it('is rejected after it is revoked', async () => {
    const lost = await token('--role', 'worker');
    const [, , id = ''] = lost.split('.');
    expect(await at(0).ok(['claudecluster', 'token', 'list'])).toContain(id);
    await at(0).ok(['claudecluster', 'token', 'revoke', id]);
    expect(await refusedWith(lost)).toContain('this token was revoked');
  });

  it('determines the role: two voters, one worker', async () => {
    for (const next of [at(1), at(2)]) {
      const { code, stderr } = await joinCluster(next, at(0), voters);
      expect(code, stderr + (await journal(next))).toBe(0);
    }
    const { code, stdout, stderr } = await joinCluster(at(3), at(0), await token('--role', 'worker'));
    expect([code, stdout], stderr + (await journal(at(3)))).toEqual([0, expect.stringContaining('a healthy worker')]);
    await waitUntilHealthy(at(0), 4);
    expect((await etcdMembers(at(0))).map(({ name }) => name).sort()).toEqual(['host1', 'host2', 'host3']);
    // A worker has no etcd certificate and no CA key to issue one.
    const keys = await at(3).run([
      'ls',
      '/var/lib/claudecluster/node/data/tls/etcd',
      '/var/lib/claudecluster/node/data/issuing.json',
    ]);
    expect(keys.stdout).toBe('');
  });

  it('that is used up closes the join listener', async () => {
    await waitFor(
      'the join listener to close',
      async () => {
        const { code } = await at(1).run(['curl', '-gsk', '--max-time', '2', `https://${at(0).address}:7421/v1/trust`]);
        return code !== 0;
      },
      { timeoutMs: 30_000 },
    );
  });
});

/** Runs the CLI with a copy of the worker's certificate and key. */
const stolen = (...argv: string[]) => at(3).run(['claudecluster', '--config', '/root/stolen.yaml', ...argv]);

describe('permissions', () => {
  /** Runs a command on the worker with a new client configuration for `role`. */
  const as = async (role: string, ...argv: string[]): Promise<[number, string]> => {
    const file = await at(0).ok(['claudecluster', 'operator', 'create', `ann-${role}`, '--role', role]);
    await at(3).ok(['tee', '/root/ann.yaml'], { input: file });
    const { code, stderr } = await at(3).run(['claudecluster', '--config', '/root/ann.yaml', ...argv]);
    return [code, stderr];
  };

  it('a viewer has read-only access', async () => {
    expect((await as('viewer', 'status'))[0]).toBe(0);
    expect(await as('viewer', 'update', '--yes')).toEqual([1, expect.stringContaining('may not call')]);
  });

  it('a deployer can update but cannot create tokens', async () => {
    expect((await as('deployer', 'update', '/packages/good-2.tar.gz', '--dry-run'))[0]).toBe(0);
    expect(await as('deployer', 'token', 'create')).toEqual([1, expect.stringContaining('may not call')]);
  });

  it('root on a worker has read-only access, so a worker token grants no operator rights', async () => {
    expect((await at(3).run(['claudecluster', 'status'])).code).toBe(0);
    for (const argv of [
      ['update', '--yes'],
      ['token', 'create'],
      ['operator', 'create', 'eve'],
    ]) {
      const { code, stderr } = await at(3).run(['claudecluster', ...argv]);
      expect([code, stderr], argv.join(' ')).toEqual([1, expect.stringContaining('may not call')]);
    }
    await at(3).ok(['claudecluster', 'operator', 'renew']);
  });

  it('remote commands are refused unless the node enables them', async () => {
    const [code, output] = await as('operator', 'exec', 'host2', '--', 'id');
    expect([code === 0, output]).toEqual([false, expect.stringContaining('remote commands are disabled on host2')]);
  });

  it('a revoked certificate is rejected, and the audit log shows who revoked it', async () => {
    expect((await as('viewer', 'status'))[0]).toBe(0);
    await at(1).ok(['claudecluster', 'certs', 'revoke', 'ann-viewer', '--why', 'laptop lost']);
    const isRefused = async (): Promise<boolean> => {
      const { code, stderr } = await at(3).run(['claudecluster', '--config', '/root/ann.yaml', 'status']);
      return code !== 0 && stderr.includes('revoked');
    };
    await waitFor('the file to be refused', isRefused, { timeoutMs: 15_000, everyMs: 300 });
    expect(await at(0).ok(['claudecluster', 'audit', 'tail', '--all'])).toMatch(/root@host2.*revoke/);
    await at(1).ok(['claudecluster', 'audit', 'verify']);
  });

  it('a backup verifies, and recovery is refused while the cluster has a quorum', async () => {
    const { id } = JSON.parse(await at(0).ok(['claudecluster', 'backup', 'save', '--json'])) as { id: string };
    await at(0).ok(['claudecluster', 'backup', 'verify', id]);
    const { code } = await at(0).run(['claudecluster', 'recover', '--from-survivor', '--yes']);
    expect(code).toBe(3);
  });

  it('a client that knows only a follower reaches the leader with its own certificate', async () => {
    const { leader } = (await statusOf(at(0))).cluster;
    const follower = hosts.slice(0, 3).find(({ name }) => name !== leader) as Host;
    const file = await at(0).ok(['claudecluster', 'operator', 'create', 'bea', '--role', 'deployer']);
    const oneAddress = file.replace(/addresses:\n(?: +- .*\n)+/, `addresses: ["${follower.address}:7420"]\n`);
    expect(oneAddress).not.toBe(file);
    await at(3).ok(['tee', '/root/bea.yaml'], { input: oneAddress });
    const plan = ['update', '/packages/good-2.tar.gz', '--dry-run'];
    const { code, stderr } = await at(3).run(['claudecluster', '--config', '/root/bea.yaml', ...plan]);
    expect(code, stderr).toBe(0);
  });

  it('a client configuration rejects nodes that it does not list', async () => {
    const file = await at(0).ok(['claudecluster', 'operator', 'create', 'eve', '--role', 'viewer']);
    const altered = file.replace(/addresses:\n(?: +- .*\n)+/, `addresses: ["${at(3).address}:7420"]\n`);
    await at(2).ok(['tee', '/root/eve.yaml'], { input: altered });
    const status = ['claudecluster', '--config', '/root/eve.yaml', 'status'];
    const { code, stderr } = await at(2).run(status);
    expect([code === 0, stderr]).toEqual([
      false,
      expect.stringMatching(/the server is host4, not host\d or host\d or host\d/),
    ]);
    // An older file without `nodes` accepts any node, and a worker refers the client to the voters.
    await at(2).ok(['tee', '/root/eve.yaml'], { input: altered.replace(/nodes:\n(?: +- .*\n)+/, '') });
    expect((await at(2).run(status)).code).toBe(0);
    // A worker knows the voters' names from its first start.
    expect(await at(3).ok(['cat', '/etc/claudecluster/config.yaml'])).toMatch(/voterIds:\n +- host\d/);
  });

  it("a worker's key cannot run commands or access etcd", async () => {
    const tls = '/root/stolen';
    await at(3).ok(['cp', '-r', '/var/lib/claudecluster/node/data/tls', tls]);
    const own = `addresses: ["${at(0).address}:7420"]\ntls: {ca: ${tls}/ca.pem, cert: ${tls}/node.pem, key: ${tls}/node.key}\n`;
    await at(3).ok(['tee', '/root/stolen.yaml'], { input: own });
    expect((await stolen('status')).code).toBe(0);
    for (const argv of [
      ['update', '--yes'],
      ['updates', 'abort', 'u-1'],
      ['token', 'create'],
      ['exec', 'host1', '--', 'id'],
      ['exec', 'host1', '--', 'claudecluster', 'node', 'rollback'],
      ['exec', 'host4', '--', 'claudecluster', 'node', 'rollback'],
      ['nodes', 'approve', 'host4'],
    ]) {
      const { code, stderr } = await stolen(...argv);
      expect([code === 0, stderr], argv.join(' ')).toEqual([false, expect.stringContaining('may not call')]);
    }
    const etcd = await at(3).run([
      'env',
      'ETCDCTL_API=3',
      'etcdctl',
      `--endpoints=https://${at(0).address}:2379`,
      '--command-timeout=3s',
      `--cacert=${tls}/ca.pem`,
      `--cert=${tls}/node.pem`,
      `--key=${tls}/node.key`,
      '--insecure-skip-tls-verify',
      'get',
      '/',
      '--prefix',
    ]);
    expect([etcd.code === 0, etcd.stdout]).toEqual([false, '']);
  });
});

describe('a node', () => {
  it('is updated, worker or voter', async () => {
    const { outcome, ran } = await update(at(0), 'good-1');
    expect(outcome, ran.stderr).toBe('committed');
  });

  it('with an older package shows in status, and blocks an update that needs a newer package', async () => {
    const hostFile = join(at(3).root, 'usr/lib/claudecluster/host.json');
    const before = readFileSync(hostFile);
    writeFileSync(hostFile, JSON.stringify({ version: '0.3.9', contract: 0 }));
    const older = async (): Promise<boolean> => (await at(0).ok(['claudecluster', 'status'])).includes('0.3.9');
    await waitFor('the older package to be seen', older, { timeoutMs: 30_000 });
    const { code, stdout, stderr } = await at(0).run([
      'claudecluster',
      'update',
      '/packages/good-2.tar.gz',
      '--dry-run',
    ]);
    expect([code, stdout + stderr]).toEqual([3, expect.stringMatching(/host4.*package 0\.3\.9/)]);
    writeFileSync(hostFile, before);
    await waitFor('the package to be as it was', async () => !(await older()), { timeoutMs: 30_000 });
  });

  it('that is alive is not removed by mistake', async () => {
    const { code, stderr } = await at(0).run(['claudecluster', 'nodes', 'remove', 'host3']);
    expect([code, stderr]).toEqual([3, expect.stringContaining('host3 is alive')]);
  });

  it.each(['purge', 'autopurge', 'remove -o APT::Get::Purge=true'])(
    'that is a voter refuses apt-get %s before it leaves',
    async (how) => {
      const { code, stdout, stderr } = await at(2).run(['apt-get', ...how.split(' '), '-y', 'claudecluster']);
      expect([code === 0, stdout + stderr]).toEqual([
        false,
        expect.stringContaining('Run "claudecluster leave" first'),
      ]);
      expect(await property(at(2), 'claudecluster.service', 'ActiveState')).toBe('active');
    },
  );

  it('that leaves is removed from etcd and the node list, and can join again', async () => {
    await at(2).ok(['claudecluster', 'leave']);
    expect((await etcdMembers(at(0))).map(({ name }) => name).sort()).toEqual(['host1', 'host2']);
    expect((await statusOf(at(0))).nodes.map(({ nodeId }) => nodeId)).not.toContain('host3');
    expect(await property(at(2), 'claudecluster.service', 'ActiveState')).toBe('inactive');
    const { code, stderr } = await joinCluster(at(2), at(0), await token('--role', 'voter'));
    expect(code, stderr + (await journal(at(2)))).toBe(0);
    await waitUntilHealthy(at(0), 4);
  });

  it('that died is replaced by another host', async () => {
    await at(1).cutPower();
    await waitFor(
      'it to be offline',
      async () => {
        const { nodes } = await statusOf(at(0));
        return nodes.find(({ nodeId }) => nodeId === 'host2')?.status === 'offline';
      },
      { timeoutMs: 30_000 },
    );
    // Adding a voter while a dead member is listed would risk the quorum.
    await at(3).ok(['claudecluster', 'leave']);
    // Its certificate has not expired, but the cluster checks membership on every call.
    expect(await stolen('status')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/does not belong|was revoked/),
    });
    const another = await token('--role', 'voter');
    const early = await joinCluster(at(3), at(0), another);
    expect([early.code, early.stderr]).toEqual([3, expect.stringContaining('claudecluster nodes remove host2 --dead')]);
    const successor = await at(0).ok(['claudecluster', 'nodes', 'replace', 'host2', '--with', 'host4']);
    const { code, stderr } = await joinCluster(at(3), at(0), successor);
    expect(code, stderr + (await journal(at(3)))).toBe(0);
    await waitUntilHealthy(at(0), 3);
    expect((await etcdMembers(at(0))).map(({ name }) => name).sort()).toEqual(['host1', 'host3', 'host4']);
  });
});
