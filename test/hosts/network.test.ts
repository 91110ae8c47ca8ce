/** Network partitions, a failing rsync and a full disk. The tests share one cluster of three. */
import { chmodSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { makeArchive } from './support/archive.ts';
import { installedOn, property, update, useHosts, waitUntilHealthy } from './support/cluster.ts';

const { hosts, fleet, roles, logs } = useHosts(3, { diskMiB: 1_200 });

describe('a host that is cut off', () => {
  it('during a trial rolls back automatically and is healthy after it reconnects', async () => {
    const { leads, victim, other } = await roles();
    const before = installedOn(victim);
    const running = update(leads, 'good-1', '--only', victim.name);
    await waitFor('the trial', () => installedOn(victim) !== before, { timeoutMs: 120_000, everyMs: 20 });
    fleet().cut(victim, leads);
    fleet().cut(victim, other);
    await waitFor('the rollback', () => installedOn(victim) === before, { timeoutMs: 90_000 });
    fleet().heal(victim);
    expect((await running).outcome, await logs()).toBe('rolled-back');
    await waitUntilHealthy(leads, 3);
  });

  it('from the leader blocks updates only until it reconnects', async () => {
    const { leads, victim } = await roles();
    fleet().cut(victim, leads);
    const { outcome } = await update(leads, 'good-2');
    expect(outcome).toBe('refused');
    fleet().heal(victim);
    await waitUntilHealthy(leads, 3);
    const again = await update(leads, 'good-2');
    expect(again.outcome, again.ran.stderr + (await logs())).toBe('committed');
  });
});

it('a host whose rsync fails ends the update with nothing switched, and the next one works', async () => {
  const { leads, victim } = await roles();
  const before = hosts.map(installedOn);
  const name = await makeArchive('fetched-in-vain');
  const real = join(victim.root, 'usr/bin/rsync');
  renameSync(real, `${real}.real`);
  const fails = 'echo "rsync: out of order" >&2; exit 12';
  writeFileSync(real, `#!/bin/sh\ncase "$*" in --version) exec "$0.real" "$@";; esac\n${fails}\n`);
  chmodSync(real, 0o755);
  try {
    const { outcome, ran } = await update(leads, name);
    expect([outcome, ran.code], ran.stderr + (await logs())).toEqual(['failed', 4]);
    const { updateId } = JSON.parse(ran.stdout.trim().split('\n').at(-1) ?? '{}') as { updateId: string };
    const record = JSON.parse(await leads.ok(['claudecluster', 'updates', 'show', updateId, '--json']));
    const seen = expect.stringContaining('rsync: out of order');
    expect(record).toMatchObject({ failure: { nodeId: victim.name, kind: 'fetch', seen, next: expect.any(String) } });
    expect(hosts.map(installedOn)).toEqual(before);
  } finally {
    renameSync(`${real}.real`, real);
  }
  await waitUntilHealthy(leads, 3);
  const again = await update(leads, name);
  expect(again.outcome, again.ran.stderr + (await logs())).toBe('committed');
  expect(new Set(hosts.map(installedOn)).size).toBe(1);
});

it('a host whose disk fills up during a trial rolls back and is healthy once space is free', async () => {
  const { leads, victim } = await roles();
  const before = installedOn(victim);
  const running = update(leads, 'hang', '--only', victim.name);
  await waitFor('the trial', () => installedOn(victim) !== before, { timeoutMs: 120_000, everyMs: 20 });
  const filler = '/var/lib/claudecluster/filler';
  const { stderr } = await victim.run(['dd', 'if=/dev/zero', `of=${filler}`, 'bs=64k']);
  expect(stderr).toContain('No space left');
  await waitFor('the rollback', () => installedOn(victim) === before, { timeoutMs: 90_000 });
  const runsBefore = async (): Promise<boolean> => {
    const pid = await property(victim, 'claudecluster.service', 'MainPID');
    return (await victim.run(['cat', `/proc/${pid}/cmdline`])).stdout.includes(before);
  };
  await waitFor('the previous release to run', runsBefore, { timeoutMs: 60_000 });
  await victim.ok(['rm', filler]);
  expect((await running).outcome, await logs()).toBe('rolled-back');
  await waitUntilHealthy(leads, 3);
});
