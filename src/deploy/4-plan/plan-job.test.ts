import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { JobStatus } from '../../services/messages.ts';

const migrates = { releaseCommand: ['migrate'] };
const cleans = { afterCommand: ['clean'] };
const jobsOf = (world: World) => ['h1', 'h2', 'h3'].flatMap((nodeId) => [...world.host(nodeId).jobs.values()]);
const runningJob = (world: World) => jobsOf(world).find(({ state }) => state === 'running');
const setJob = (world: World, status: Partial<JobStatus>) => Object.assign(runningJob(world) ?? {}, status);

/** Returns as soon as the job of version 2 runs. Its host is h2, because h1 is the leader. */
async function untilJob(spec: Partial<ServiceSpec>): Promise<{ world: World; record: UpdateRecord }> {
  const world = await runningShop();
  const started = await world.control.start(world.upload('2', spec));
  return { world, record: await world.until(started, () => runningJob(world) !== undefined) };
}

const succeed = (world: World, record: UpdateRecord): Promise<UpdateRecord> =>
  world.until(record, ({ outcome }) => {
    setJob(world, { state: 'succeeded' });
    return outcome !== null;
  });

describe('a releaseCommand', () => {
  it('runs once before any host changes, without a time limit and across leaders', async () => {
    const { world, record } = await untilJob(migrates);
    setJob(world, { lines: ['one'], lineCount: 1 });
    await world.clock.pass(2_000);
    world.elect('h2', 2);
    await world.clock.pass(130_000);
    expect(world.calls.filter((call) => /^(hold|startJob)/.test(call))).toEqual(['startJob h2']);
    setJob(world, { lines: ['one', 'two'], lineCount: 2 });
    const jobs = { releaseCommand: { nodeId: 'h2', state: 'succeeded', lines: ['one', 'two'] } };
    expect(await succeed(world, record)).toMatchObject({ outcome: 'committed', deployment: { jobs, migratedBy: '2' } });
    const events = await world.deployments.journalOf('shop').events(record.id, 0);
    expect(events.flatMap(({ job }) => job?.lines ?? [])).toEqual(['one', 'two']);
    expect(JSON.stringify(events.map((event) => ({ ...event, job: null })))).not.toContain('two');
  });

  it('is not run by catch-ups or rollbacks, and only a rollback past it mentions the schema', async () => {
    const { world, record } = await untilJob(migrates);
    await succeed(world, record);
    world.host('h4');
    await world.clock.pass(6_000);
    expect(world.runs()).toBe('2 2 2 2');
    expect((await world.plan({ action: 'rollback' })).notes).toEqual([expect.stringContaining('keeps the new schema')]);
    expect((await world.run({ action: 'rollback' })).deployment?.migratedBy).toBe('2');
    expect((await world.run({ action: 'rollback' })).deployment?.migratedBy).toBeUndefined();
    expect(world.calls.filter((call) => call.startsWith('startJob'))).toHaveLength(1);
  });

  it('that fails changes no host and blocks no release', async () => {
    const { world, record } = await untilJob(migrates);
    setJob(world, { state: 'failed', why: 'exit code 1', lines: ['no table'], lineCount: 1 });
    const failure = { kind: 'job', seen: 'releaseCommand failed: exit code 1', evidence: ['no table'] };
    expect(await world.until(record)).toMatchObject({ outcome: 'failed', operatorMust: null, failure });
    expect(world.runs()).toBe('1 1 1');
    expect(await world.plan(world.upload('2', migrates))).toMatchObject({ refusals: [], jobs: ['releaseCommand'] });
  });

  it.each(['disk', 'unavailable'] as const)('whose start fails with %s moves to no other host', async (code) => {
    const world = await runningShop();
    intercept(world, 'h2', 'startJob', () => Promise.reject(new ClusterError(code, 'no')));
    expect(await world.deploy('2', migrates)).toMatchObject({ outcome: 'failed', operatorMust: null });
    expect(jobsOf(world)).toMatchObject([{ state: 'failed' }]);
  });

  it('is followed to its end if the staging of a silent host fails meanwhile', async () => {
    const world = await runningShop();
    intercept(world, 'h3', 'stage', async () => {
      world.host('h3').online = false;
      await world.clock.sleep(5_000);
      throw new ClusterError('verify-failed', 'damaged');
    });
    const record = await world.control.start(world.upload('2', migrates));
    await world.clock.pass(10_000);
    expect(await world.control.show('shop')).toMatchObject({ deployment: { state: 'stopping' } });
    expect(await succeed(world, record)).toMatchObject({
      outcome: 'failed',
      failure: { nodeId: 'h3' },
      deployment: { jobs: { releaseCommand: { state: 'succeeded' } }, migratedBy: '2' },
    });
  });

  it('is stopped by an abort', async () => {
    const { world, record } = await untilJob(migrates);
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    expect(await world.until(record)).toMatchObject({ outcome: 'failed', failure: { kind: 'operator' } });
    expect(runningJob(world)).toBeUndefined();
  });

  it('cannot fill the store with its output', async () => {
    const { world, record } = await untilJob(migrates);
    for (let second = 1; second < 80; second += 1) {
      setJob(world, { lines: Array(99).fill('x'.repeat(900)), lineCount: second * 1_000 });
      await world.clock.pass(1_000);
    }
    expect(JSON.stringify(await succeed(world, record)).length).toBeLessThan(20_000);
    expect(Object.values(world.memory.held).join('').length).toBeLessThan(650_000);
  });

  it.each([
    ['done', 1],
    ['again', 2],
  ] as const)('with an unknown result stops deployments until the answer %s', async (answer, starts) => {
    const { world, record } = await untilJob(migrates);
    setJob(world, { state: 'unknown', why: 'the host rebooted' });
    expect((await world.until(record)).operatorMust).toContain('services answer shop done');
    await expect(world.deploy('3')).rejects.toThrow('unanswered');
    await expect(world.run({ action: 'rollback', release: '2' })).rejects.toThrow('unanswered');
    expect((await world.plan({ action: 'restart' })).refusals).toEqual([]);
    const waiting = { awaits: 'answer', notes: [expect.stringContaining('wait for an answer')] };
    expect(await world.control.show('shop')).toMatchObject(waiting);
    expect((await world.plan({ ...world.upload('3', migrates), options: { answer } })).jobs).toHaveLength(1);
    const request = { service: 'shop', action: 'deploy', by: 'ann', options: { answer } } as const;
    const { deployment } = await succeed(world, await world.control.start(request));
    expect([world.runs(), jobsOf(world).length, deployment?.migratedBy]).toEqual(['2 2 2', starts, '2']);
    await expect(world.run(request)).rejects.toThrow('no-question');
  });

  it.each([
    ['stays silent', (world: World) => Object.assign(world.host('h2'), { online: false }), 'job-running'],
    ['forgets it', (world: World) => world.host('h2').jobs.clear(), undefined],
    ['outlives a recovery', (world: World) => world.elect('h1', 1_000_001), 'job-running'],
  ])('has an unknown result if its host %s', async (_, happen, refusal) => {
    const { world, record } = await untilJob(migrates);
    happen(world);
    expect((await world.until(record)).outcome).toBe('failed');
    world.host('h2').online = true;
    expect((await world.plan({ options: { answer: 'again' } })).refusals[0]?.code).toBe(refusal);
    expect(world.calls.filter((call) => call.startsWith('startJob'))).toHaveLength(1);
  });
});

describe('an afterCommand', () => {
  it('that fails leaves the release committed, and the same deployment repeats only that command', async () => {
    const { world, record } = await untilJob({ ...migrates, ...cleans });
    setJob(world, { state: 'succeeded' });
    await world.until(record, () => runningJob(world) !== undefined);
    expect(world.runs()).toBe('2 2 2');
    setJob(world, { state: 'failed' });
    expect(await world.until(record)).toMatchObject({ outcome: 'committed', failure: { kind: 'job' } });
    const again = world.upload('2', { ...migrates, ...cleans });
    expect((await succeed(world, await world.control.start(again))).failure).toBeNull();
    expect(jobsOf(world).map(({ kind }) => kind)).toEqual(['releaseCommand', 'afterCommand', 'afterCommand']);
    await expect(world.run(again)).rejects.toThrow('already-at-target');
  });

  it('does not run while an offline host may run the old release', async () => {
    const world = await runningShop();
    world.host('h3').online = false;
    const failure = { seen: 'afterCommand did not run: not committed on h3' };
    expect(await world.deploy('2', cleans)).toMatchObject({ outcome: 'committed', failure });
    expect(jobsOf(world)).toEqual([]);
  });

  it('waits for an offline host that `hosts` no longer names, until it has retired the service', async () => {
    const world = await runningShop();
    const fewer = { ...cleans, hosts: { names: ['h1', 'h2'], roles: [] } };
    world.host('h3').online = false;
    const failure = { seen: 'afterCommand did not run: not committed on h3' };
    expect(await world.deploy('2', fewer)).toMatchObject({ outcome: 'committed', failure });
    expect(await world.deploy('3', fewer)).toMatchObject({ outcome: 'committed', failure });
    world.host('h3').online = true;
    await world.clock.pass(5_000);
    expect(world.runs()).toBe('3 3 absent');
    world.host('h3').online = false;
    expect((await succeed(world, await world.control.start(world.upload('3', fewer)))).failure).toBeNull();
    expect(jobsOf(world)).toHaveLength(1);
  });

  it.each([
    ['is on trial there', 'commit', false],
    ['has left its trial to the guard', 'commit', true],
    ['may still start the old release there', 'activate', false],
  ] as const)('does not run if a new host has lost its label, and its catch-up %s', async (_, lost, hasEnded) => {
    const hosts = { names: [], roles: [], labels: [{ zone: 'a' }] };
    const world = fakeServices();
    for (const nodeId of ['h1', 'h2']) world.memory.put(keys.member(nodeId), '{}');
    await world.control.label('h1', { zone: 'a' });
    await world.deploy('1', { hosts });
    let isLost = false;
    intercept(world, 'h2', lost, () => {
      isLost = true;
      return Promise.reject(new ClusterError('unavailable', 'no response'));
    });
    await world.control.label('h2', { zone: 'a' });
    for (let step = 0; step < 200 && !isLost; step += 1) await world.clock.pass(100);
    await world.control.label('h2', { zone: null });
    intercept(world, 'h2', 'rollback', () => Promise.reject(new ClusterError('unavailable', 'no response')));
    if (hasEnded) await world.deploy('2', { hosts });
    const record = await succeed(world, await world.control.start(world.upload('3', { hosts, ...cleans })));
    expect(record.failure?.seen).toBe('afterCommand did not run: not committed on h2');
    expect(jobsOf(world)).toEqual([]);
  });

  it('does not run while a node that is no host still has a process beside', async () => {
    const hosts = { names: ['h1'], roles: [] };
    const world = fakeServices();
    await world.deploy('1', { hosts });
    const release = world.host('h1').report('shop').release.buildHash;
    world.host('h2').instance('shop').beside = { release, secrets: '', updateId: '', incarnation: '@0', startedMs: 0 };
    const record = await succeed(world, await world.control.start(world.upload('2', { hosts, ...cleans })));
    expect(record.failure?.seen).toBe('afterCommand did not run: not committed on h2');
    expect(jobsOf(world)).toEqual([]);
  });

  it('is stopped before a revert', async () => {
    const { world, record } = await untilJob(cleans);
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    expect((await world.until(record)).outcome).toBe('reverted');
    expect([world.runs(), runningJob(world)]).toEqual(['1 1 1', undefined]);
  });
});
