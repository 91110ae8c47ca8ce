/** The real leader plans restores from rounds, which a fake host lists with the real choice of moments. */
import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { FakeRepository } from '../../../../test/support/fake-repository.ts';
import type { When } from '../../../ports/moments.ts';
import type { Round } from '../../../ports/rounds.ts';
import type { SnapshotTask, TaskStatus } from '../../../ports/snapshots.ts';
import { listMoments } from '../../../services/rounds/histories.ts';
import { readDefinition } from '../../model/definition.ts';
import type { RestoreChoice } from '../api.ts';
import { isRestoring } from './state.ts';

const shop = { service: 'shop', by: 'ann' };
const timeOf = (minute: number): string => new Date(Date.UTC(2026, 0, 1, 10, minute)).toISOString();
const at = (minute: number): { when: When } => ({ when: { kind: 'time', at: timeOf(minute) } });
const idOf = (text: string): string => createHash('sha256').update(text).digest('hex');

/** One round a minute, with PostgreSQL 15. */
function chain(cluster: string, from: number, to: number, change: Partial<Round> = {}): Round[] {
  const name = `${cluster}-${from}`;
  return Array.from({ length: to - from + 1 }, (_, index) => {
    const time = timeOf(from + index);
    const round: Round = {
      ...{ id: idOf(name + time), at: time, cluster, nodeId: 'h2', chain: name, keptFrom: timeOf(0), arch: 'x64' },
      ...{ release: idOf('release'), version: '1', secrets: '', needs: ['log', 'files'], bytes: { files: 1 } },
      parts: index === 0 ? ['base', 'release', 'log', 'files'] : ['log', 'files'],
      log: { bases: [name], mark: `0/${index + 1}`, markAt: time, until: time, bytes: 1 },
      ...(index === 0 && { base: { name, major: 15, systemId: '1', bytes: 1 } }),
    };
    return { ...round, ...change };
  });
}

function join(repository: FakeRepository, clusterId: string, saved: { rounds: Round[] }, postgresMajors = [15]) {
  const { world } = repository.addCluster(clusterId);
  const tasks: SnapshotTask[] = [];
  const host = world.host('h2');
  const { answer } = host;
  host.answer = (task, id) => {
    tasks.push(task);
    const isOfMoment = (task.does === 'describe' || task.does === 'fetch') && task.sources !== undefined;
    const status = answer(isOfMoment ? { ...task, snapshot: repository.snapshots[0]?.id ?? '' } : task, id);
    if (status.state !== 'succeeded') return status;
    const all = { rounds: saved.rounds, snapshots: repository.snapshots };
    const moments = task.does === 'list' && task.moment && { moments: listMoments(all, task.moment, timeOf(60)) };
    const result = { ...status.result, ...moments, ...(task.does === 'describe' && { postgresMajors }) };
    return { ...status, result } as TaskStatus;
  };
  const { publicKey } = host.commands('shop').hostKey({}) as { publicKey: string };
  const keys = { name: 'keys', box: 'b'.repeat(64), keys: { [publicKey]: 'k'.repeat(107) } };
  const from = { ...shop, nodeId: 'h2', access: { repository: '/mnt/backup', keys } };
  return {
    world,
    tasks,
    access: from.access,
    plan: (choice: RestoreChoice = {}) => world.control.snapshots({ ...from, action: 'planRestore', ...choice }),
    async restore(choice: RestoreChoice & { snapshot: string }) {
      await world.control.snapshots({ ...from, action: 'restore', id: idOf(choice.snapshot).slice(0, 16), ...choice });
      while (isRestoring((await readDefinition(world.memory.store, 'shop')).definition)) await world.clock.pass(400);
      return tasks.findLast((task) => task.does === 'fetch');
    },
  };
}

/** The cluster "old" runs the service, has a snapshot of minute 12, and rounds with a gap. */
async function setUp() {
  const repository = new FakeRepository();
  const saved = { rounds: [...chain('old', 10, 20), ...chain('old', 30, 40)] };
  const old = join(repository, 'old', saved);
  const { control } = old.world;
  await old.world.deploy('1', { hosts: { names: ['h2'], roles: [] }, data: ['db'], soakMs: 0 });
  await control.snapshots({ ...shop, action: 'setup', access: old.access });
  repository.nowMs = Date.parse(timeOf(12));
  const { tasks } = await control.snapshots({ ...shop, action: 'save', id: 'f'.repeat(16) });
  for (const task of tasks) await control.snapshots({ ...shop, action: 'task', ...task });
  const snapshot = repository.snapshots[0] ?? expect.unreachable();
  return { saved, old, snapshot, newServer: (majors?: number[]) => join(repository, 'new', saved, majors) };
}

describe('a restore without --at', () => {
  it('on the host that has the data takes its snapshot, and names the later rounds', async () => {
    const { old, snapshot } = await setUp();
    const plan = await old.plan();
    expect([plan.snapshot.id, plan.moment]).toEqual([snapshot.id, undefined]);
    expect(plan.notes.join()).toContain('rounds have later writes, until 2026-01-01 10:40:00 UTC');
  });

  it('on a host whose data is missing goes up to the last round', async () => {
    const { old } = await setUp();
    const host = old.world.host('h2');
    const summary = host.node('h2').services?.shop ?? expect.unreachable();
    Object.assign(host.info, { services: { shop: { ...summary, missingData: { paths: ['/db'] } } } });
    expect((await old.plan()).moment?.at).toBe(timeOf(40));
  });

  it('on a new server goes up to the last mark, also for a client of 0.9.0, which repeats only the id', async () => {
    const server = (await setUp()).newServer();
    const { snapshot, moment, refusals } = await server.plan();
    expect([moment?.postgres, refusals]).toEqual([timeOf(40), []]);
    const fetch = await server.restore({ snapshot: snapshot.id });
    expect(fetch).toMatchObject({ sources: { postgres: { target: { kind: 'mark', lsn: '0/11' } } } });
  });

  it('takes just the snapshot that an ID names', async () => {
    const { newServer, snapshot } = await setUp();
    expect(await newServer().restore({ snapshot: snapshot.id })).not.toHaveProperty('sources');
  });

  it('takes a snapshot that is newer than the last round', async () => {
    const { newServer, saved, snapshot } = await setUp();
    saved.rounds = chain('old', 10, 11);
    expect((await newServer().plan()).snapshot.id).toBe(snapshot.id);
  });
});

describe('a restore with --at', () => {
  it('takes a part from a snapshot that is newer than its last round', async () => {
    const { old, saved, snapshot } = await setUp();
    saved.rounds = chain('old', 10, 20, { needs: ['log', 'files', 'redis'] });
    saved.rounds[0]?.parts.push('redis');
    expect((await old.plan(at(15))).moment).toMatchObject({ files: timeOf(15), redis: snapshot.at });
    expect((await old.plan(at(11))).moment).toMatchObject({ redis: timeOf(10) });
  });

  it('names the unlogged tables of that time in its plan', async () => {
    const { old, saved } = await setUp();
    for (const { at, log } of saved.rounds) if (log && at >= timeOf(15)) log.unlogged = ['sessions'];
    expect((await old.plan(at(15))).notes.join()).toContain('the unlogged table sessions comes back empty');
    expect((await old.plan(at(14))).notes.join()).not.toContain('unlogged');
  });

  it('does not reuse the plan of another time of the same round', async () => {
    const { old } = await setUp();
    const { snapshot } = await old.plan(at(15));
    const when: When = { kind: 'time', at: timeOf(15).replace(':00.', ':30.') };
    expect(await old.restore({ snapshot: snapshot.id, when })).toMatchObject({ sources: { at: when.at } });
  });

  it.each([
    [5, 'before the first round', "--at '2026-01-01 10:10:00'"],
    [25, 'a gap', "--at '2026-01-01 10:20:00' or --at '2026-01-01 10:30:00'"],
    [50, 'after the last round', "--at '2026-01-01 10:40:00'"],
    [70, 'in the future', "--at '2026-01-01 10:40:00'"],
  ])('refuses minute %i, which is %s, with the nearest moments', async (minute, seen, next) => {
    const { old } = await setUp();
    const detail = { seen: expect.stringContaining(seen), next: expect.stringContaining(next) };
    await expect(old.plan(at(minute))).rejects.toMatchObject({ code: 'refused', detail });
  });

  it('needs an ID if two other clusters have that moment', async () => {
    const { newServer, saved, snapshot } = await setUp();
    saved.rounds.push(...chain('trial', 14, 50));
    const server = newServer();
    await expect(server.plan(at(15))).rejects.toMatchObject({ code: 'usage' });
    expect((await server.plan({ ...at(15), snapshot: snapshot.id })).snapshot).toMatchObject({
      cluster: 'old',
      at: timeOf(15),
    });
  });
});

describe('a host that cannot replay the log', () => {
  it('gets PostgreSQL from the snapshot and the files from the last round, and the plan names the loss', async () => {
    const { newServer, snapshot } = await setUp();
    const server = newServer([17]);
    const plan = await server.plan();
    expect(plan).toMatchObject({ moment: { postgres: snapshot.at, files: timeOf(40) }, refusals: [] });
    expect(plan.loss).toMatch(/from 2026-01-01 10:12:00 to 2026-01-01 10:40:00 UTC.*PostgreSQL 15.*PostgreSQL 17/);
    const fetch = await server.restore({ snapshot: plan.snapshot.id, when: { kind: 'latest' } });
    expect(fetch).toMatchObject({
      sources: { postgres: { kind: 'dump', id: snapshot.id }, release: { id: snapshot.id } },
    });
  });

  it.each([
    ['another major version', [17], {}, 'install postgresql-15'],
    ['another architecture', [15], { arch: 'arm64' }, 'a host with arm64'],
  ])('refuses an exact moment on %s', async (_, majors, change, next) => {
    const { newServer, saved, snapshot } = await setUp();
    saved.rounds = chain('old', 10, 20, change);
    const { refusals } = await newServer(majors).plan(at(15));
    expect(refusals).toMatchObject([{ next: expect.stringMatching(`${next}.*the ID ${snapshot.id.slice(0, 8)}`) }]);
  });
});
