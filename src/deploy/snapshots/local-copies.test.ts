import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import { paint } from '../../client/render/text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import { ClusterError } from '../../errors.ts';
import type { LocalCopyFacts } from '../../ports/local-copies.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { SnapshotTask, TaskStatus } from '../../ports/snapshots.ts';
import { displacedCopies } from '../../services/snapshots/local-copies.ts';
import type { DeployInput } from '../1-gather/input.ts';
import type { DeployOptions } from '../service-api.ts';
import type { RestoreChoice, RestoreView } from './api.ts';
import { wantsLocalCopies } from './plan-local-copies.ts';

const shop = { service: 'shop', by: 'ann' };
const on = (...names: string[]): Partial<ServiceSpec> => ({ hosts: { names, roles: [] } });
const migrates = { releaseCommand: ['migrate'] };

/** Version 1 runs, and each host has a database of 10 bytes. The ids of the copies count from 00000001. */
async function withDatabases(spec: Partial<ServiceSpec> = on('h2')) {
  const world = fakeServices();
  world.host('h2').unset.add('DATABASE_URL');
  await world.deploy('1', spec);
  let count = 0;
  for (const [nodeId, host] of world.hosts) {
    const facts: LocalCopyFacts = { kept: [], spareBytes: 100, nextBytes: 10 };
    const perform = (task: SnapshotTask): object => {
      if (task.does === 'open') return { created: true };
      if (task.does === 'list') return { snapshots: [] };
      if (task.does !== 'save-local') return task.does === 'swap' ? { path: '/aside' } : { notes: [] };
      const {
        installed: release,
        release: { version },
      } = host.report('shop');
      count += 1;
      const [id, at] = [String(count).padStart(8, '0').repeat(8), new Date(count).toISOString()];
      const snapshot = { id, at, cluster: '', nodeId, reason: 'migration', version, bytes: 10, local: true } as const;
      const displaced = displacedCopies(facts.kept, task.keep);
      facts.kept = [{ snapshot, release, sqliteFiles: 1 }, ...facts.kept.filter((one) => !displaced.includes(one))];
      return { snapshot, notes: [] };
    };
    host.facts.localCopies = facts;
    host.answer = (task) => ({ state: 'succeeded', result: perform(task) }) as TaskStatus;
  }
  const jobs = () => [...world.hosts.values()].flatMap((host) => [...host.jobs.values()]);
  const upload = (version: string, more: Partial<ServiceSpec> = migrates) =>
    world.upload(version, { ...spec, ...more });
  return {
    world,
    jobs,
    upload,
    facts: world.host('h2').facts.localCopies as LocalCopyFacts,
    /** Ends each job with `state`, and returns the report. */
    async deploy(
      version: string,
      state: 'failed' | 'succeeded',
      more?: Partial<ServiceSpec>,
      options: DeployOptions = {},
    ) {
      const record = await world.until(
        await world.control.start({ ...upload(version, more), options }),
        ({ outcome }) => {
          for (const job of jobs()) if (job.state === 'running') job.state = state;
          return outcome !== null;
        },
      );
      return deployResultLines(record)
        .map((row) => paint(row, false))
        .join('\n');
    },
  };
}

const tasksOf = (world: World): string[] =>
  [...world.hosts].flatMap(([nodeId, { tasks }]) => [...tasks.values()].map(({ task }) => `${nodeId} ${task.does}`));
const listed = async ({ control }: World): Promise<number[]> =>
  (await control.snapshots({ action: 'list', ...shop })).snapshots.map(({ id }) => Number(id.slice(0, 8)));
const planOf = ({ control }: World, choice: RestoreChoice = {}) =>
  control.snapshots({ action: 'planRestore', ...shop, ...choice });

async function restore(world: World, snapshot: string): Promise<RestoreView | null> {
  const id = randomBytes(8).toString('hex');
  await world.control.snapshots({ action: 'restore', ...shop, id, snapshot, nodeId: 'h2' });
  await world.clock.pass(30_000);
  return world.control.snapshots({ action: 'restoreStatus', ...shop });
}

describe.each(['releaseCommand', 'afterCommand'])('the local copy before the %s', (job) => {
  const withJob = { [job]: ['x'] };

  it('is named in the report, and the first one stays through all failed attempts and leaders', async () => {
    const { world, deploy } = await withDatabases();
    expect(await deploy('2', 'failed', withJob)).toMatch(/local copy 00000001 saved.*restore shop 00000001/s);
    world.elect('h3', 2);
    for (const version of ['2', '3', '4', '5'])
      expect(await deploy(version, 'failed', withJob)).toContain('restore shop 00000001');
    await deploy('6', 'succeeded', withJob);
    expect(await listed(world)).toEqual([6, 5, 4, 1]);
    await deploy('7', 'succeeded', withJob);
    expect(await listed(world)).toEqual([7, 6, 5]);
  });

  it('keeps the job from running if it fails', async () => {
    const { world, deploy, jobs } = await withDatabases();
    world.host('h2').answer = () => ({ state: 'failed', why: 'pg_dump failed', next: 'start it' });
    expect(await deploy('2', 'succeeded', withJob)).toMatch(/the local copy before .*pg_dump failed.*--skip-snapshot/s);
    expect(jobs()).toEqual([]);
  });

  it('refuses the deployment if it does not fit, unless it is skipped', async () => {
    const { world, deploy, upload, facts } = await withDatabases();
    facts.spareBytes = 10;
    expect((await world.plan(upload('2', withJob))).refusals).toEqual([]);
    facts.spareBytes = 9;
    const { refusals } = await world.plan(upload('2', withJob));
    expect(refusals).toMatchObject([{ code: 'disk', nodeId: 'h2', next: expect.stringContaining('--skip-snapshot') }]);
    expect((await world.plan(upload('2', {}))).refusals).toEqual([]);
    await deploy('2', 'succeeded', withJob, { skipSnapshot: true });
    expect([world.runs(), tasksOf(world)]).toEqual(['absent 2 absent', []]);
    expect((await world.run({ action: 'rollback' })).outcome).toBe('committed');
  });
});

describe('a local copy', () => {
  it('counts on the room of the copy that it displaces', async () => {
    const { world, deploy, upload, facts } = await withDatabases();
    for (const version of ['2', '3', '4']) await deploy(version, 'succeeded');
    facts.spareBytes = 0;
    expect((await world.plan(upload('5'))).refusals).toEqual([]);
  });

  it('is made only by the hosts that have a database, or have not said so', async () => {
    const { world, deploy, facts } = await withDatabases(on('h1', 'h2', 'h3'));
    delete facts.nextBytes;
    intercept(world, 'h3', 'facts', () => Promise.reject(new ClusterError('unavailable', 'timed out')));
    world.host('h3').answer = () => ({ state: 'succeeded', result: { snapshot: null, notes: [] } });
    expect(await deploy('2', 'succeeded')).not.toContain('h3  ✓ local copy');
    expect([world.runs(), tasksOf(world)]).toEqual(['2 2 2', ['h1 save-local', 'h3 save-local']]);
  });

  it('from before a first attempt is forgotten when the service has left its host', async () => {
    const { deploy } = await withDatabases();
    await deploy('2', 'failed');
    await deploy('3', 'succeeded', on('h3'));
    expect(await deploy('4', 'failed', { ...migrates, ...on('h3') })).toContain('restore shop 00000002');
  });

  it('is named in the plan of a removal, unless that keeps the data', async () => {
    const { world, deploy } = await withDatabases();
    await deploy('2', 'succeeded');
    const notesOf = async (options: DeployOptions) => (await world.plan({ action: 'remove', options })).notes.join();
    expect(await notesOf({})).toContain('deletes the local copies of its databases on h2');
    expect(await notesOf({ keepData: true })).not.toContain('local copies');
  });

  it('is not made for a `quorum` or an adopted unit', () => {
    const wants = (settings: object, definition: object | null = null): boolean => {
      const target = { settings: { jobs: ['releaseCommand'], ...settings } };
      return wantsLocalCopies({ request: { action: 'deploy' }, stragglers: null, definition, target } as DeployInput);
    };
    const others = [wants({ quorum: {} }), wants({ unit: 'shop.service' }), wants({}, { adopted: [{}] })];
    expect([wants({}), ...others]).toEqual([true, false, false, false]);
  });

  it('needs an updated host for PostgreSQL, and an outdated host without one still deploys', async () => {
    for (const [spec, codes] of [
      [{ database: 'postgres' }, ['package']],
      [{ data: ['uploads'] }, []],
    ] as [Partial<ServiceSpec>, string[]][]) {
      const { world, upload } = await withDatabases({ ...on('h2'), ...spec });
      world.host('h2').info.supervisorContract = 7;
      const plan = await world.plan(upload('2'));
      expect([plan.refusals.map(({ code }) => code), plan.snapshotHosts]).toEqual([codes, undefined]);
      expect((await world.plan({ ...upload('2'), options: { skipSnapshot: true } })).refusals).toEqual([]);
    }
  });
});

describe('the restore of a local copy', () => {
  it('starts the release that ran on it, and needs no repository', async () => {
    const { world, deploy } = await withDatabases();
    await deploy('2', 'succeeded');
    expect(await planOf(world)).toMatchObject({ nodeId: 'h2', release: { version: '1' }, notes: [], refusals: [] });
    const replacedData = [{ path: '/aside', version: '2', excluded: [] }];
    expect(await restore(world, '00000001')).toMatchObject({ phase: 'restored', replacedData });
    expect([world.runs(), tasksOf(world).slice(1)]).toEqual(['absent 1 absent', ['h2 fetch-local', 'h2 swap']]);
  });

  it('starts the current release if the host no longer has the other', async () => {
    const { world, deploy, facts } = await withDatabases();
    await deploy('2', 'succeeded');
    world
      .host('h2')
      .instance('shop')
      .staged.delete(facts.kept[0]?.release ?? '');
    const note = "the copy's release 1 is no longer on h2, so 2 runs on the restored databases, without a migration";
    expect(await planOf(world)).toMatchObject({ release: { version: '2' }, notes: [note] });
  });

  it('needs an ID after a repeated attempt, until the first copy is restored', async () => {
    const { world, deploy } = await withDatabases();
    await deploy('2', 'failed');
    expect((await planOf(world)).refusals).toEqual([]);
    await deploy('2', 'failed');
    expect((await planOf(world)).refusals).toMatchObject([{ next: expect.stringMatching(/00000001.*00000002/) }]);
    await restore(world, '00000001');
    expect(await deploy('3', 'failed')).toContain('restore shop 00000003');
  });

  it('leaves the first copy protected if it fails', async () => {
    const { world, deploy } = await withDatabases();
    await deploy('2', 'failed');
    const { answer } = world.host('h2');
    world.host('h2').answer = (task, id) =>
      'to' in task && task.to === 'restored' ? { state: 'failed', why: 'no perl', next: '' } : answer(task, id);
    expect(await restore(world, '00000001')).toMatchObject({ phase: 'failed' });
    expect(await deploy('2', 'failed')).toContain('restore shop 00000001');
  });

  it('asks for the host if several have copies, and gives none the copy of another', async () => {
    const { world, deploy } = await withDatabases(on('h2', 'h3'));
    await deploy('2', 'failed');
    await expect(planOf(world)).rejects.toMatchObject({ code: 'usage' });
    const { snapshot, nodeId } = await planOf(world, { nodeId: 'h3' });
    expect([nodeId, (await planOf(world, { snapshot: snapshot.id })).nodeId]).toEqual(['h3', 'h3']);
    await expect(planOf(world, { snapshot: snapshot.id, nodeId: 'h2' })).rejects.toThrow(
      'no other host can restore it',
    );
    await expect(planOf(world, { snapshot: 'ffff' })).rejects.toMatchObject({ code: 'not-found' });
  });

  it('is refused without room, and while a voter is outdated', async () => {
    const { world, deploy, facts } = await withDatabases();
    await deploy('2', 'failed');
    facts.spareBytes = 9;
    expect((await planOf(world)).refusals).toMatchObject([{ code: 'disk' }]);
    world.host('h3').info.protocol = { min: 1, max: 8 };
    await expect(planOf(world)).rejects.toThrow('too old for restoring a local copy');
  });

  it('is still possible by its ID after snapshots are set up', async () => {
    const { world, deploy } = await withDatabases();
    await deploy('2', 'failed');
    const recipients = await world.control.recipients('shop');
    const keys = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
    const access = { repository: 's3:https://s3.example.com/shop', keys: { name: 'keys', box: 'b'.repeat(64), keys } };
    await world.control.snapshots({ action: 'setup', ...shop, access });
    expect([await listed(world), (await planOf(world, { snapshot: '00000001' })).refusals]).toEqual([[1], []]);
  });
});
