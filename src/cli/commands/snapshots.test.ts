import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { refusal } from '../../base/refusal.ts';
import type { Context } from '../../client/context.ts';
import { operatorFileOf } from '../../client/testing/operator-file.ts';
import { fakeServiceDetail, fakeServices } from '../../client/testing/services.ts';
import { fakeSnapshot, fakeSnapshotsView } from '../../client/testing/snapshots.ts';
import type { ServiceDetail } from '../../deploy/service-api.ts';
import type {
  CallSnapshots,
  RestorePlan,
  RestoreView,
  SnapshotAction,
  SnapshotRequest,
} from '../../deploy/snapshots/api.ts';
import { snapshotRequestSchema } from '../../deploy/snapshots/requests.ts';
import { ClusterError } from '../../errors.ts';
import { createKeyPair, openSecret } from '../../services/secrets/seal.ts';
import { fakeSession, fakeWorld, run, unavailable } from '../testing/fakes.ts';

const hostKey = createKeyPair();
const view = fakeSnapshotsView({});
const refused = new ClusterError('refused', 'the bucket rejects the key');

/** The leader gives the answers to an action in turn, and repeats the last one. It throws errors and calls functions. */
function cluster(answers: Partial<Record<SnapshotAction, unknown[]>>, service: Partial<ServiceDetail> = {}) {
  const requests: SnapshotRequest[] = [];
  const cwd = tempDir('snapshots');
  const services = fakeServices({
    list: async () => [fakeServiceDetail(service)],
    show: async () => fakeServiceDetail(service),
    recipients: async () => ['n1', 'n2'].map((nodeId) => ({ nodeId, publicKey: hostKey.publicKey })),
    snapshots: (async (request) => {
      requests.push(snapshotRequestSchema.parse(request));
      const queue: unknown[] = answers[request.action] ?? (request.action === 'replacedData' ? [{ all: [] }] : []);
      const answer = queue.length > 1 ? queue.shift() : queue[0];
      if (answer instanceof Error) throw answer;
      return typeof answer === 'function' ? answer() : answer;
    }) as CallSnapshots,
  });
  const env = { CLAUDECLUSTER_CONFIG: 'config', HOME: cwd, AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'hunter2' };
  return {
    cwd,
    file: join(cwd, 'shop.restore'),
    sent: <Action extends SnapshotAction>(action: Action) =>
      requests.filter((one) => one.action === action) as SnapshotRequest<Action>[],
    cli: (words: string, change: Partial<Context> = {}) =>
      run(words.split(' '), fakeWorld(fakeSession({}, { services }), { cwd, env, ...change })),
  };
}

describe('snapshots setup', () => {
  const setup = `snapshots setup shop --restore-file ~/shop.restore --repository ${view.repository}`;

  it('writes the file before the request, sends only sealed keys, and reuses the file', async () => {
    const texts: string[] = [];
    const { cli, file, sent } = cluster({ setup: [() => texts.push(readFileSync(file, 'utf8')) && view] });
    const [first, second] = [await cli(`${setup} --json`), await cli(setup)];
    expect([first.code, second.code, texts[1]]).toEqual([0, 0, texts[0]]);
    const opened = sent('setup').map(
      ({ access }) => access && openSecret('shop/snapshots', access.keys, hostKey)?.value,
    );
    expect(opened).toEqual([expect.stringContaining('hunter2'), opened[0]]);
    expect(JSON.stringify([sent('setup'), first.out(), second.out()])).not.toMatch(/hunter2|claudecluster-restore-/);
    const readInput = async () => Buffer.from('AWS_ACCESS_KEY_ID=new\nAWS_SECRET_ACCESS_KEY=new');
    for (const other of [`${setup}2`, `${setup} --env staging`, `${setup} --keys-from -`])
      expect((await cli(other, { readInput })).err()).toContain('is never overwritten');
    expect([sent('setup').length, readFileSync(file, 'utf8')]).toEqual([2, texts[0]]);
  });

  it.each([
    ['deletes its new file if that opens nothing', refused, refused, false],
    ['keeps its new file if the answer was lost', unavailable, refused, true],
    ['keeps its new file if the repository was created', refused, { snapshots: [] }, true],
    ['keeps its new file if it cannot check the repository', refused, unavailable, true],
  ])('after a failure %s', async (_, failure, listed, isKept) => {
    const { cli, file } = cluster({ setup: [failure], list: [listed] });
    const { err } = await cli(setup);
    expect([existsSync(file), err().includes(`keep ${file}`)]).toEqual([isKept, isKept]);
  });

  it('keeps its new file if the cluster has stored its keys despite an error', async () => {
    const service: Partial<ServiceDetail> = {};
    const storeAndFail = () => Object.assign(service, { snapshots: view }) && Promise.reject(refused);
    const { cli, file } = cluster({ setup: [storeAndFail], list: [refused] }, service);
    expect([(await cli(setup)).code, existsSync(file)]).toEqual([3, true]);
  });

  it.each([
    ['--every 5m --keep-moments 14', { everyMs: 300_000, days: 14 }],
    ['--every off', { everyMs: 0 }],
    ['--at @daily', undefined],
  ])('sends of %s only what it names', async (flags, rounds) => {
    const { cli, sent } = cluster({ setup: [view] }, { snapshots: view });
    expect((await cli(`snapshots setup shop ${flags}`)).code).toBe(0);
    expect(sent('setup').map((one) => one.rounds)).toEqual([rounds]);
  });

  it.each(['--every 60', '--every 1s', '--every 2d', '--keep-moments 0', '--keep-moments 400'])(
    'refuses %s',
    async (flags) => {
      const { cli, sent } = cluster({ setup: [view] }, { snapshots: view });
      expect([(await cli(`snapshots setup shop ${flags}`)).code, sent('setup')]).toEqual([2, []]);
    },
  );

  it.each([
    [60_000, {}, /lose up to 90 seconds of writes\. [^.]*\.\n/],
    [60_000, { hasDump: true }, /90 seconds.*its data loses up to 24 hours\. To save hourly/],
    [60_000, { hasRedis: true }, /90 seconds.*Redis loses up to 1 hour/],
    [0, {}, /24 hours of writes\. To save every minute/],
  ])('says what a lost server costs with a round every %d ms and %j', async (everyMs, more, text) => {
    const { cli } = cluster({ setup: [{ ...view, rounds: { everyMs, days: 7 }, ...more }] }, { snapshots: view });
    expect((await cli('snapshots setup shop')).out()).toMatch(text);
  });

  it('writes no file into a project where git could publish it', async () => {
    const { cli, cwd, file, sent } = cluster({ setup: [view] });
    writeFileSync(join(cwd, 'claudecluster.yaml'), 'name: shop\nrun: app\n');
    execFileSync('git', ['init', '--quiet'], { cwd });
    expect([(await cli(setup)).code, existsSync(file), sent('setup')]).toEqual([3, false, []]);
    writeFileSync(join(cwd, '.gitignore'), '*.restore\n');
    expect((await cli(setup)).code).toBe(0);
  });

  it('never deletes a file that existed before', async () => {
    const { cli, file } = cluster({ setup: [view, refused], list: [refused] });
    expect([(await cli(setup)).code, (await cli(setup)).code, existsSync(file)]).toEqual([0, 3, true]);
  });

  it('asks for missing keys, and sends nothing without them', async () => {
    const { cli, file, sent } = cluster({ setup: [view] });
    const env = { CLAUDECLUSTER_CONFIG: 'config' };
    const words = setup.replace('~/', '');
    for (const canAsk of [false, true]) expect((await cli(words, { env, canAsk })).code).toBe(2);
    expect([existsSync(file), sent('setup')]).toEqual([false, []]);
    expect((await cli(words, { env, canAsk: true, readInput: async () => Buffer.from('typed') })).code).toBe(0);
  });

  it.each(['hunter2', '--secret=hunter2', '--keys-from hunter2', '--repository s3:https://id:hunter2@example.com/abc'])(
    'refuses a key in the arguments without repeating it: %s',
    async (words) => {
      const { code, err } = await cluster({ setup: [view] }).cli(`${setup} ${words}`);
      expect([code, err()]).toEqual([2, expect.not.stringContaining('hunter2')]);
    },
  );

  it('changes settings without the file, and the repository only after confirmation', async () => {
    const { cli, sent } = cluster({ setup: [view] }, { snapshots: view });
    expect((await cli(setup)).err()).toContain('a new file would not open it');
    expect((await cli(`${setup}2`)).err()).toContain('pass --yes');
    await cli('snapshots setup shop --at @hourly --keep-weekly 0');
    expect(sent('setup')).toEqual([
      { action: 'setup', service: 'shop', by: 'op@host', at: '@hourly', keep: { weekly: 0 } },
    ]);
  });
});

it.each([
  [0, 'Saved snapshot 4f1c09ab', { state: 'succeeded', result: { snapshot: fakeSnapshot, notes: [] } }],
  [4, 'failed: the disk is full', { state: 'failed', why: 'the disk is full', next: 'free space' }],
  [6, 'snapshots status shop', unavailable],
])('snapshots save survives lost connections, and exits with %i and "%s"', async (exitCode, text, last) => {
  const { cli, sent } = cluster({
    save: [unavailable, { tasks: [{ id: '0'.repeat(16), nodeId: 'n1' }] }],
    task: [{ state: 'running' }, unavailable, last],
  });
  const { code, out } = await cli('snapshots save shop');
  expect([code, out(), sent('save')[1]]).toEqual([exitCode, expect.stringContaining(text), sent('save')[0]]);
});

describe('snapshots restore', () => {
  const common = { snapshot: fakeSnapshot, nodeId: 'n1', notes: [] };
  const plan: RestorePlan = {
    ...common,
    service: 'shop',
    isNew: false,
    release: { version: '1.8.0', buildHash: 'ab'.repeat(32), from: 'snapshot' },
    domains: [],
    secrets: [],
    neededBytes: 1e7,
    spareBytes: 1e9,
    missingPackages: [],
    refusals: [],
  };
  const at = (phase: RestoreView['phase']): RestoreView => ({
    ...common,
    id: 'r',
    phase,
    replacedData: [],
    why: '',
    next: '',
    replaced: '/old',
  });

  it.each([
    ['restored', 0],
    ['failed', 4],
    ['unhealthy', 5],
    ['needs-rebuild', 5],
  ] as const)(
    'restores the planned snapshot through an outage, and after "%s" exits with %i',
    async (phase, exitCode) => {
      const { cli, sent } = cluster({
        planRestore: [plan],
        restore: [at('fetching')],
        restoreStatus: [unavailable, at(phase)],
      });
      const { code, out } = await cli('snapshots restore shop --yes --cluster new');
      expect([code, out().includes('snapshots discard shop --cluster new')]).toEqual([exitCode, phase === 'restored']);
      expect(sent('restore')).toMatchObject([{ snapshot: fakeSnapshot.id, nodeId: 'n1' }]);
    },
  );

  it('restores the time that its plan has shown for an age, and does not save the original of a copy first', async () => {
    const moment = { at: '2026-02-13T03:00:00.000Z', files: '2026-02-13T03:00:20.000Z' };
    const { cli, sent } = cluster({ planRestore: [{ ...plan, moment }], restore: [{ ...at('restored'), moment }] });
    const { out } = await cli('snapshots restore shop --copy-of live --at 2h --yes');
    expect(out()).toMatch(/2026-02-13 03:00:00 UTC.*local time.*files +2026-02-13 03:00:20 UTC \(saved 20.0s later\)/s);
    expect([sent('save'), sent('planRestore'), sent('restore')]).toMatchObject([
      [],
      [{ when: { kind: 'age', ageMs: 7_200_000 } }],
      [{ when: { kind: 'time', at: moment.at } }],
    ]);
  });

  it('changes nothing without consent, and neither do --undo, discard and off', async () => {
    const { cli, sent } = cluster({ planRestore: [plan], restoreStatus: [at('restored')] });
    for (const verb of ['restore', 'restore --undo', 'discard', 'off'])
      for (const canAsk of [false, true])
        expect((await cli(`snapshots ${verb} shop`, { canAsk })).code).toBe(canAsk ? 0 : 2);
    expect((await cli('snapshots restore shop --dry-run --yes --json')).json()).toEqual([plan]);
    expect([sent('restore'), sent('undo'), sent('discard'), sent('off')].flat()).toEqual([]);
  });

  it('lists and discards what moves have left, for a service that never had a restore', async () => {
    const copy = { at: '2026-02-17T14:00:00.000Z', version: '1.8.0', excluded: [] };
    const old = { ...copy, id: 'ab'.repeat(8), nodeId: 'n1', path: '/old', ofMove: 'old' };
    const partial = ['n2', 'n3'].map((nodeId) => ({
      ...copy,
      id: '0'.repeat(16),
      nodeId,
      path: null,
      ofMove: 'partial',
    }));
    const all = [old, ...partial];
    const discard = [{ paths: [] }, { paths: ['/old'] }];
    const { cli, sent } = cluster({ restoreStatus: [null], replacedData: [{ all }], discard });
    const status = (await cli('snapshots status shop')).out();
    expect(status).toContain('n1:/old (old copy of a move)');
    expect(status).not.toContain('--undo');
    expect((await cli('snapshots status shop --json')).json()).toMatchObject([{ restore: null, replacedData: all }]);
    expect((await cli('snapshots discard shop 0000 --yes')).out()).toContain('Deleted the copy on n3');
    expect((await cli('snapshots discard shop abab --yes')).out()).toMatch(/only a snapshot helps.*Deleted \/old/s);
    expect(sent('discard').map(({ only }) => [...new Set(only)])).toEqual([['0'.repeat(16)], [old.id]]);
  });

  it('discards only the data that its plan has shown, and never all of it for a wrong ID', async () => {
    const data = { id: 'ab'.repeat(8), nodeId: 'n1', path: '/old', at: null, version: '1', excluded: ['videos'] };
    const { cli, sent } = cluster({ replacedData: [{ all: [data] }], discard: [{ paths: ['/old'] }] });
    expect((await cli('snapshots discard shop beef --yes')).code).toBe(2);
    expect((await cli('snapshots discard shop --dry-run --yes')).out()).toContain('its files in videos');
    await cli('snapshots discard shop --yes');
    expect(sent('discard')).toMatchObject([{ only: [data.id] }]);
  });

  it('copies the snapshot that it has just taken, and nothing if that fails', async () => {
    const saved = { state: 'succeeded', result: { snapshot: fakeSnapshot, notes: [] } };
    const { cli, sent } = cluster({
      save: [{ tasks: [{ id: 'ab'.repeat(8), nodeId: 'n1' }] }],
      task: [{ state: 'failed', why: 'no bucket', next: '' }, saved],
      planRestore: [plan],
      restore: [at('restored')],
    });
    for (const code of [4, 0]) expect((await cli('snapshots restore shop --copy-of live --yes')).code).toBe(code);
    expect(sent('save')[0]?.service).toBe('live');
    expect(sent('planRestore')).toMatchObject([{ service: 'shop', copyOf: 'live', snapshot: fakeSnapshot.id }]);
  });

  it('leaves the refusal of a rename to the leader, without saving a source that still runs', async () => {
    const { cli, sent } = cluster({ planRestore: [refused] });
    expect((await cli('snapshots restore shop --rename --yes')).code).toBe(2);
    expect((await cli('snapshots restore shop --copy-of live --rename --yes')).code).toBe(3);
    expect([sent('save'), sent('planRestore')]).toMatchObject([[], [{ copyOf: 'live', isRename: true }]]);
  });

  it('resumes with --accept-loss also on a leader of 0.9.0', async () => {
    const { cli, sent } = cluster({ resume: [new ClusterError('usage', 'unknown field'), { resumed: ['workers'] }] });
    expect((await cli('snapshots resume shop --accept-loss')).code).toBe(0);
    expect(sent('resume').map(({ acceptLoss }) => acceptLoss)).toEqual([true, undefined]);
  });

  it('adds the restore file to the advice to list snapshots, because a new cluster has no repository', async () => {
    const { cli, file } = cluster({
      planRestore: [new ClusterError('usage', 'several hosts', { snapshotsOf: 'shop' })],
    });
    writeFileSync(file, 'RESTIC_REPOSITORY=/mnt/shop\nRESTIC_PASSWORD=own');
    expect((await cli(`snapshots restore shop --yes --from ${file}`)).err()).toContain(`list shop --from ${file}\``);
  });

  it('asks which host gets the data, and whose snapshot', async () => {
    const pick = new ClusterError('usage', 'several hosts');
    const snapshots = [fakeSnapshot, { ...fakeSnapshot, id: 'beef'.repeat(16), nodeId: 'old2' }];
    const { cli, sent } = cluster({ planRestore: [pick, pick, plan], list: [{ snapshots }] });
    const typed = ['n2', 'BEEF'];
    const { out } = await cli('snapshots restore shop', { canAsk: true, askLine: async () => typed.shift() ?? null });
    expect(out()).toMatch(/beefbeef .* old2/);
    expect(sent('planRestore').at(-1)).toMatchObject({ nodeId: 'n2', snapshot: 'beef' });
  });

  it.each([
    [{}, 'sudo apt install'],
    [{ hosts: { n1: 'root@127.0.0.1:1' } }, 'invalid package'],
  ])('installs nothing without a saved login or with an invalid name: %j', async (settings, text) => {
    const refusals = [refusal('missing-packages', 'n1', 'not installed', 'packages', 'sudo apt install')];
    const { cli, cwd } = cluster({ planRestore: [{ ...plan, missingPackages: ['./a.deb'], refusals }] });
    writeFileSync(join(cwd, 'config'), await operatorFileOf('c1', settings));
    const { code, out, err } = await cli(`snapshots restore shop --yes --config ${cwd}/config`);
    expect([code, out() + err()]).toEqual([3, expect.stringContaining(text)]);
  });
});

describe('services', () => {
  it('shows the age of the snapshot that is furthest behind, and why', async () => {
    const last = { ...fakeSnapshot, at: '2026-02-13T03:00:00.000Z' };
    const { cli } = cluster({}, { snapshots: fakeSnapshotsView({}, { last, isLate: true, problem: 'no bucket' }) });
    expect((await cli('services')).out()).toMatch(
      /snapshot failed on n2.*last snapshot 4 days ago, last test 3 days ago/s,
    );
    expect((await cli('services show shop')).out()).toMatch(
      /12 h ago.*not started.*late: 4 days ago.*n2 failed: no bucket/s,
    );
  });

  it('names the data of an overlay, which snapshots lack', async () => {
    const nodes = fakeServiceDetail().nodes.map((node) => ({ ...node, overlayData: ['/app'] }));
    const { out } = await cluster({ restoreStatus: [null] }, { nodes }).cli('snapshots status shop');
    expect(out()).toContain('Warning: snapshots lack what the image has written in /app');
  });

  it('has one line for data without snapshots', async () => {
    const { out } = await cluster({}, { lacksSnapshots: true }).cli('services');
    expect(out().match(/.*snapshot.*/g)).toEqual(['  Its data has no snapshots: claudecluster snapshots setup shop']);
  });
});

it("snapshots discard deletes a removed service's database only by its own ID, and with consent", async () => {
  const data = { id: 'c0de'.repeat(4), nodeId: 'n1', path: '/old', at: null, version: null, excluded: [] };
  const database = { id: 'dada'.repeat(4), nodeId: 'n1', kind: 'postgres', removedAt: '2026-01-01T00:00:00.000Z' };
  const { cli, sent } = cluster({
    replacedData: [{ all: [data], databases: [database] }],
    discard: [{ paths: ['/old'] }],
    discardDatabase: [{ paths: ['/postgres'] }],
  });
  expect((await cli('snapshots discard shop --yes')).out()).toMatch(/Deleted \/old.*stay.*dadadada +PostgreSQL +n1/s);
  expect((await cli('snapshots discard shop dada')).code).toBe(2);
  expect((await cli('snapshots discard shop dada --dry-run --yes')).out()).toContain('Delete this database');
  expect(sent('discardDatabase')).toEqual([]);
  expect((await cli('snapshots discard shop dada --yes')).out()).toContain('Deleted /postgres');
  expect([sent('discard'), sent('discardDatabase')]).toMatchObject([[{ only: [data.id] }], [{ id: database.id }]]);
});
