/** Runs the guard of a service on a real disk, with a floor between its two releases. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createHost, type Host } from '../../../../test/support/service-guard.ts';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import { planLocalRollback } from '../../../operator/local-rollback/choose-release.ts';
import { committedHere } from '../../../release/committed.ts';
import { removeTree } from '../../../release/tree.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { deploymentJob } from '../../../services/job.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { markDamaged } from '../../trial/release-integrity.ts';
import { readProcess } from '../files.ts';
import { jobStatus } from '../requests/jobs.ts';
import { applyRequest } from '../requests/requests.ts';
import { readRunStatus } from '../requests/runs.ts';
import { runServiceGuard } from '../verdict/run.ts';
import { watchTrial } from '../verdict/watch.ts';

const raise = ({ deps }: Pick<Host, 'deps'>, below = '2'): Promise<void> =>
  applyRequest(deps, { verb: 'floor', below });
const reason = '1.0.0 is below the minimum version 2; deploy 2 or later';
const refused = { code: 'refused', message: expect.stringContaining('below the minimum version 2') };
const worker = { run: ['work'], count: 1, health: { kind: 'process' as const }, env: {}, limits: {}, stopMs: 1000 };

async function onTrial({ withSecret = false, withFloor = true } = {}): Promise<Host> {
  const host = await createHost();
  if (withFloor) await raise(host);
  await host.activate(host.v2, 'd-2', withSecret ? host.store('new') : undefined);
  host.start();
  host.restart.mockClear();
  return host;
}

const keptOn = ({ v1, v2 }: Host) => ({
  installed: v2,
  trial: null,
  lastRollback: { kept: true, release: v2, knownGood: v1 },
});

const watchCorrupt = (file: string) => (host: Host) => {
  writeFileSync(join(host.base, file), '{');
  return watchTrial(host.deps);
};

it('a floor only rises, is synced before the request returns, and needs no release', async () => {
  const host = await createHost();
  await removeTree(host.base);
  const changes: string[] = [];
  const { disk } = host.deps;
  host.deps.disk = { ...disk, fsyncDir: (dir) => changes.push(`${dir} ${existsSync(join(dir, 'floor-3.10'))}`) };
  for (const below of ['3.5', '3.10', '3.10', '3', '3.9.9']) await raise(host, below);
  expect(host.view()).toMatchObject({ floor: '3.10', installed: emptyRelease });
  expect(changes.filter((one) => one === `${host.base} true`)).toHaveLength(4);
});

it('a floor that the disk refuses is an error, and the content of its file does not matter', async () => {
  const host = await createHost();
  host.world.full = true;
  await expect(raise(host)).rejects.toMatchObject({
    code: 'disk',
    message: 'cannot record the minimum version of shop',
  });
  host.world.full = false;
  await raise(host);
  writeFileSync(join(host.base, 'floor-2'), '\0garbage');
  writeFileSync(join(host.base, 'floor-notes.txt'), '');
  expect(host.start('itself').why).toBe(reason);
});

it('a release below the floor keeps running, but starts after neither a crash nor a reboot', async () => {
  const host = await createHost();
  await raise(host);
  expect([host.restart.mock.calls, readProcess(host.deps)?.state]).toEqual([[], 'running']);
  expect(host.start('itself')).toMatchObject({ run: null, why: reason });
  host.deps.bootId = 'boot-2';
  expect(host.start().run).toBeNull();
  expect(readProcess(host.deps)).toMatchObject({ state: 'stopped', why: reason });
  await host.activate(host.v2);
  expect(host.start().run?.spec.version).toBe('2.0.0');
  await host.commit();
  expect(host.view()).toMatchObject({ installed: host.v2, lastRollback: null });
});

it('a release below the floor can be stopped and removed, but not restarted, started or activated', async () => {
  const host = await createHost();
  await raise(host);
  await expect(host.ask('restart', 'd-3')).rejects.toMatchObject(refused);
  await expect(host.activate(host.v1, 'd-4', host.store('new'))).rejects.toMatchObject(refused);
  const older = addServiceRelease(host.base, { version: '1.9.0' });
  await expect(host.activate(older, 'd-5')).rejects.toMatchObject(refused);
  expect(host.restart).not.toHaveBeenCalled();
  await host.ask('stop', 'd-6');
  host.start();
  await expect(host.ask('start', 'd-7')).rejects.toMatchObject(refused);
  await host.activate(emptyRelease, 'd-8');
  host.start();
  await host.commit('d-8');
  await applyRequest(host.deps, { verb: 'remove' });
  expect(host.view().floor).toBeUndefined();
});

it('a release that crashes three times stays if its rollback target is below the floor, with its secrets', async () => {
  const host = await onTrial({ withSecret: true });
  for (let crash = 0; crash < 8; crash++)
    expect(host.start('itself').run).toMatchObject({ spec: { version: '2.0.0' }, secrets: { TOKEN: 'new' } });
  expect(host.view()).toMatchObject(keptOn(host));
  expect(host.view().lastRollback).toMatchObject({ cause: 'boots', starts: 3, logTail: host.world.log, excuse: null });
  expect(committedHere(host.base)[0]).toBe(host.v2);
  await expect(host.commit()).rejects.toThrow('d-2 has failed on this node');
});

it('a release that stays above a floor keeps its secrets on a full disk too', async () => {
  const host = await onTrial({ withSecret: true });
  host.world.full = true;
  await host.ask('rollback');
  expect(host.start('itself').run).toMatchObject({ spec: { version: '2.0.0' }, secrets: { TOKEN: 'new' } });
});

it.each<[string, (host: Host) => unknown]>([
  ['a deadline', ({ deps }) => watchTrial(deps)],
  ["the leader's request", ({ ask }) => ask('rollback')],
  ['a request on a full disk', ({ ask, world }) => Object.assign(world, { full: true }) && ask('rollback')],
  ['a corrupt trial file', watchCorrupt('trial.json')],
  ['corrupt progress', watchCorrupt('trial.progress.json')],
])('%s ends the trial above a floor on the new release, whose process is not restarted', async (_cause, end) => {
  const host = await onTrial();
  await end(host);
  expect(host.view()).toMatchObject(keptOn(host));
  expect(host.restart).not.toHaveBeenCalled();
  expect(host.start('itself').run?.spec.version).toBe('2.0.0');
});

it('a kept release is reported even if no evidence could be written', async () => {
  const host = await onTrial();
  host.world.full = true;
  await host.ask('rollback');
  rmSync(join(host.base, 'run/last-rollback.json'));
  expect(host.view()).toMatchObject(keptOn(host));
});

it('a read-only disk and reboots during the trial never start the release below the floor', async () => {
  const host = await onTrial();
  host.world.changesLeft = 0;
  for (const bootId of ['boot-2', 'boot-3']) {
    host.deps.bootId = bootId;
    expect(host.start().run?.spec.version).toBe('2.0.0');
  }
  host.world.changesLeft = Infinity;
  for (const bootId of ['boot-4', 'boot-5', 'boot-6']) {
    host.deps.bootId = bootId;
    expect(host.start().run?.spec.version).toBe('2.0.0');
  }
  expect(host.view()).toMatchObject(keptOn(host));
});

it('a guard that gives up on a disk that keeps changing starts the release on trial, not the one below the floor', async () => {
  const host = await onTrial();
  const { disk } = host.deps;
  const create: typeof disk.create = (path, ...rest) => {
    if (path.includes('trial.progress')) throw Object.assign(new Error('gone'), { code: 'ENOENT' });
    return disk.create(path, ...rest);
  };
  host.deps.disk = { ...disk, create };
  const { run, notes } = host.start('itself');
  expect([run?.spec.version, notes]).toEqual(['2.0.0', expect.arrayContaining([expect.stringContaining('stable')])]);
});

it.each([
  ['with a floor', true, false],
  ['with a floor and a corrupt trial file', true, true],
  ['before the floor arrives', false, false],
])('a rollback that is interrupted at any write %s never starts the old release', async (_when, withFloor, corrupt) => {
  for (let changes = 0, isDone = false; !isDone; changes += 1) {
    const host = await onTrial({ withSecret: !corrupt, withFloor });
    if (corrupt) writeFileSync(join(host.base, 'trial.json'), '{');
    const rollBack = () => runServiceGuard(host.deps, 'tick', { cause: 'leader', why: 'requested' });
    host.world.changesLeft = changes;
    rollBack();
    isDone = host.world.changesLeft > 0;
    const hasEnded = ['trial.json', 'trial.ending.json'].every((name) => !existsSync(join(host.base, name)));
    host.world.changesLeft = Infinity;
    await raise(host);
    host.deps.bootId = 'boot-2';
    rollBack();
    const { run, why } = host.start();
    if (hasEnded && !withFloor) expect([run, why]).toEqual([null, reason]);
    else {
      expect([changes, run?.spec.version, run?.secrets.TOKEN]).toEqual([changes, '2.0.0', corrupt ? undefined : 'new']);
      expect(host.view()).toMatchObject(keptOn(host));
    }
  }
});

it('a fix follows a kept release, and returns to it if it fails', async () => {
  const host = await onTrial();
  await host.ask('rollback');
  const fix = addServiceRelease(host.base, { version: '2.0.1' });
  await host.activate(fix, 'd-3');
  expect(host.start().release).toBe(fix);
  await host.ask('rollback', 'd-3');
  expect(host.restart).toHaveBeenCalledTimes(2);
  expect(host.start().run?.spec.version).toBe('2.0.0');
  expect(host.view().lastRollback?.kept).toBeUndefined();
});

it('neither a damaged rollback target nor a lost dist is replaced by a release below the floor', async () => {
  const host = await onTrial();
  await host.commit();
  markDamaged(host.base, { release: host.v2, why: 'a file differs', at: '' });
  await host.activate(addServiceRelease(host.base, { version: '2.0.1' }), 'd-3');
  markDamaged(host.base, { release: host.v2, why: 'a file differs', at: '' });
  await host.ask('rollback', 'd-3');
  expect(host.view().installed).toBe(host.v2);
  rmSync(join(host.base, 'dist'));
  symlinkSync(`releases/${host.v1}`, join(host.base, 'dist.bak'));
  expect(host.start().run?.spec.version).toBe('2.0.0');
});

it('a first deployment that fails returns to the empty release despite a floor', async () => {
  const host = await createHost();
  await removeTree(host.base);
  await raise(host);
  await host.activate(addServiceRelease(host.base, { version: '2.0.0' }));
  await host.ask('rollback');
  expect([host.view().installed, host.view().lastRollback?.kept]).toEqual([emptyRelease, undefined]);
});

it('no job, schedule or one-off command runs in a release below the floor', async () => {
  const host = await createHost();
  const start = vi.fn(async () => {});
  const runner = { start, stop: start, isRunning: async () => false, output: () => ({ lines: [], lineCount: 0 }) };
  Object.assign(host.deps.unit, { jobs: runner, runs: runner });
  const release = addServiceRelease(host.base, { version: '1.0.0', releaseCommand: ['migrate'] });
  await raise(host);
  const job = { updateId: 'd-3', epoch: 1, kind: 'releaseCommand', release, secrets: '' } as const;
  await applyRequest(host.deps, { verb: 'start-job', ...job });
  expect((await jobStatus(host.deps, deploymentJob('d-3', 'releaseCommand'))).why).toContain(reason);
  await applyRequest(host.deps, { verb: 'start-run', id: 'a'.repeat(16), schedule: 'tidy', timeoutMs: 1000 });
  expect(readRunStatus(host.deps, 'a'.repeat(16))?.why).toContain(reason);
  await expect(applyRequest(host.deps, { verb: 'start-one-off', id: 'b'.repeat(16) })).rejects.toMatchObject(refused);
  expect(start).not.toHaveBeenCalled();
});

it('a local rollback is refused below the floor, during the trial and after it', async () => {
  const host = await onTrial();
  const detail = { seen: reason, next: expect.not.stringContaining('1.0.0') };
  await expect(planLocalRollback(host.base, 'shop')).rejects.toMatchObject({ code: 'refused', detail });
  await host.commit();
  await expect(planLocalRollback(host.base, 'shop', '1.0.0')).rejects.toMatchObject({ code: 'refused', detail });
});

it('a slot and a replica below the floor keep running, and do not start again once they end', async () => {
  const host = await createSlotHost({ processes: { worker } });
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  await raise(host);
  await expect(host.share('d-b', 10)).rejects.toMatchObject(refused);
  await expect(host.switchTo(host.b, 'd-b')).rejects.toMatchObject(refused);
  await expect(host.startBeside(host.b, 'd-c')).rejects.toMatchObject(refused);
  await host.step('web');
  await host.runRestarts();
  expect([host.answer(), host.running()]).toEqual(['a', ['web.1 a', 'web.2 b', 'worker.1 a']]);
  for (const name of ['web.1', 'web.2', 'worker.1']) host.crash(name);
  await host.runRestarts();
  expect(host.running()).toEqual([]);
  for (const name of [undefined, 'worker.1']) expect(readProcess(host.deps, name)?.why).toContain('minimum version 2');
});

it.each([
  ['a crash', 'boots'],
  ['failed requests', 'errors'],
])('after %s, the traffic does not return to an old slot below the floor', async (_what, cause) => {
  const host = await createSlotHost();
  const release = host.add('2.0.0');
  await raise(host);
  await host.startBeside(release, 'd-b');
  await host.runRestarts();
  host.serve('web.2', 0);
  await host.switchTo(release, 'd-b', { judge: true, before: { requests: 1000, failures: 0 } });
  await host.runRestarts();
  host.events.length = 0;
  if (cause === 'boots') host.crash('web.2');
  await host.runRestarts();
  await host.watch(Infinity, () => cause === 'errors' && host.serve('web.2', 100, 100));
  expect(host.view()).toMatchObject({ installed: release, trial: null, lastRollback: { kept: true, cause } });
  expect(host.events.filter((one) => !one.startsWith('log'))).toEqual(cause === 'boots' ? ['start web.2 2.0.0'] : []);
  await host.stopBeside('d-b');
  await host.runRestarts();
  expect([host.answer(), host.running()]).toEqual(['2.0.0', ['web.2 2.0.0']]);
});

it.each([false, true])(
  'a replica that used up its starts runs again in a kept release (guard died: %s)',
  async (dies) => {
    const host = await createSlotHost({ overlap: false });
    await raise(host);
    await host.activate(host.add('2.0.0', { overlap: false, processes: { worker } }), 'd-b');
    for (let crash = 0; crash < 4; crash++) {
      await host.runRestarts();
      host.crash('worker.1');
    }
    await host.runRestarts();
    host.events.length = 0;
    if (dies) runServiceGuard(host.deps, 'tick');
    await host.watch();
    expect(host.view().lastRollback).toMatchObject({ kept: true, cause: 'boots' });
    expect(host.events.filter((one) => !one.startsWith('log'))).toEqual(['start worker.1 2.0.0']);
  },
);

it.each([
  ['3.4.23', undefined, true],
  ['3.4.23+adopted', '3.5', false],
  ['adopted', '3.5', false],
  ['3.5.0', '3.5', true],
  ['v3.10.0-rc.1', '3.10.0', true],
  ['3.9.0', '3.10', false],
])('if the guard fails, whether systemd starts %s at the floor %s is %s', async (version, floor, starts) => {
  const host = await createHost();
  await host.activate(addServiceRelease(host.base, { version }));
  for (const below of floor === undefined ? [] : ['1', floor]) await raise(host, below);
  const script = readFileSync(join(import.meta.dirname, '../../../../packaging/files/lib/service-event'), 'utf8');
  const dir = join(host.base, 'events');
  mkdirSync(dir);
  // Only its functions run, because the rest needs systemd.
  const text = `${script.slice(0, script.indexOf('case $1 in'))}base=$3 dir=$4; plan_without_guard; echo "$release"`;
  const release = execFileSync('sh', ['-c', text, 'sh', '', 'shop', host.base, dir], { encoding: 'utf8' }).trim();
  expect(release).toBe(starts ? host.view().installed : 'none');
});
