/** Failures on a host during a trial. The tests share one cluster of three. */
import { chmodSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { type ArchiveOptions, makeArchive } from './support/archive.ts';
import { installedOn, property, state, statusOf, update, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';

const { hosts, fleet, roles, logs } = useHosts(3);

/** Starts an update and returns once the host has switched to the release. The update continues. */
async function putOnTrial(victim: Host, by: Host, name: string, options: ArchiveOptions = {}) {
  const before = installedOn(victim);
  const running = update(by, await makeArchive(name, options), '--only', victim.name);
  await waitFor('the trial', () => installedOn(victim) !== before, { timeoutMs: 90_000, everyMs: 20 });
  return { before, running };
}
const runs = async (host: Host, release: string): Promise<boolean> => {
  const pid = await property(host, 'claudecluster.service', 'MainPID');
  return (await host.run(['cat', `/proc/${pid}/cmdline`])).stdout.includes(release);
};
const trialIsOpen = (host: Host): boolean => existsSync(state(host, 'trial.json'));

it('a package upgrade does not affect a running trial', async () => {
  const { leads, victim } = await roles();
  const { running } = await putOnTrial(victim, leads, 'upgraded-meanwhile');
  const onTrial = installedOn(victim);
  await victim.ok(['apt-get', 'install', '-qq', '-y', '/packages/next.deb']);
  expect((await running).outcome, await logs()).toBe('committed');
  expect([installedOn(victim), await runs(victim, onTrial)]).toEqual([onTrial, true]);
  expect(await property(victim, 'claudecluster-guard.path', 'ActiveState')).toBe('active');
  await waitUntilHealthy(leads, 3);
});

it('the leader hands over and rolls back a build that crashes after becoming healthy', async () => {
  const { leads, other } = await roles();
  const before = installedOn(leads);
  const { outcome } = await update(
    other,
    await makeArchive('dies-later', { behaviour: 'dies-after=1500' }),
    '--only',
    leads.name,
  );
  expect([outcome, installedOn(leads)], await logs()).toEqual(['rolled-back', before]);
  await waitUntilHealthy(other, 3);
});

it('a host rolls back a build that exhausts its memory', async () => {
  const { leads, victim } = await roles();
  const eats = 'const held = []; setInterval(() => held.push(Buffer.alloc(20 << 20, 1)), 20);';
  victim.limitMemory(1_000);
  const { before, running } = await putOnTrial(victim, leads, 'eats-memory', { daemon: eats });
  const { outcome } = await running;
  victim.limitMemory(null);
  expect([outcome, installedOn(victim)], await logs()).toEqual(['rolled-back', before]);
  const { logTail, signal } = JSON.parse(await victim.ok(['cat', '/var/lib/claudecluster/data/last-rollback.json']));
  expect(signal, String(logTail)).toBe('SIGKILL');
  await waitUntilHealthy(leads, 3);
});

it('a host that reboots during a trial rolls back automatically', async () => {
  const { leads, victim } = await roles();
  const { before, running } = await putOnTrial(victim, leads, 'rebooted', { behaviour: 'hang' });
  const onTrial = installedOn(victim);
  await victim.reboot();
  expect((await running).outcome, await logs()).toBe('rolled-back');
  expect([installedOn(victim), trialIsOpen(victim)]).toEqual([before, false]);
  const output = (await victim.ok(['journalctl', '--no-pager', '-o', 'cat', '-u', 'claudecluster'])).split('\n');
  const start = output.find((line) => line.includes(`start of releases/${onTrial}`)) ?? '{}';
  const update = { updateId: expect.any(String), epoch: expect.any(Number) };
  expect(JSON.parse(start)).toMatchObject({ nodeId: victim.name, ...update });
  await waitUntilHealthy(leads, 3);
});

it('a node that is restarted manually during a trial is checked again and commits', async () => {
  const { leads, victim } = await roles();
  const { running } = await putOnTrial(victim, leads, 'restarted-by-hand');
  const healthy = join(state(victim), 'node/run/healthy.json');
  const isHealthy = (): boolean => existsSync(healthy) && readFileSync(healthy, 'utf8').includes(installedOn(victim));
  await waitFor('the release on trial to be healthy', isHealthy, { timeoutMs: 90_000, everyMs: 20 });
  await victim.ok(['systemctl', 'restart', 'claudecluster']);
  expect((await running).outcome, await logs()).toBe('committed');
  expect(await logs()).toContain('this start does not count');
  await waitUntilHealthy(leads, 3);
});

it('a guard that is killed after a rollback still restarts the daemon', async () => {
  const { leads, victim } = await roles();
  const real = join(victim.root, 'usr/bin/systemctl');
  renameSync(real, `${real}.real`);
  // The restart that begins the trial passes through. The restart that ends it never reaches systemd.
  const slow = '[ -e /var/lib/claudecluster/trial.json ] || [ "$1" != try-restart ] || sleep 300';
  writeFileSync(real, `#!/bin/sh\n${slow}\nexec /usr/bin/systemctl.real "$@"\n`);
  chmodSync(real, 0o755);
  const restore = (): void => {
    if (existsSync(`${real}.real`)) renameSync(`${real}.real`, real);
  };
  try {
    const { before, running } = await putOnTrial(victim, leads, 'restart-missed', { behaviour: 'hang' });
    await waitFor('the rollback', () => installedOn(victim) === before, { timeoutMs: 90_000, everyMs: 20 });
    await victim.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster-guard.service']);
    expect(await runs(victim, before)).toBe(false);
    restore();
    await waitFor('the previous release to run', () => runs(victim, before), { timeoutMs: 30_000 });
    expect((await running).outcome, await logs()).toBe('rolled-back');
  } finally {
    restore();
  }
  await waitUntilHealthy(leads, 3);
});

it('a host whose clock jumps by an hour in a trial keeps its deadlines', async () => {
  const { leads, victim } = await roles();
  const clock = join(victim.root, 'etc/clock');
  writeFileSync(clock, '+0\n');
  const library = (await victim.ok(['sh', '-c', 'ls /usr/lib/*/faketime/libfaketimeMT.so.1'])).trim();
  const jumping = ['FAKETIME_TIMESTAMP_FILE=/etc/clock', 'FAKETIME_NO_CACHE=1', 'FAKETIME_DONT_FAKE_MONOTONIC=1'];
  // For every process that systemd starts from here on: daemon, guard and helper.
  await victim.ok(['systemctl', 'set-environment', `LD_PRELOAD=${library}`, ...jumping]);
  await victim.ok(['systemctl', 'restart', 'claudecluster']);
  await waitUntilHealthy(leads, 3);
  /** How far the daemon's clock is ahead of the real time, in seconds. */
  const ahead = async (): Promise<number> => {
    const times = `journalctl -o cat -n 50 -u claudecluster | sed -n 's/.*"time":\\([0-9]*\\).*/\\1/p' | tail -n 1`;
    return (Number(await victim.ok(['sh', '-c', times])) - Date.now()) / 1_000;
  };
  const good = await putOnTrial(victim, leads, 'clock-ahead');
  writeFileSync(clock, '+3600\n');
  expect((await good.running).outcome, await logs()).toBe('committed');
  await victim.ok(['systemctl', 'restart', 'claudecluster']);
  await waitUntilHealthy(leads, 3);
  expect(await ahead()).toBeGreaterThan(3_000);
  const bad = await putOnTrial(victim, leads, 'clock-back', { behaviour: 'hang' });
  writeFileSync(clock, '+0\n');
  expect((await bad.running).outcome, await logs()).toBe('rolled-back');
  expect(installedOn(victim)).toBe(bad.before);
  await victim.ok(['systemctl', 'unset-environment', 'LD_PRELOAD']);
  await victim.ok(['systemctl', 'restart', 'claudecluster']);
  await waitUntilHealthy(leads, 3);
});

it('a host that cannot send to the leader either commits or rolls back', async () => {
  const { leads, victim } = await roles();
  const { before, running } = await putOnTrial(victim, leads, 'one-way');
  const onTrial = installedOn(victim);
  fleet().cut(victim, leads, 'out');
  await waitFor('the end of its trial', () => !trialIsOpen(victim), { timeoutMs: 90_000 });
  fleet().heal(victim);
  const { outcome } = await running;
  await waitUntilHealthy(leads, 3);
  expect(installedOn(victim), `${outcome}\n${await logs()}`).toBe(outcome === 'committed' ? onTrial : before);
});

it('a trial is rolled back after all hosts lose power', async () => {
  const { leads, victim } = await roles();
  const { before, running } = await putOnTrial(victim, leads, 'dark', { behaviour: 'hang' });
  const lostSight = running.catch(() => undefined);
  await Promise.all(hosts.map((host) => host.cutPower()));
  await lostSight;
  await Promise.all(hosts.map((host) => host.boot()));
  await waitFor('the rollback', () => installedOn(victim) === before, { timeoutMs: 90_000 });
  await waitUntilHealthy(leads, 3);
  const listed = (): Promise<string> => leads.ok(['claudecluster', 'updates', 'list', '--limit', '1', '--json']);
  const ended = async (): Promise<string | false> => ((await statusOf(leads)).update === null ? listed() : false);
  const output = await waitFor('the update to end', ended, { timeoutMs: 90_000, everyMs: 500 });
  expect(output, await logs()).toMatch(/rolled-back|aborted/);
});
