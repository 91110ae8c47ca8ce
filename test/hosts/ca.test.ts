/** CA rotation in a running cluster, as after a voter is stolen: the stolen keys no longer grant access. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { keys } from '../../src/base/store-keys.ts';
import { waitFor } from '../support/wait.ts';
import { startWriteProbe } from '../support/write-probe.ts';
import {
  etcdMembers,
  joinCluster,
  startCommand,
  state,
  statusOf,
  storeValue,
  update,
  useHosts,
  waitUntilHealthy,
  waitUntilUpdated,
} from './support/cluster.ts';
import type { Host, Ran } from './support/host.ts';

const { at, fleet, logs } = useHosts(4, { voters: 3 });
const unit = 'claudecluster.service';
const workerToken = async (): Promise<string> =>
  (await at(0).ok(['claudecluster', 'token', 'create', '--role', 'worker'])).trim();

/** Kills the leader's daemon at each rotation step until `work` ends. Returns the steps seen. */
async function killingLeaders(work: Promise<unknown>): Promise<string[]> {
  const seen: string[] = [];
  let over = false;
  const ended = work.finally(() => {
    over = true;
  });
  while (!over) {
    // Read the store directly, because a step may end before the CLI has started.
    const value = await storeValue(at(2), keys.cas).catch(() => null);
    const { step = 'done' } = JSON.parse(value ?? '{}') as { step?: string };
    if (step !== 'done' && !seen.includes(step)) {
      seen.push(step);
      const { cluster } = await statusOf(at(2)).catch(() => ({ cluster: { leader: null } }));
      const leads = [at(0), at(1), at(2)].find(({ name }) => name === cluster.leader);
      await leads?.run(['systemctl', 'kill', '--signal=KILL', unit]);
    }
    await new Promise((done) => setTimeout(done, 50));
  }
  await ended;
  return seen;
}

/** The CAs and certificates on a host's disk: for the API, for etcd clients and for Raft peers. */
const certificatesOn = (host: Host): { ca: string; cert: string }[] =>
  ['node', 'etcd/etcd', 'peer/peer'].map((name) => {
    const cert = state(host, `node/data/tls/${name}.pem`);
    return { ca: readFileSync(join(dirname(cert), 'ca.pem'), 'utf8'), cert: readFileSync(cert, 'utf8') };
  });
const voters = (): Host[] => [at(0), at(1), at(2)];
const trustedOn = (hosts: Host[]): string[] => hosts.flatMap((host) => certificatesOn(host).map(({ ca }) => ca));

/** Starts the command, signals it when the rotation reaches `step`, and returns its result. */
async function interruptedAt(step: string, signal: 'INT' | 'KILL', ...argv: string[]): Promise<Ran> {
  const command = startCommand(at(0), argv);
  const isThere = async (): Promise<boolean> =>
    (JSON.parse((await storeValue(at(0), keys.cas)) ?? '{}') as { step?: string }).step === step;
  const gaveUp = command.ended.then(async ({ code, stderr }) => {
    // On a slow machine the command may succeed before the test sees the step.
    if (code !== 0) throw new Error(`it ended before "${step}": ${stderr}${await logs()}`);
  });
  await Promise.race([gaveUp, waitFor(`"${step}"`, isThere, { timeoutMs: 100_000, everyMs: 20 })]);
  await command.signal(signal).catch(() => undefined);
  return command.ended;
}

/** The last `ca rotate` command that the output suggests. */
const advised = (output: string): string[] =>
  output
    .match(/claudecluster ca rotate( --continue)?$/gm)
    ?.at(-1)
    ?.split(' ') ?? [];

/** The output of `ca status`. Retries, because voters may be restarting. */
const readCaStatus = (): Promise<string> =>
  waitFor(
    'the cluster to name a command',
    async () => {
      const { stdout } = await at(0).run(['claudecluster', 'ca', 'status']);
      return advised(stdout).length > 0 && stdout;
    },
    { timeoutMs: 60_000, everyMs: 300 },
  );

describe('an interrupted CA rotation', () => {
  it('leaves every host unchanged if it is aborted after voters have restarted', async () => {
    const before = trustedOn(voters());
    await interruptedAt('trust', 'INT', 'claudecluster', 'ca', 'rotate', '--root-key', '/root/none.key');
    await waitFor('a host to trust others', () => trustedOn(voters()).some((ca) => !before.includes(ca)), {
      timeoutMs: 60_000,
    });
    const abort = async (): Promise<boolean> =>
      (await at(1).run(['claudecluster', 'ca', 'rotate', '--abort'])).code === 0;
    await waitFor('the abort to succeed', abort, { timeoutMs: 60_000, everyMs: 300 });
    await waitFor('all voters to trust only the old CAs', () => trustedOn(voters()).join() === before.join(), {
      timeoutMs: 60_000,
    });
    // An update can start once the last voter to restart has released the voter hold.
    const plan = ['claudecluster', 'update', '/packages/good-1.tar.gz', '--dry-run'];
    await waitFor('an update to be possible', async () => (await at(0).run(plan)).code === 0, { timeoutMs: 90_000 });
    await waitUntilHealthy(at(0), 3);
  });

  it('completes with the commands suggested after each interruption', async () => {
    const before = trustedOn(voters());
    const ann = await at(0).ok(['claudecluster', 'operator', 'create', 'ann', '--role', 'operator']);
    await at(1).ok(['tee', '/root/ann.yaml'], { input: ann });
    const begins = ['claudecluster', 'ca', 'rotate', '--root-key', '/root/first.key'];
    const first = await interruptedAt('trust', 'INT', ...begins);
    expect([first.code === 0, advised(first.stderr)], first.stderr).toEqual([false, ['claudecluster', 'ca', 'rotate']]);
    // A killed command prints no advice, so ask the cluster.
    await interruptedAt('people', 'KILL', ...advised(first.stderr));
    const statusOutput = await readCaStatus();
    expect(statusOutput).toContain('claudecluster operator renew');
    for (const host of [at(1), at(2)]) await host.ok(['claudecluster', 'operator', 'renew']);
    await at(1).ok(['claudecluster', 'operator', 'renew', '--config', '/root/ann.yaml']);
    const third = await interruptedAt('reissue', 'INT', ...advised(statusOutput));
    await interruptedAt('drop', 'KILL', ...advised(third.stderr));
    const ended = await at(0).run(advised(await readCaStatus()), { timeoutMs: 200_000 });
    expect([ended.code, ended.stdout], ended.stderr + (await logs())).toEqual([0, expect.stringContaining('new CAs')]);
    await waitUntilHealthy(at(0), 3);

    for (const host of voters()) {
      for (const { ca, cert } of certificatesOn(host)) {
        expect([ca.match(/BEGIN/g)?.length, before.includes(ca)]).toEqual([1, false]);
        expect(new X509Certificate(cert).verify(new X509Certificate(ca).publicKey)).toBe(true);
      }
      expect((await etcdMembers(host)).map(({ name }) => name).sort()).toEqual(['host1', 'host2', 'host3']);
      expect((await statusOf(host)).cluster.healthyVoters).toBe(3);
    }
    await at(1).ok(['claudecluster', 'status', '--config', '/root/ann.yaml']);
    const { outcome, ran } = await update(at(2), 'good-1');
    expect(outcome, ran.stderr).toBe('committed');
  });
});

describe('a CA rotation', () => {
  it('loses no writes when the leader dies at each step, and an offline worker rejoins with a token', async () => {
    const joined = await joinCluster(at(3), at(0), await workerToken());
    expect(joined.code, joined.stderr).toBe(0);
    await waitUntilHealthy(at(0), 4);
    await at(3).ok(['systemctl', 'stop', unit]);
    await at(0).ok(['cp', '-a', '/etc/claudecluster', '/root/stolen']);
    await at(0).ok(['cp', '-a', '/var/lib/claudecluster/node/data/tls/etcd', '/root/stolen-etcd']);
    const tls = state(at(0), 'node/data/tls/etcd');
    const files = { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') };
    const endpoints = [at(0), at(1), at(2)].map(({ address }) => `${address}:2379`);
    const probe = await startWriteProbe({ endpoints, tls: files }, {}, fleet().nodeInLan);
    const begins = at(0).run(['claudecluster', 'ca', 'rotate', '--root-key', '/root/ca.key'], { timeoutMs: 200_000 });
    expect(await killingLeaders(begins)).toContain('trust');
    const first = await begins;
    const { lost, acknowledged } = await probe.stop();
    expect([first.code, lost], first.stderr + (await logs())).toEqual([0, 0]);
    expect(acknowledged).toBeGreaterThan(100);
    for (const host of [at(1), at(2)]) await host.ok(['claudecluster', 'operator', 'renew']);
    const early = await at(0).run(['claudecluster', 'token', 'create', '--role', 'worker']);
    expect([early.code, early.stderr]).toEqual([3, expect.stringContaining('no host can join during a CA rotation')]);

    const ends = at(1).run(['claudecluster', 'ca', 'rotate', '--continue'], { timeoutMs: 200_000 });
    const killedAt = await killingLeaders(ends);
    const rest = await ends;
    expect([rest.code, rest.stdout], rest.stderr + (await logs())).toEqual([0, expect.stringContaining('new CAs')]);
    expect(killedAt).toEqual(expect.arrayContaining(['reissue', 'drop']));
    const { cluster, nodes } = await statusOf(at(2));
    expect([cluster.healthyVoters, nodes.find(({ nodeId }) => nodeId === 'host4')?.status]).toEqual([3, 'offline']);

    const thief = await at(0).run(['claudecluster', 'status', '--config', '/root/stolen/operator/config.yaml']);
    expect(thief.code, thief.stdout).not.toBe(0);
    const asked = ['--cacert=ca.pem', '--cert=etcd.pem', '--key=etcd.key', `--endpoints=https://${at(1).address}:2379`];
    const store = await at(0).run([
      'sh',
      '-c',
      'cd /root/stolen-etcd && ETCDCTL_API=3 exec etcdctl "$@" get --prefix /',
      'sh',
      ...asked,
    ]);
    expect([store.code, store.stdout]).toEqual([1, '']);

    await at(3).ok(['systemctl', 'start', unit]);
    const back = await joinCluster(at(3), at(0), await workerToken());
    expect([back.code, back.stdout], back.stderr + (await logs())).toEqual([
      0,
      expect.stringContaining('host4 is a healthy worker'),
    ]);
    await waitUntilHealthy(at(0), 4);

    // The worker missed an update, and no CA rotation can start until it has caught up.
    await waitUntilUpdated(at(3), at(0));
    // This client configuration still lists both the old and the new CAs.
    const again = await at(1).run(['claudecluster', 'ca', 'rotate', '--root-key', '/root/ca.key'], {
      timeoutMs: 200_000,
    });
    expect([again.code, again.stderr], again.stderr + (await logs())).toEqual([
      0,
      expect.stringContaining('1 of 3: done'),
    ]);
  });
});
