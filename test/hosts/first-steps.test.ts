/**
 * The steps of docs/operating/install.md, from bare hosts to an update, then common failures. The tests share one
 * cluster.
 */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { hashRelease } from '../../src/release/hash.ts';
import { installGuide, missingLines } from '../support/manual.ts';
import { waitFor } from '../support/wait.ts';
import { startWriteProbe } from '../support/write-probe.ts';
import { makeArchive } from './support/archive.ts';
import {
  etcdMembers,
  installedOn,
  joinCluster,
  property,
  state,
  update,
  useHosts,
  waitUntilHealthy,
} from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { nextVersion } from './support/packages.ts';

const { hosts, at, roles, logs, fleet } = useHosts(3, { voters: 0 });

/** Runs the command that docs/operating/install.md shows on this host, and expects the output that it shows. */
async function runAsDocumented(host: Host, command: string, input = ''): Promise<string> {
  const shown = installGuide().find((one) => one.host === host.name && one.argv[1] === command);
  if (shown === undefined) throw new Error(`docs/operating/install.md does not show ${command} on ${host.name}`);
  const argv = ['sh', '-c', 'cd /root && exec "$@" 2>&1', 'sh', ...shown.argv];
  const { code, stdout } = await host.run(argv, { input, timeoutMs: 230_000 });
  expect([code, missingLines(shown.output, stdout)], stdout + (await logs())).toEqual([0, []]);
  return stdout;
}

describe('a cluster of hosts', () => {
  it('is created on one host, and two more join with its token', async () => {
    const [one, two, three] = hosts as [Host, Host, Host];
    const token = /CC1\.\S+/.exec(await runAsDocumented(one, 'init'))?.[0] ?? '';
    for (const next of [two, three]) await runAsDocumented(next, 'join', token);
    await waitUntilHealthy(one, 3);
    await runAsDocumented(one, 'status');
    expect(await etcdMembers(two)).toEqual(
      expect.arrayContaining(hosts.map(({ name }) => expect.objectContaining({ name, isLearner: false }))),
    );
    // The token allowed two uses.
    const used = await joinCluster(two, one, token);
    expect(used.code).not.toBe(0);
  });

  it('runs the daemon as an unprivileged user and has hardened units', async () => {
    for (const unit of ['claudecluster', 'claudecluster-helper', 'claudecluster-guard']) {
      const output = await at(0).ok(['systemd-analyze', 'security', '--no-pager', `${unit}.service`]);
      const exposure = Number(/Overall exposure level for \S+: ([\d.]+)/.exec(output)?.[1]);
      expect(exposure, unit).toBeLessThanOrEqual(2);
    }
    expect(await property(at(0), 'claudecluster.service', 'User')).toBe('claudecluster');
  });

  it("serves the page on a voter's loopback address, after login only", async () => {
    const voter = at(1);
    const page = 'http://127.0.0.1:7425';
    const curl = (...words: string[]): Promise<string> =>
      voter.ok(['curl', '-sL', '--max-time', '10', '-b', '/tmp/jar', '-c', '/tmp/jar', ...words]);
    expect(await curl(`${page}/cluster`)).toContain('To log in');
    expect(await curl(`${page}/cluster`)).not.toContain(at(2).name);
    const { url } = JSON.parse(await voter.ok(['claudecluster', 'ui', '--at', page, '--json'])) as { url: string };
    expect(await curl('--data', `code=${new URL(url).hash.slice(1)}`, `${page}/login`)).toContain('No services yet');
    expect(await curl(`${page}/cluster`)).toContain(at(2).name);
    const elsewhere = await at(0).run(['curl', '-s', '--max-time', '2', `http://${voter.address}:7425`]);
    expect(elsewhere.code).not.toBe(0);
  });

  it('updates from an archive without losing writes', async () => {
    const tls = state(at(0), 'node/data/tls/etcd');
    const endpoints = hosts.map(({ address }) => `${address}:2379`);
    const files = { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') };
    const probe = await startWriteProbe({ endpoints, tls: files }, {}, fleet().nodeInLan);
    const before = installedOn(at(0));
    await at(0).ok(['cp', '/packages/good-1.tar.gz', '/root/claudecluster-0.10.0-release.tar.gz']);
    const updated = runAsDocumented(at(0), 'update');
    await Promise.allSettled([updated]);
    const { acknowledged, lost } = await probe.stop();
    expect(await updated).toContain('committed: every node runs the new release');
    await runAsDocumented(at(0), 'releases');
    expect({ lost, wrote: acknowledged > 100 }).toEqual({ lost: 0, wrote: true });
    const now = new Set(hosts.map(installedOn));
    expect(now.size).toBe(1);
    expect(now.has(before)).toBe(false);
  });

  it('runs the updated CLI for every user except root', async () => {
    const as = ['setpriv', '--reuid=nobody', '--regid=nogroup', '--clear-groups'];
    const build = async (...who: string[]): Promise<string> =>
      (JSON.parse(await at(0).ok([...who, 'claudecluster', 'version', '--json'])) as { buildHash: string }).buildHash;
    const installed = installedOn(at(0));
    expect([(await build(...as)) === installed, (await build()) === installed]).toEqual([true, false]);
  });

  it("has a compile cache for the package's release and for the new one, which only root can write", () => {
    const host = at(0);
    for (const release of readdirSync(state(host, 'releases'))) {
      const { uid, mode, size } = statSync(state(host, `compiled/${release}`));
      expect({ uid, mode: mode & 0o777, isFilled: size > 1_000_000 }).toEqual({ uid: 0, mode: 0o644, isFilled: true });
    }
  });

  const expectRollback = async (what: string): Promise<void> => {
    const before = hosts.map(installedOn);
    const { outcome } = await update(at(0), what);
    expect(outcome, await logs()).toBe('rolled-back');
    expect(hosts.map(installedOn)).toEqual(before);
    for (const each of hosts) expect(readdirSync(state(each))).not.toContain('trial.json');
    await waitUntilHealthy(at(0), 3);
  };
  it('rolls back a bad build: crash', () => expectRollback('crash'));
  it.each(['hang', 'dies-after'])('rolls back a bad build: %s', expectRollback);

  it('rolls back a build that ignores SIGTERM, leaves processes behind and tries to modify files', async () => {
    const { leads, victim } = await roles();
    const before = installedOn(victim);
    const { outcome } = await update(leads, 'hostile', '--only', victim.name);
    expect([outcome, installedOn(victim)], await logs()).toEqual(['rolled-back', before]);
    await waitUntilHealthy(leads, 3);
    expect((await victim.run(['pgrep', '-f', 'sleep 424242'])).stdout).toBe('');
    expect(existsSync(state(victim, 'node/spoiled'))).toBe(false);
    expect((await hashRelease(state(victim, `releases/${before}`))).hash).toBe(before);
  });

  it("applies a release's unit limits during its trial and rolls them back with it", async () => {
    const { leads, victim } = await roles();
    const ofDaemon = async (): Promise<string> => {
      const pid = await property(victim, 'claudecluster.service', 'MainPID');
      const { stdout } = await victim.run([
        'sh',
        '-c',
        `cat /proc/${pid}/limits; tr '\\0' '\\n' < /proc/${pid}/environ`,
      ]);
      return [/Max open files +(\d+)/.exec(stdout)?.[1], /^RELEASE_WORD=(.*)$/m.exec(stdout)?.[1]].join();
    };
    const before = await ofDaemon();
    const files = { 'unit.conf': '[Service]\nLimitNOFILE=8192\nEnvironment=RELEASE_WORD=tuned\n' };
    const running = update(leads, await makeArchive('tuned', { behaviour: 'hang', files }), '--only', victim.name);
    await waitFor('its limits', async () => (await ofDaemon()) === '8192,tuned', { timeoutMs: 120_000 });
    expect((await running).outcome, await logs()).toBe('rolled-back');
    expect(await ofDaemon()).toBe(before);
    await waitUntilHealthy(leads, 3);
  });

  it.each([
    ['knows-no-hosts', 'cannot run on an installed host'],
    ['needs-newer-package', 'needs a newer package on this host'],
    ['wants-to-be-root', 'sets User, which is not allowed'],
  ])('refuses a release that the package does not support: %s', async (what, why) => {
    if (what === 'wants-to-be-root') await makeArchive(what, { files: { 'unit.conf': '[Service]\nUser=root\n' } });
    const before = hosts.map(installedOn);
    const { ran } = await update(at(0), what);
    expect([ran.code === 0, ran.stdout + ran.stderr]).toEqual([false, expect.stringContaining(why)]);
    expect(hosts.map(installedOn)).toEqual(before);
  });

  it('a package upgrade restarts and switches nothing, and its release installs as a normal update', async () => {
    const before = hosts.map(installedOn);
    const pids = await Promise.all(hosts.map((each) => property(each, 'claudecluster.service', 'MainPID')));
    await Promise.all(hosts.map((each) => each.ok(['apt-get', 'install', '-qq', '-y', '/packages/next.deb'])));
    expect(hosts.map(installedOn)).toEqual(before);
    const still = await Promise.all(hosts.map((each) => property(each, 'claudecluster.service', 'MainPID')));
    expect(still).toEqual(pids);
    const { outcome, ran } = await update(at(1), '', '--installed');
    expect(outcome, ran.stderr + (await logs())).toBe('committed');
    expect(await at(2).ok(['claudecluster', 'version'])).toContain(nextVersion);
  });

  it('keeps the previous guard for rollbacks if a package has a broken one', async () => {
    const { leads, victim } = await roles();
    const previous = join(victim.root, 'usr/lib/claudecluster/previous');
    expect(existsSync(join(previous, 'in-charge'))).toBe(false);
    const { stdout, stderr } = await victim.run(['apt-get', 'install', '-qq', '-y', '/packages/broken-guard.deb']);
    expect(stdout + stderr).toContain('the previous guard stays active');
    expect(existsSync(join(previous, 'in-charge'))).toBe(true);
    const before = installedOn(victim);
    const { outcome } = await update(leads, 'crash-2', '--only', victim.name);
    expect([outcome, installedOn(victim)], await logs()).toEqual(['rolled-back', before]);
    await waitUntilHealthy(leads, 3);
  });

  it('resolves a trial automatically after a power loss', async () => {
    const { leads, victim } = await roles();
    const before = installedOn(victim);
    const running = update(leads, 'good-2', '--only', victim.name);
    await waitFor('the trial', () => installedOn(victim) !== before, { timeoutMs: 120_000, everyMs: 20 });
    await victim.cutPower();
    await victim.boot();
    const { outcome } = await running;
    await waitUntilHealthy(leads, 3);
    expect(['rolled-back', 'committed'], await logs()).toContain(outcome);
    const trial = readdirSync(state(victim)).includes('trial.json');
    expect({ trial, on: installedOn(victim) === before }).toEqual({ trial: false, on: outcome !== 'committed' });
  });

  it('restarts a guard that is killed during a trial, and rolls back', async () => {
    const { leads, victim } = await roles();
    const before = installedOn(victim);
    const running = update(leads, 'hang-2', '--only', victim.name);
    await waitFor('the guard', async () => (await property(victim, 'claudecluster-guard.service', 'MainPID')) !== '0', {
      timeoutMs: 120_000,
    });
    await victim.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster-guard.service']);
    expect((await running).outcome, await logs()).toBe('rolled-back');
    expect(installedOn(victim)).toBe(before);
    await waitUntilHealthy(leads, 3);
  });

  it('no file of a release can be written by the user of the daemon', async () => {
    const each = at(0);
    const release = `/var/lib/claudecluster/releases/${installedOn(each)}`;
    const as = ['setpriv', '--reuid=claudecluster', '--regid=claudecluster', '--clear-groups'];
    for (const path of [
      `${release}/index.js`,
      '/var/lib/claudecluster/trial.json',
      '/var/lib/claudecluster/dist',
      '/usr/lib/claudecluster/host-guard.js',
    ]) {
      const tried = await each.run([...as, 'sh', '-c', 'echo spoiled >> "$1" || ln -sfn /tmp "$1"', 'sh', path]);
      expect(tried.code, path).not.toBe(0);
    }
    expect(statSync(state(each, 'releases')).uid).toBe(0);
  });
});
