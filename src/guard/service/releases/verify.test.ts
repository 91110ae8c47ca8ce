import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createHost, type Host } from '../../../../test/support/service-guard.ts';
import { ClusterError } from '../../../errors.ts';
import { specFile } from '../../../release/service-tree.ts';
import { findExcuse } from '../../../services/blame/causes.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { readProcess, writeRunFile } from '../files.ts';
import type { InstanceOnDisk } from '../instance.ts';
import { applyRequest } from '../requests/requests.ts';
import { watchTrial } from '../verdict/watch.ts';
import { summariseDamage } from './damage.ts';
import { hashNeededReleases } from './verify.ts';

const crashExcuseOf = ({ crashFacts }: InstanceOnDisk): string | undefined =>
  findExcuse('shop', { ...crashFacts, watch: {} })?.seen;

/** As on an installed host, whose comparison sees none of the damage in these tests. */
async function installedHost(): Promise<Host> {
  const host = await createHost();
  host.deps.readOnlyReleases = true;
  host.verify.mockResolvedValue(undefined as never);
  return host;
}

/** Returns a function that repairs the release. */
function damage({ base }: Host, release: string): () => void {
  const file = join(base, 'releases', release, specFile);
  const text = readFileSync(file, 'utf8');
  writeFileSync(file, text.replace('server.js', 'serveR.js'));
  return () => writeFileSync(file, text);
}

function crashThreeTimes(host: Host): void {
  host.start();
  for (let crash = 0; crash < 3; crash++) host.start('itself');
}

it('a failed trial rolls back before any hash, and is blamed only after it', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  crashThreeTimes(host);
  expect(host.view()).toMatchObject({ installed: host.v1, lastRollback: { verifying: true, excuse: null } });
  expect(host.hash).not.toHaveBeenCalled();
  await watchTrial(host.deps);
  expect(host.hash.mock.calls).toEqual([[host.v2]]);
  expect(Object.keys(host.view().lastRollback ?? {})).not.toContainEqual(expect.stringMatching(/verifying|damage/));
});

/** Runs the watcher for one round, and returns the releases that it compared. */
async function comparedByWatcher(host: Host): Promise<string[]> {
  const ending = new AbortController();
  const clock = { ...host.deps.clock, sleep: async () => ending.abort() };
  host.verify.mockClear();
  await watchTrial({ ...host.deps, clock }, { signal: ending.signal });
  return host.verify.mock.calls.map(([release]) => release);
}

it('the rollback target is compared after the first crash of a trial, and not while the trial goes well', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.start();
  expect(await comparedByWatcher(host)).toEqual([]);
  host.start('itself');
  expect(await comparedByWatcher(host)).toEqual([host.v1]);
});

it("the leader's rollback compares its target first", async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.start();
  host.verify.mockClear();
  await host.ask('rollback');
  expect(host.verify.mock.calls).toEqual([[host.v1]]);
});

it("the leader's rollback does not wait for a comparison that has become a long hash", async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.start();
  host.verify.mockReturnValue(new Promise(() => {}));
  await host.ask('rollback');
  expect(host.view().installed).toBe(host.v1);
});

it('damage that ended a trial is reported, also in the rollback target, and remembered after the repair', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  const repairs = [host.v1, host.v2].map((release) => damage(host, release));
  crashThreeTimes(host);
  await watchTrial(host.deps);
  expect(summariseDamage(host.base).damaged).toEqual([host.v1, host.v2]);
  for (const repair of repairs) repair();
  for (const release of [host.v1, host.v2]) await applyRequest(host.deps, { verb: 'import', release });
  expect(summariseDamage(host.base)).toEqual({});
  expect(host.view().lastRollback?.damage).toContain('does not match');
});

it('an import that repairs the release on trial does not hide its damage', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  const repair = damage(host, host.v2);
  host.deps.releases.import = async () => repair();
  await applyRequest(host.deps, { verb: 'import', release: host.v1 });
  crashThreeTimes(host);
  await watchTrial(host.deps);
  expect(host.view().lastRollback?.damage).toContain('does not match');
});

async function commitWatched(host: Host, port: number | null = 3000): Promise<string> {
  const release = addServiceRelease(host.base, { v: 2, port, watchMs: 600_000 });
  await host.activate(release);
  host.start();
  await host.commit();
  return release;
}

it.each([
  [{}, undefined],
  [{ portTaken: true }, expect.stringContaining('another process listens')],
  [{ diskFull: true }, 'the disk is full or not writable'],
  [{ missing: ['TOKEN'] }, 'TOKEN is not set'],
])('a host with %j explains the crash of a watched release for as long as it counts', async (facts, excuse) => {
  const host = await installedHost();
  await commitWatched(host);
  const usual = host.world.facts;
  host.world.facts = { ...usual, ...facts };
  host.start('itself');
  host.world.facts = usual;
  host.start('itself');
  expect(crashExcuseOf(host.view())).toEqual(excuse);
  await host.deps.clock.sleep(600_000);
  expect(crashExcuseOf(host.view())).toBeUndefined();
});

it('crashes do not count from the update of a database until 30 s after its restart', async () => {
  const host = await installedHost();
  const { clock, unit } = host.deps;
  await commitWatched(host);
  unit.usesReplacedServer = () => true;
  host.start('itself');
  unit.usesReplacedServer = () => false;
  writeRunFile(host.deps, 'database-restart.json', { unit: 'postgres', state: 'ended', atMs: clock.nowMs() });
  host.start('itself');
  await clock.sleep(30_000);
  host.start('itself');
  expect(readProcess(host.deps)?.recentCrashes?.atMs).toHaveLength(1);
});

it('a trial that fails beside a replaced database is excused', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.deps.unit.usesReplacedServer = () => true;
  crashThreeTimes(host);
  expect(host.view().lastRollback?.excuse?.seen).toBe('a package has replaced the running PostgreSQL');
});

it('a trial that fails after pasta has failed for its release is excused', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.deps.unit.hasLostNetwork = (release) => release === host.v2;
  crashThreeTimes(host);
  expect(host.view().lastRollback?.excuse?.code).toBe('network');
});

it('a taken port explains no crash of a process without a port', async () => {
  const host = await installedHost();
  await commitWatched(host, null);
  host.world.facts.portTaken = true;
  host.start('itself');
  expect(crashExcuseOf(host.view())).toBeUndefined();
});

it('an import that repairs a watched release does not hide why it crashed', async () => {
  const host = await installedHost();
  const release = await commitWatched(host);
  const excuseAfterImport = () =>
    applyRequest(host.deps, { verb: 'import', release: host.v2 }).then(() => crashExcuseOf(host.view()));
  crashThreeTimes(host);
  expect(await excuseAfterImport()).toBeUndefined();
  const repair = damage(host, release);
  host.deps.releases.import = async () => repair();
  expect(await excuseAfterImport()).toBe('its files were damaged');
  await host.activate(host.v2, 'd-3');
  expect(crashExcuseOf(host.view())).toBeUndefined();
});

it('a release that can write into its files is not excused by their damage', async () => {
  const host = await createHost();
  await host.activate(host.v2);
  damage(host, host.v2);
  crashThreeTimes(host);
  await watchTrial(host.deps);
  expect(host.view().lastRollback).toMatchObject({ release: host.v2, excuse: null });
  expect(Object.keys(host.view().lastRollback ?? {})).not.toContainEqual(expect.stringMatching(/verifying|damage/));
});

it('a read-only release that differs at its commit is not said to have written into itself', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.start();
  damage(host, host.v2);
  host.verify.mockRejectedValue(new ClusterError('verify-failed', 'it differs'));
  await expect(host.commit()).rejects.toThrow('is damaged on this node');
  await watchTrial(host.deps);
  expect(host.view()).toMatchObject({ installed: host.v1, lastRollback: { damage: expect.any(String) } });
});

it('the hourly hash marks a damaged rollback target, which a comparison then neither clears nor accepts', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  host.start();
  await host.commit();
  const repair = damage(host, host.v1);
  expect(await hashNeededReleases(host.deps)).toEqual([expect.stringContaining(host.v1.slice(0, 12))]);
  await expect(host.activate(host.v1, 'd-3')).rejects.toMatchObject({ code: 'verify-failed' });
  expect(summariseDamage(host.base).damaged).toEqual([host.v1]);
  repair();
  expect([await hashNeededReleases(host.deps), summariseDamage(host.base)]).toEqual([[], {}]);
});

it('the hourly hash ends the report of a failed release that the repair of a shared file has mended', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  const repair = damage(host, host.v2);
  crashThreeTimes(host);
  await watchTrial(host.deps);
  expect(summariseDamage(host.base).damaged).toEqual([host.v2]);
  repair();
  await hashNeededReleases(host.deps);
  expect(summariseDamage(host.base)).toEqual({});
});

it('the hourly hash leaves a release on trial alone, and reports an installed release that is gone', async () => {
  const host = await installedHost();
  await host.activate(host.v2);
  await hashNeededReleases(host.deps);
  expect(host.hash.mock.calls).toEqual([[host.v1]]);
  await host.ask('rollback');
  rmSync(join(host.base, 'releases', host.v1), { recursive: true });
  await hashNeededReleases(host.deps);
  expect(summariseDamage(host.base)).toEqual({ damaged: [host.v1], damage: expect.stringContaining('not on this') });
});
