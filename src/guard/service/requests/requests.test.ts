/** Runs the guard of a service on a real disk. The test plays the service manager. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createHost, type Host } from '../../../../test/support/service-guard.ts';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { readProcess } from '../files.ts';
import { afterExit } from '../start/exit.ts';
import { beforeStart } from '../start/start.ts';
import { watchTrial } from '../verdict/watch.ts';
import { applyRequest } from './requests.ts';

async function onTrial(): Promise<Host> {
  const host = await createHost();
  await host.activate(host.v2);
  host.start();
  host.restart.mockClear();
  host.verify.mockClear();
  return host;
}

it('a committed service is never rolled back, however often it crashes', async () => {
  const host = await createHost();
  for (let crash = 0; crash < 12; crash++) expect(host.start('itself').release).toBe(host.v1);
});

it('a service that crashes three times rolls back without hashing, and other trouble does not excuse it', async () => {
  const host = await onTrial();
  host.world.healthy = null;
  host.world.facts.portTaken = true;
  host.start('by-hand');
  expect([1, 2, 3].map(() => host.start('itself').release)).toEqual([host.v2, host.v2, host.v1]);
  expect(host.view().lastRollback).toMatchObject({ excuse: null, starts: 4, exitCode: 1, logTail: host.world.log });
  expect(host.verify).not.toHaveBeenCalled();
});

it.each<[string | undefined, (host: Host) => unknown]>([
  [undefined, () => {}],
  ['daemon-away', ({ world }) => Object.assign(world, { healthy: null })],
  ['leader-away', ({ world }) => Object.assign(world, { healthy: true })],
  ['reboot', ({ deps }) => beforeStart(Object.assign(deps, { bootId: 'boot-2' }))],
  ['disk-full', ({ world }) => Object.assign(world, { full: true })],
  ['port-taken', ({ world }) => Object.assign(world.facts, { portTaken: true })],
  ['by-hand', ({ deps }) => afterExit(deps, { how: 'by-hand', exitCode: 0, signal: null })],
  ['by-hand', ({ deps }) => Object.assign(deps.unit, { isBeingStopped: () => true })],
])('the watcher ends an expired trial with one start, and the excuse is %s', async (code, disturb) => {
  const host = await onTrial();
  disturb(host);
  await watchTrial(host.deps);
  expect(host.view()).toMatchObject({ installed: host.v1, trial: null, lastRollback: { release: host.v2 } });
  expect(host.view().lastRollback?.excuse?.code).toBe(code);
  expect(host.restart).toHaveBeenCalledTimes(1);
});

it('a taken port excuses crashes even if it is free again at the rollback', async () => {
  const host = await onTrial();
  host.world.log = ['address already in use'];
  host.world.facts.portTaken = true;
  host.start('itself');
  host.start('itself');
  host.world.facts.portTaken = false;
  expect(host.start('itself').release).toBe(host.v1);
  expect(host.view().lastRollback?.excuse?.code).toBe('port-taken');
});

it('a daemon that stops in the first half of a short `ready` excuses the missed deadline', async () => {
  const host = await onTrial();
  await host.deps.clock.sleep(2_200);
  const last = host.deps.unit.readNote();
  host.deps.unit.readNote = () => last;
  await watchTrial(host.deps);
  expect(host.view().lastRollback?.excuse?.code).toBe('daemon-away');
});

it('a daemon that starts in the second half of a short `ready` excuses the missed deadline', async () => {
  const host = await onTrial();
  const [{ readNote }, watchingSinceMs] = [host.deps.unit, host.deps.clock.nowMs() + 2_800];
  host.deps.unit.readNote = () => JSON.stringify({ ...JSON.parse(readNote() ?? ''), watchingSinceMs });
  await watchTrial(host.deps);
  expect(host.view().lastRollback?.excuse?.code).toBe('daemon-away');
});

it('a release whose required variable is missing is not started', async () => {
  const host = await createHost();
  host.world.facts.missing = ['DATABASE_URL'];
  await host.activate(host.v2);
  expect(host.start().release).toBe(host.v1);
  expect(host.view().lastRollback).toMatchObject({ starts: 0, excuse: { code: 'missing-variable' } });
});

it('a trial loses no time to the stop of the old process, and no start to one that never ran', async () => {
  const host = await createHost();
  await host.activate(host.v2);
  await host.deps.clock.sleep(30_000);
  expect(host.view().trial?.healthyInMs).toBe(5000);
  host.start();
  await host.deps.clock.sleep(1000);
  for (let start = 0; start < 5; start++) host.start('never-ran');
  expect(host.view().trial).toMatchObject({ healthyInMs: 4000, bootsUsed: 1 });
});

it('a stopped service stays stopped after a reboot and a failed deployment, until one is committed', async () => {
  const host = await createHost();
  await host.ask('stop', 'd-stop');
  host.deps.bootId = 'boot-2';
  expect(host.start().run).toBeNull();
  await host.activate(host.v2);
  expect(host.start().run).not.toBeNull();
  await host.ask('rollback');
  expect(host.start()).toMatchObject({ release: host.v1, run: null });
  await host.activate(host.v2, 'd-3');
  host.start();
  await host.commit('d-3');
  await host.ask('stop', 'd-stop');
  expect(host.view().stopped).toBe(false);
});

it('a service restarts once for each deployment, and a failed request can be repeated', async () => {
  const host = await createHost();
  host.restart.mockRejectedValueOnce(new Error('busy'));
  await expect(host.ask('restart')).rejects.toThrow('busy');
  await host.ask('restart');
  host.start();
  await host.ask('restart');
  expect(host.restart).toHaveBeenCalledTimes(2);
});

it('a start leaves a process alone that the service manager has started meanwhile', async () => {
  const host = await createHost();
  await host.ask('stop', 'd-stop');
  host.start();
  const needed: boolean[] = [];
  host.deps.unit.restart = async (isDone) => {
    needed.push(!isDone?.());
    host.start();
    needed.push(!isDone?.());
  };
  await host.ask('start', 'd-start');
  expect(needed).toEqual([true, false]);
});

it('a repeated restart leaves the new process alone if the old one ends while the proxy drains it', async () => {
  const host = await createSlotHost({ overlap: false });
  await host.ask('restart');
  const { proxy } = host.deps.unit;
  if (proxy === undefined) throw new Error('no proxy');
  proxy.openRequests = () => host.runRestarts().then(() => 0);
  await host.ask('restart');
  await host.runRestarts();
  expect(host.events.filter((event) => event.startsWith('start'))).toEqual(['start web a']);
  expect(host.answer()).toBe('a');
});

it("the leader's request for a rollback repeats a restart that the host's own rollback has lost", async () => {
  const host = await onTrial();
  await watchTrial(host.deps);
  await host.ask('rollback');
  expect(host.restart).toHaveBeenCalledTimes(2);
});

it.each(['the leader', 'the watcher'])(
  'the old release starts once if %s joins a rollback while the failed process ends',
  async (second) => {
    const host = await onTrial();
    const actors = [() => host.ask('rollback'), () => watchTrial(host.deps)];
    if (second === 'the leader') actors.reverse();
    await actors[0]?.();
    let starts = 0;
    host.deps.unit.restart = async (isDone) => {
      host.start();
      starts += isDone?.() ? 1 : 2;
    };
    await actors[1]?.();
    expect(starts).toBe(1);
  },
);

it('the leader can roll a service back when neither a lock nor evidence can be written', async () => {
  const host = await onTrial();
  host.world.full = true;
  rmSync(join(host.base, 'run'), { recursive: true });
  writeFileSync(join(host.base, 'run'), '');
  await host.ask('rollback');
  expect(host.view()).toMatchObject({ installed: host.v1, lastRollback: { facts: { diskFull: true } } });
  expect(host.restart).toHaveBeenCalledTimes(1);
});

it('a release that wrote into itself is rolled back instead of committed', async () => {
  const host = await onTrial();
  writeFileSync(join(host.base, 'releases', host.v2, 'cache'), '');
  await expect(host.commit()).rejects.toMatchObject({ code: 'refused' });
  expect(host.view().lastRollback).toMatchObject({ excuse: null, why: expect.stringContaining('its own release') });
  expect(host.restart).toHaveBeenCalledTimes(1);
});

it('a service that exits while its release is hashed is not committed', async () => {
  const host = await onTrial();
  host.deps.releases.verify = async () => afterExit(host.deps, { how: 'itself', exitCode: 1, signal: null });
  await expect(host.commit()).rejects.toMatchObject({ code: 'refused' });
});

it('an import prunes, and a service can be removed only once the empty release is committed', async () => {
  const host = await createHost();
  await applyRequest(host.deps, { verb: 'import', release: host.v2 });
  expect(host.prune).toHaveBeenLastCalledWith([emptyRelease, host.v2]);
  await expect(applyRequest(host.deps, { verb: 'remove' })).rejects.toMatchObject({ code: 'refused' });
  await host.activate(emptyRelease);
  expect(host.start()).toMatchObject({ release: emptyRelease, run: null });
  await host.commit();
  await applyRequest(host.deps, { verb: 'remove' });
  expect(existsSync(host.base)).toBe(false);
});

it('crashes are not excused because the next process starts while the guard reads the log', async () => {
  const host = await onTrial();
  host.deps.unit.logTail = () => {
    writeFileSync(
      join(host.base, 'run/process.json'),
      JSON.stringify({ ...readProcess(host.deps), release: host.v1, trialId: '', crashes: 0 }),
    );
    return host.world.log;
  };
  for (let crash = 0; crash < 3; crash++) host.start('itself');
  expect(host.view().lastRollback).toMatchObject({ excuse: null, logTail: host.world.log });
});

it('a rollback that is interrupted at any point never looks like a commit', async () => {
  for (let changes = 0; changes < 20; changes += 1) {
    const host = await onTrial();
    host.world.changesLeft = changes;
    await host.ask('rollback').catch(() => undefined);
    const { installed, trial } = host.view();
    expect(installed === host.v1 || trial?.updateId === 'd-2', `after ${changes} changes`).toBe(true);
  }
});

it('a stop that is repeated while the process ends needs no room on the disk', async () => {
  const host = await createHost();
  await host.ask('stop', 'd-2');
  host.world.full = true;

  await host.ask('stop', 'd-2');

  expect(host.start().run).toBeNull();
});

it('an activation does not restart a process that got the new release after a crash of the old one', async () => {
  const host = await createHost();
  let isNeeded: boolean | undefined;
  host.deps.unit.restart = async (isDone) => {
    host.start('itself');
    isNeeded = !isDone?.();
  };
  await host.activate(host.v2);
  expect([readProcess(host.deps)?.release, isNeeded]).toEqual([host.v2, false]);
});
