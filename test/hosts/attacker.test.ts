/** Hostile callers and secret leaks, with a voter, a worker, and a second voter that joins during an attack. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, it } from 'vitest';
import { createCa, issueCert } from '../../src/api/ca.ts';
import { readIssuingCas } from '../../src/api/trust.ts';
import { readVersion } from '../support/builds.ts';
import { certificateWith } from '../support/odd-certificates.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import {
  installedOn,
  joinCluster,
  journal,
  property,
  state,
  statusOf,
  useHosts,
  waitUntilHealthy,
} from './support/cluster.ts';
import type { Host, Ran } from './support/host.ts';

const stranger = fileURLToPath(new URL('./support/stranger.js', import.meta.url));
const run = promisify(execFile);

const { at, fleet } = useHosts(3, { voters: 0 });
let secrets: string[] = [];
/** For the second voter. */
let token = '';
/** The arguments and environments of all processes on this machine, including the hosts', during setup. */
const processTexts = new Set<string>();
const pidOf = (host: Host): Promise<string> => property(host, 'claudecluster.service', 'MainPID');

beforeAll(async () => {
  const scanTimer = setInterval(scanProcesses, 25);
  try {
    const output = await at(0).ok(['claudecluster', 'init', '--advertise', at(0).address, '--json']);
    const { recoveryKey } = JSON.parse(output) as { recoveryKey: string };
    const tokenFor = async (role: string): Promise<string> => {
      const made = await at(0).ok(['claudecluster', 'token', 'create', '--role', role, '--json']);
      return (JSON.parse(made) as { token: string }).token;
    };
    const workers = await tokenFor('worker');
    token = await tokenFor('voter');
    secrets = [recoveryKey, ...[workers, token].map((one) => one.split('.').at(-1) ?? ''), 'PRIVATE KEY'];
    const { code, stderr } = await joinCluster(at(1), at(0), workers);
    expect(code, stderr).toBe(0);
  } finally {
    clearInterval(scanTimer);
  }
  await waitUntilHealthy(at(0), 2);
});

function scanProcesses(): void {
  for (const pid of readdirSync('/proc')) {
    if (!/^\d+$/.test(pid)) continue;
    for (const file of ['cmdline', 'environ']) {
      try {
        processTexts.add(readFileSync(`/proc/${pid}/${file}`, 'utf8'));
      } catch {
        // The process has exited.
      }
    }
  }
}

/** Runs `attack` and checks throughout that no node restarts or misses a heartbeat. */
async function expectUndisturbed<T>(attack: () => Promise<T>): Promise<T> {
  const before = await Promise.all([at(0), at(1)].map(pidOf));
  let isOver = false;
  const over = attack().finally(() => {
    isOver = true;
  });
  do {
    const { nodes, cluster } = await statusOf(at(0));
    const seen = nodes.filter(({ nodeId }) => nodeId !== 'host3').map(({ status, healthy }) => [status, healthy]);
    expect([cluster.leader, seen]).toEqual([
      'host1',
      [
        ['active', true],
        ['active', true],
      ],
    ]);
  } while (!isOver);
  const outcome = await over;
  expect(await Promise.all([at(0), at(1)].map(pidOf))).toEqual(before);
  return outcome;
}

describe('a client without a certificate', () => {
  it('receives only TLS alerts on every port for 10,000 malformed frames', async () => {
    const ports = ['7420', '7421', '2379', '2380'];
    const attack = (port: string) => run(fleet().nodeInLan, [stranger, 'frames', at(0).address, port, '10000']);
    const received = await expectUndisturbed(() => Promise.all(ports.map(attack)));
    for (const [index, { stdout }] of received.entries()) {
      const { connections, served } = JSON.parse(stdout) as { connections: number; served: number };
      expect([ports[index], served, connections > 900]).toEqual([ports[index], 0, true]);
    }
  });

  it('cannot block clients or a joining host with 1,000 unfinished handshakes', async () => {
    const holders: ChildProcess[] = ['7420', '7421'].map((port) =>
      spawn(fleet().nodeInLan, [stranger, 'half-open', at(0).address, port, '1000'], {
        stdio: ['pipe', 'pipe', 'ignore'],
      }),
    );
    try {
      const open = await Promise.all(
        holders.map(async ({ stdout }) => String(await once(stdout as NonNullable<typeof stdout>, 'data'))),
      );
      expect(open.map(Number)).toEqual([1_000, 1_000]);
      const { code, stderr } = await expectUndisturbed(() => joinCluster(at(2), at(0), token));
      expect(code, stderr + (await journal(at(0)))).toBe(0);
    } finally {
      for (const holder of holders) holder.stdin?.end();
    }
    await waitUntilHealthy(at(0), 3);
  });
});

describe('a certificate', () => {
  const ca = () => readIssuingCas(state(at(0), 'node/data')).nodes;
  const ann = { role: 'operator', name: 'ann', days: 1 } as const;
  const twoDaysAgo = new Date(Date.now() - 2 * 86_400_000);
  const uri = (role: string): string => `claudecluster://${ca().clusterId}/${role}/ann`;
  /** Description, issuer, and the result of a status call: a failed handshake or gRPC's PERMISSION_DENIED. */
  const made: [string, () => Promise<{ certPem: string; keyPem: string }>, string][] = [
    ['of another CA', async () => issueCert(await createCa('c'), ann), 'none'],
    ['that has expired', () => issueCert(ca(), { ...ann, now: twoDaysAgo }), 'none'],
    ['for another cluster', () => issueCert({ ...ca(), clusterId: 'other' }, ann), '7'],
    ['with two identities', () => certificateWith(ca(), [uri('viewer'), uri('operator')]), '7'],
    ['for etcd', () => issueCert(readIssuingCas(state(at(0), 'node/data')).etcd, ann), 'none'],
  ];
  const ask = async ({ certPem, keyPem }: { certPem: string; keyPem: string }): Promise<unknown> => {
    const dir = tempDir('attacker');
    const file = join(dir, 'tls.json');
    writeFileSync(file, JSON.stringify({ cert: certPem, key: keyPem }));
    const { stdout } = await run(fleet().nodeInLan, [stranger, 'status', at(0).address, '7420', file]);
    removeDir(dir);
    return JSON.parse(stdout);
  };

  it.each(made)('%s receives no data', async (_what, issue, ended) => {
    expect(await ask(await issue())).toEqual({ ended, bytes: 0 });
  });

  it('of an operator gets an answer the same way', async () => {
    expect(await ask(await issueCert(ca(), ann))).toEqual({ ended: '0', bytes: expect.any(Number) });
  });
});

describe('the key of a node', () => {
  /** A client of the cluster with the certificate of that host's own node. */
  const asNodeOf = (host: Host, command: string, ...argv: string[]): Promise<Ran> => {
    const tls = '/var/lib/claudecluster/node/data/tls';
    const files = { ca: `${tls}/ca.pem`, cert: `${tls}/node.pem`, key: `${tls}/node.key` };
    const config = { addresses: [`${at(0).address}:7420`], tls: files };
    writeFileSync(join(host.root, 'root/as-node.yaml'), JSON.stringify(config), { mode: 0o600 });
    return host.run(['claudecluster', command, '--config', '/root/as-node.yaml', ...argv]);
  };

  it('allows node commands only from the leader, in its own epoch', async () => {
    const { epoch } = (await statusOf(at(0))).cluster;
    const runs = installedOn(at(1));
    /** Activates the current release, which changes nothing if it is allowed. */
    const order = async (by: Host, of: number): Promise<[number, string]> => {
      const nodeCommand = ['claudecluster', 'node', 'activate', runs, '--update', 'by-a-thief', '--epoch', String(of)];
      const { code, stdout, stderr } = await asNodeOf(by, 'exec', 'host2', '--', ...nodeCommand);
      return [code, stdout + stderr];
    };
    const before = await pidOf(at(1));
    expect(await order(at(0), epoch)).toEqual([0, expect.stringContaining('already installed and committed')]);
    const never = `this cluster never had a leader with epoch ${epoch + 1}`;
    expect(await order(at(0), epoch + 1)).toEqual([3, expect.stringContaining(never)]);
    const former = `this command has epoch ${epoch - 1}`;
    expect(await order(at(0), epoch - 1)).toEqual([3, expect.stringContaining(former)]);
    // The refusal is final for a worker, but another voter could become the leader.
    const others = [
      [at(1), 1],
      [at(2), 3],
    ] as const;
    for (const [other, code] of others) {
      expect(await order(other, epoch)).toEqual([code, expect.stringContaining('it is not the leader')]);
    }
    expect(await pidOf(at(1))).toBe(before);
    expect([installedOn(at(1)), existsSync(state(at(1), 'trial.json'))]).toEqual([runs, false]);
  });

  it('does not let a worker fetch a release before its update starts', async () => {
    await at(0).ok(['sh', '-c', 'mkdir /root/waits && tar -xpzf /packages/good-1.tar.gz -C /root/waits']);
    await at(0).ok(['/usr/lib/claudecluster/helper', 'seed', '/root/waits']);
    const { buildHash } = readVersion(join(at(0).root, 'root/waits'));
    const { code, stdout, stderr } = await expectUndisturbed(() =>
      at(1).run(['claudecluster', 'node', 'stage', buildHash, '--from', 'host1']),
    );
    expect([code, stdout + stderr]).toEqual([1, expect.stringContaining('host2 is a worker, and may not fetch')]);
    expect(existsSync(state(at(1), `releases/${buildHash}`))).toBe(false);
  });
});

describe('secrets on a host', () => {
  it('no process had a secret in its arguments or its environment, and none leaves a core dump', async () => {
    scanProcesses();
    expect([...processTexts].some((text) => text.includes('claudecluster\0join'))).toBe(true);
    for (const secret of secrets) expect([...processTexts].filter((text) => text.includes(secret))).toEqual([]);
    const pids = (await at(0).ok(['pgrep', '-u', 'claudecluster'])).trim().split('\n');
    expect(pids.length).toBeGreaterThan(1); // the daemon, and its etcd
    for (const pid of pids) {
      expect(await at(0).ok(['cat', `/proc/${pid}/limits`])).toMatch(/Max core file size +0 +0/);
    }
  });

  it('a world-readable key stops the daemon from starting, and the log shows the fix', async () => {
    const key = join(state(at(1)), 'node/data/tls/node.key');
    chmodSync(key, 0o644);
    await at(1).run(['systemctl', 'restart', '--no-block', 'claudecluster.service']);
    const exitCode = () => property(at(1), 'claudecluster.service', 'ExecMainStatus');
    const ended = waitFor('it to end', async () => (await exitCode()) === '5', { timeoutMs: 30_000 });
    await ended.catch(async (late) => {
      throw new Error(await journal(at(1)), { cause: late });
    });
    expect(await journal(at(1))).toContain('chmod 600 /var/lib/claudecluster/node/data/tls/node.key');
    chmodSync(key, 0o600);
    const isHealthy = async (): Promise<boolean> =>
      (await statusOf(at(0))).nodes.some(({ nodeId, healthy }) => nodeId === 'host2' && healthy);
    await waitFor('it to start by itself', isHealthy, { timeoutMs: 60_000 });
  });
});
