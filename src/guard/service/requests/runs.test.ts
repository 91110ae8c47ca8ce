import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createHost } from '../../../../test/support/service-guard.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { readRevision } from '../../../services/secrets/revisions.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { recordUnstarted } from '../data/unstarted.ts';
import type { RunPlan } from '../ports.ts';
import type { ServiceExit } from '../start/exit.ts';
import { parseQueueRequest } from './host-request.ts';
import { applyRequest } from './requests.ts';
import { afterRun, runStatus, timedOut } from './runs.ts';

const idOf = (number: number): string => number.toString(16).padStart(16, '0');
const exited = (exitCode: number, how: ServiceExit['how'] = 'itself'): ServiceExit => ({ how, exitCode, signal: null });

/** A host that has committed a release with the schedule `cleanup`, and a secret. */
async function withRuns() {
  const host = await createHost();
  const { deps } = host;
  const schedule = { cleanup: { at: '@daily', run: ['clean'], timeoutMs: 1_000 } };
  const release = addServiceRelease(host.base, { v: 2, version: '3.0.0', schedule });
  const secrets = host.store('committed');
  const deploy = async (hash: string, updateId: string, revision?: string): Promise<void> => {
    await host.activate(hash, updateId, revision);
    host.start();
    await host.commit(updateId);
  };
  await deploy(release, 'd-3', secrets);
  const running = new Set<string>();
  const launch = vi.fn(async ({ id }: RunPlan) => void running.add(id));
  const end = (number: number, exit = exited(0)): void => {
    afterRun(deps, idOf(number), exit);
    running.delete(idOf(number));
  };
  deps.unit.runs = {
    start: launch,
    stop: async (id) => end(Number.parseInt(id, 16), exited(0, 'requested')),
    isRunning: async (id) => running.has(id),
  };
  return {
    ...host,
    release,
    secrets,
    running,
    launch,
    deploy,
    end,
    run: (number: number, name = 'cleanup') =>
      applyRequest(deps, { verb: 'start-run', id: idOf(number), schedule: name, timeoutMs: 1_000 }),
    oneOff: (number: number) => applyRequest(deps, { verb: 'start-one-off', id: idOf(number) }),
    stop: (number: number) => applyRequest(deps, { verb: 'stop-run', id: idOf(number) }),
    status: (number: number) => runStatus(deps, idOf(number)),
  };
}
type Host = Awaited<ReturnType<typeof withRuns>>;

it.each<[string, string, (host: Host) => unknown]>([
  ['running', 'it has not ended', () => {}],
  ['succeeded', 'it exited with code 0', (host) => host.end(1)],
  ['succeeded', 'it ended on a full disk', (host) => fillDiskOfMarks(host) && host.end(1)],
  ['failed', 'its first recorded exit code is 1', (host) => [1, 0].map((code) => host.end(1, exited(code)))],
  ['failed', 'it timed out', (host) => host.end(1, timedOut)],
  ['failed', 'it exited with code 0 after a stop', (host) => host.stop(1)],
  ['unknown', 'it exited with code 0 in a shutdown', (host) => host.end(1, exited(0, 'by-hand'))],
  ['unknown', 'the host lost power', (host) => Object.assign(host.deps, { bootId: 'boot-2' }) && host.running.clear()],
  [
    'unknown',
    'its mark is corrupt',
    (host) => {
      host.end(1);
      writeFileSync(join(host.base, `data/runs/${idOf(1)}.json`), '');
    },
  ],
])('a run is reported as %s, and never starts again, if %s', async (state, _, happen) => {
  const host = await withRuns();
  await host.run(1);
  await happen(host);
  await host.run(1);
  const status = await host.status(1);
  expect([status.state, status.notStarted]).toEqual([state, undefined]);
  expect(host.launch).toHaveBeenCalledTimes(1);
});

/** The files of this boot are on another file system. */
function fillDiskOfMarks({ deps }: Host): true {
  const { create } = deps.disk;
  deps.disk.create = (path, ...rest) => {
    if (path.includes('/data/')) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
    create(path, ...rest);
  };
  return true;
}

it('a full disk refuses the run of a schedule, and not a one-off command that could free space', async () => {
  const host = await withRuns();
  fillDiskOfMarks(host);
  await expect(host.run(1)).rejects.toMatchObject({ code: 'disk' });
  expect(await host.status(1)).toMatchObject({ state: 'none' });
  await host.oneOff(2);
  expect(host.launch.mock.calls).toMatchObject([[{ id: idOf(2), name: 'run', schedule: null }]]);
});

it('a run gets the committed release and secrets while others are on trial', async () => {
  const host = await withRuns();
  await host.activate(host.v2, 'd-4', host.store('on trial'));
  host.start();
  await host.run(1);
  await host.oneOff(2);
  const committed = { release: host.release, secrets: { TOKEN: 'committed' } };
  expect(host.launch.mock.calls).toMatchObject([[{ ...committed, schedule: { argv: ['clean'] } }], [committed]]);
});

it('a run that was cancelled, or lacks its schedule or a variable, is known never to start', async () => {
  const host = await withRuns();
  await host.stop(1);
  await host.run(1);
  await host.run(2, 'constructor');
  host.world.facts.missing = ['REGION'];
  await host.run(3);
  await expect(host.oneOff(4)).rejects.toThrow('REGION is not set');
  for (const [at, why] of ['cancelled', 'no schedule constructor', 'REGION'].entries())
    expect(await host.status(at + 1)).toEqual({
      state: 'failed',
      notStarted: true,
      whyCode: 'not-started',
      why: expect.stringContaining(why),
    });
  expect(host.launch).not.toHaveBeenCalled();
});

it('a stop of the service ends and refuses the runs of schedules, and allows one-off commands', async () => {
  const host = await withRuns();
  await host.run(1);
  await host.oneOff(2);
  await host.ask('stop', 'd-4');
  await host.run(3);
  await host.oneOff(4);
  expect([...host.running]).toEqual([idOf(2), idOf(4)]);
  expect(await host.status(3)).toMatchObject({ notStarted: true, why: expect.stringContaining('is stopped') });
});

it('a delayed copy of a stop ends no run of a service that was started since', async () => {
  const host = await withRuns();
  for (const [verb, updateId] of [['stop', 'd-4'] as const, ['start', 'd-5'] as const]) {
    await host.ask(verb, updateId);
    host.start();
  }
  await host.run(1);
  await host.ask('stop', 'd-4');
  expect(await host.status(1)).toMatchObject({ state: 'running' });
});

it('a run keeps its release and its secrets through deployments, until it ends', async () => {
  const host = await withRuns();
  await host.oneOff(1);
  await host.deploy(host.v2, 'd-4', host.store('next'));
  for (let count = 0; count < 6; count++) host.store('later');
  expect(host.prune).toHaveBeenLastCalledWith(expect.arrayContaining([host.release]));
  expect(readRevision(host.base, host.secrets)).not.toBeNull();
  host.end(1);
  host.store('last');
  await applyRequest(host.deps, { verb: 'import', release: host.v2 });
  expect(host.prune).toHaveBeenLastCalledWith(expect.not.arrayContaining([host.release]));
  expect(readRevision(host.base, host.secrets)).toBeNull();
});

it('a removal deletes nothing before all runs have ended, and a late request starts none', async () => {
  const host = await withRuns();
  await host.oneOff(1);
  await host.deploy(emptyRelease, 'd-4');
  const runs = host.deps.unit.runs ?? expect.unreachable();
  vi.spyOn(runs, 'stop').mockResolvedValueOnce();
  await expect(applyRequest(host.deps, { verb: 'remove' })).rejects.toMatchObject({ code: 'unavailable' });
  await applyRequest(host.deps, { verb: 'remove' });
  await host.stop(1);
  await expect(host.run(2)).rejects.toMatchObject({ code: 'refused' });
  expect([host.running.size, readdirSync(join(host.base, '..'))]).toEqual([0, ['secrets']]);
});

it('marks are bounded, and neither one-off commands nor later runs displace the result of a long run', async () => {
  const host = await withRuns();
  await host.run(1);
  for (let number = 2; number < 510; number++) {
    const mark = { serial: number, state: 'succeeded', why: '' };
    writeFileSync(join(host.base, `data/runs/${idOf(number)}.json`), JSON.stringify(mark));
  }
  await host.run(600);
  host.end(1);
  await host.run(601);
  for (let number = 700; number < 755; number++) {
    await host.oneOff(number);
    host.end(number);
  }
  expect(await host.status(1)).toMatchObject({ state: 'succeeded' });
  const counts = ['data/runs', 'run/oneOff-runs'].map((dir) => readdirSync(join(host.base, dir)).length);
  expect(counts).toEqual([500, 50]);
});

it.each([{ argv: ['sh'] }, { id: '../../etc/passwd' }, { schedule: 'a\nExecStart=/bin/sh' }, { timeoutMs: '1\n' }])(
  'root refuses a request for a run with %j',
  (change) => {
    const request = { verb: 'start-run', id: idOf(1), schedule: 'cleanup', timeoutMs: 1 };
    expect(parseQueueRequest(JSON.stringify(request))).toEqual(request);
    expect(parseQueueRequest(JSON.stringify({ ...request, ...change }))).toBeTypeOf('string');
  },
);

it.each(['start', 'deploy'])('a one-off command gets the release of unstarted data, until a %s', async (end) => {
  const host = await withRuns();
  const { deps, base, launch } = host;
  const operate = (verb: 'stop' | 'start', updateId: string) => applyRequest(deps, { verb, updateId, epoch: 1 });
  const restored = addServiceRelease(base, { version: '2.5.0' });
  await operate('stop', 'd-4');
  recordUnstarted(deps, { release: restored, secrets: host.store('restored') });
  await operate('stop', 'd-5');
  for (let count = 0; count < 12; count += 1) host.store(`later ${count}`);
  await host.oneOff(1);
  expect(launch.mock.lastCall?.[0].release).toBe(restored);
  expect(Object.values(launch.mock.lastCall?.[0].secrets ?? {})).toEqual(['restored']);

  const next = end === 'start' ? host.release : addServiceRelease(base, { version: '4.0.0' });
  await (end === 'start' ? operate('start', 'd-6') : host.deploy(next, 'd-6'));
  await operate('stop', 'd-7');
  await host.oneOff(2);
  expect(launch.mock.lastCall?.[0].release).toBe(next);
});
