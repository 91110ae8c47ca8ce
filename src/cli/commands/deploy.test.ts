import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import {
  fakeDeployment,
  fakeDeployPlan,
  fakeDomainsView,
  fakeServiceDetail,
  fakeServices,
  fakeServiceView,
} from '../../client/testing/services.ts';
import type { NodeTask, UpdateRecord } from '../../cluster/update/record.ts';
import { describeStop, waitReason } from '../../deploy/4-plan/waits.ts';
import type { HostFailure } from '../../deploy/model/record.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import type { Deployment, JobRecord } from '../../ports/deployment.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base-directory.ts';
import { fakeEvent, fakeEvents, fakeSession, fakeTask, fakeWorld, run, unavailable } from '../testing/fakes.ts';

let cwd: string;
const manifest = (): string => join(cwd, 'claudecluster.yaml');
beforeEach(() => {
  cwd = tempDir('deploy');
  writeFileSync(manifest(), 'name: shop\nrun: node server.js\nport: 3000\nenv: {NODE_ENV: production}\n');
  writeFileSync(join(cwd, 'server.js'), '');
  writeFileSync(join(cwd, 'package.json'), '{"name":"shop","version":"1.9.0","scripts":{"start":"node server.js"}}');
});
afterEach(() => removeDir(cwd));

const { id, target } = fakeDeployment();
const from = fakeServiceView().release;
const task = (nodeId: string, change: Partial<NodeTask> = {}): NodeTask =>
  fakeTask(nodeId, { from, to: target.buildHash, stateBefore: 'healthy', durations: { health: 800 }, ...change });
const hosts = ['n1', 'n2', 'n3'];
const staged = hosts.map((name) => task(name, { phase: 'staged' }));
const begun = fakeDeployment({ state: 'running', outcome: null, endedAt: '', lastEvent: 0, tasks: staged });
const committed = fakeDeployment({ tasks: hosts.map((name) => task(name)) });
const deployment: Deployment = { action: 'deploy', isFirst: false, hosts: { names: [], roles: [] }, soakMs: 10_000 };
const failure: HostFailure = {
  nodeId: 'n1',
  kind: 'start',
  phase: 'activating',
  seen: 'started 3 times, exit code 1',
  wanted: 'healthy',
  next: 'free the port',
  evidence: ["Error: Cannot find module 'pg'", 'Node.js v22.1.0'],
};
const crashed = task('n1', { phase: 'rolled-back', failure, durations: { health: 8000, rollback: 1000 } });
const rolledBack = fakeDeployment({
  state: 'aborted',
  outcome: 'rolled-back',
  failure,
  tasks: [crashed, ...staged.slice(1)],
  deployment: { ...deployment, blocked: true },
});

function cluster(
  record: UpdateRecord = committed,
  services: Partial<ServiceControl> = {},
  change: Parameters<typeof fakeWorld>[1] = {},
) {
  const start = vi.fn<ServiceControl['start']>(async () => begun);
  const upload = vi.fn(async () => ({ bytesTransferred: 1 }));
  const session = fakeSession(
    { getUpdate: async () => record },
    { upload, services: fakeServices({ start, ...services }) },
  );
  return { ...fakeWorld(session, { cwd, ...change }), session, start, upload };
}

describe('deploy', () => {
  it('shows the plan, starts the confirmed plan, and prints a line for each host', async () => {
    const world = cluster(
      committed,
      { plan: async () => fakeDeployPlan({ isNew: true }) },
      { canAsk: true, ask: async () => true },
    );
    expect((await run(['deploy'], world)).code).toBe(0);
    expect(world.out().split('\n')).toEqual([
      'shop is new. It will run on n1, n2 and n3.  1.9.0, 2.1 MB, about 40s',
      ...hosts.map((name) => `${name}  ✓ healthy after 0.8s, stable for 10s`),
      'shop 1.9.0 runs on 3 of 3 hosts.  Took 42s',
      '',
    ]);
    expect(world.start.mock.calls).toMatchObject([[{ service: 'shop', planHash: fakeDeployPlan().planHash }]]);
  });

  it('succeeds without a certificate, and prints the DNS records after its result or on standard error', async () => {
    const plan = async () => fakeDeployPlan({ urls: ['https://www.example.com'] });
    const services = { plan, domains: async () => fakeDomainsView() };
    const [text, json] = [cluster(committed, services), cluster(committed, services)];
    expect((await run(['deploy', '--yes'], text)).code).toBe(0);
    expect(text.out()).toMatch(/runs on 3 of 3 hosts.*www.example.com. A 192.0.2.1/s);
    await run(['deploy', '--yes', '--json'], json);
    expect(json.json().at(-1)).toMatchObject({ outcome: 'committed' });
    expect(json.err()).toContain('A 192.0.2.1');
  });

  it('passes its flags on, takes --version for the release, and ends with the report', async () => {
    const world = cluster();
    await run('deploy --version 2.0 --again --canary-for 1m --on-failure abort --yes --json'.split(' '), world);
    const [[request] = []] = world.start.mock.calls;
    expect(request?.options).toEqual({ again: true, canary: true, canaryMs: 60_000, onFailure: 'abort' });
    expect(world.json().at(-1)).toMatchObject({
      service: 'shop',
      outcome: 'committed',
      updateId: id,
      nodes: { length: 3 },
    });
    const checked = await run(
      ['services', 'check', '--version', '2.0', '--json'],
      fakeWorld(undefined, { cwd, env: {} }),
    );
    expect(checked.json()).toMatchObject([{ target: { version: '2.0', buildHash: request?.release } }]);
  });

  it('asks for a share of the clients without the canary of one host, and refuses an unclear share', async () => {
    const world = cluster();
    await run('deploy --canary-share 10% --canary-for 1m --ignore-errors --yes'.split(' '), world);
    expect(world.start.mock.calls[0]?.[0].options).toEqual({ canaryShare: 10, canaryMs: 60_000, ignoreErrors: true });
    for (const share of ['10', '0%', '100%', '0.5%'])
      expect((await run(['deploy', '--canary-share', share, '--yes'], cluster())).code).toBe(2);
  });

  it.each([
    ['deploy --members-changed', { membersChanged: true }],
    ['rollback shop', {}],
    ['restart shop', {}],
  ])('passes --accept-downtime with %s', async (command, others) => {
    const world = cluster();
    await run(`${command} --accept-downtime --yes`.split(' '), world);
    expect(world.start.mock.calls[0]?.[0].options).toEqual({ acceptDowntime: true, ...others });
  });

  it.each([
    ['--accept-hidden', 'options: Unrecognized key: "acceptHidden"'],
    ['--accept-empty-data', "options.acceptEmptyData: allowed only for the action 'start'"],
  ])('explains that a leader of 0.9.0 has no %s', async (flag, seen) => {
    const plan = () => Promise.reject(new ClusterError('usage', 'invalid deployment request', { seen }));
    const { code, err } = await run(['deploy', flag, '--yes'], cluster(committed, { plan }));
    expect([code, err()]).toEqual([3, expect.stringContaining(`has no ${flag}`)]);
  });

  it('uploads nothing if it cannot ask for confirmation', async () => {
    const world = cluster();
    expect((await run(['deploy'], world)).code).toBe(2);
    expect(world.upload).not.toHaveBeenCalled();
  });

  it('refuses an invalid manifest with a complete report', async () => {
    writeFileSync(manifest(), 'name: shop\nrun: x\nprot: 1\n');
    const { code, json } = await run(['deploy', '--yes', '--json'], cluster());
    expect(code).toBe(3);
    expect(json()).toMatchObject([
      { service: null, outcome: 'refused', updateId: null, target: { version: '' }, nodes: [] },
    ]);
  });

  it.each([
    [['--yes'], false, true],
    [[], true, true],
    [[], false, false],
    [['--dry-run', '--yes'], true, false],
  ])('with %j and the answer %s saves a proposed manifest: %s', async (flags, answer, saved) => {
    rmSync(manifest());
    const { code, out } = await run(
      ['deploy', ...flags],
      cluster(committed, {}, { canAsk: true, ask: async () => answer }),
    );
    expect([code, existsSync(manifest())]).toEqual([0, saved]);
    expect(out()).toContain('  name: shop');
  });
});

describe('a change of a service', () => {
  const rollback = ['rollback', 'shop', '--yes'];

  it.each(['rollback', 'restart', 'stop', 'start', 'services remove'])(
    '%s needs consent and can detach',
    async (command) => {
      const [world, words] = [cluster(), command.split(' ')];
      expect((await run([...words, 'shop'], world)).code).toBe(2);
      expect((await run([...words, 'shop', '--yes', '--detach'], world)).code).toBe(0);
      expect(world.start.mock.calls).toMatchObject([[{ service: 'shop', action: words.at(-1) }]]);
    },
  );

  it('does not start when the plan is refused', async () => {
    const refusals = [
      { code: 'quarantined' as const, nodeId: null, seen: 'blocked', wanted: 'a fix', next: '--again' },
    ];
    const world = cluster(committed, { plan: async () => fakeDeployPlan({ refusals }) });
    expect((await run([...rollback, '--json'], world)).code).toBe(3);
    expect(world.json().at(-1)).toMatchObject({ service: 'shop', outcome: 'refused', refusals });
    expect(world.start).not.toHaveBeenCalled();
  });

  it('says which host failed, why, and where the log is', async () => {
    const observed = { ...deployment, blocked: true as const, served: ['n2', 'n3'] };
    const { code, out } = await run(rollback, cluster({ ...rolledBack, deployment: observed }));
    expect(code).toBe(4);
    expect(out().split('\n').slice(1, -1)).toEqual([
      "n1       failed: started 3 times, exit code 1: Cannot find module 'pg'",
      '         rolled back to 1.8.0 after 9s',
      'n2, n3   not touched, served throughout',
      '1.9.0 is blocked on all hosts.  Log: claudecluster logs shop --release 1.9.0',
    ]);
  });

  it.each([
    [127, '/usr/bin/env: ‘ruby’: No such file or directory', 'ruby'],
    [127, 'cannot run bundle: not found', 'a program'],
    [1, 'Error: spawn ffmpeg ENOENT', 'ffmpeg'],
  ])('points to `packages` if a start ends with %i after %j', async (code, output, program) => {
    const failure = rolledBack.failure && { ...rolledBack.failure, seen: `exit code ${code}`, evidence: [output] };
    const { out } = await run(rollback, cluster({ ...rolledBack, deployment, failure }));
    expect(out()).toContain(`n1 lacks ${program}, add its Debian package to \`packages\``);
  });

  it('does not claim that hosts served because they are healthy now, or that an excused release is blocked', async () => {
    const { out } = await run(rollback, cluster({ ...rolledBack, deployment }));
    expect(out()).not.toMatch(/served|blocked/);
    expect(out()).toContain('Next: free the port');
  });

  it('names reverted and untouched hosts after a revert', async () => {
    const tasks = [task('n2'), crashed, task('n2', { direction: 'back', to: from?.buildHash ?? '' })];
    const { out } = await run(
      rollback,
      cluster({
        ...rolledBack,
        outcome: 'reverted',
        tasks,
        deployment: { ...deployment, untouched: ['n3'], served: ['n3'] },
      }),
    );
    expect(out()).toMatch(/n2 +↺ reverted to 1.8.0\nn3 +not touched, served throughout/);
  });

  it('never shows the empty release', async () => {
    const { out } = await run(
      ['updates', 'show', id],
      cluster({ ...rolledBack, tasks: [{ ...crashed, from: emptyReleaseRef }] }),
    );
    expect(out()).toContain('stopped after 9s: it has no earlier release');
    expect(out()).not.toContain(emptyRelease.slice(0, 10));
  });

  it.each([true, false])('prints each result once, before the end (terminal: %s)', async (isTty) => {
    const world = cluster(
      { ...begun, lastEvent: 1, tasks: [task('n1'), task('n2', { phase: 'trial' })] },
      {},
      { isTty },
    );
    world.session.watch = async function* () {
      yield fakeEvent(1);
      while (!world.out().includes('n1  ✓')) await world.ctx.clock.sleep(1);
      world.session.control.getUpdate = async () => committed;
      yield* fakeEvents;
    };
    await run(rollback, world);
    expect(world.out().match(/✓/g)).toHaveLength(3);
    expect(world.out().includes('n2  ▸ healthy, on trial')).toBe(isTty);
  });

  it.each([true, false])('says that it waits for open requests (terminal: %s)', async (isTty) => {
    const waiting = {
      ...waitReason('beside-stop'),
      seen: describeStop(30_000),
      nodeId: null,
      waitedMs: 0,
      atMostMs: 0,
    };
    const world = cluster({ ...begun, lastEvent: 1, tasks: [task('n1')], waiting }, {}, { isTty });
    const shown = (): string => (isTty ? world.out() : world.err());
    world.session.watch = async function* () {
      yield fakeEvent(1);
      for (let round = 0; round < 5_000 && !shown().includes('open requests'); round++) await world.ctx.clock.sleep(1);
      world.session.control.getUpdate = async () => committed;
      yield* fakeEvents;
    };
    await run(rollback, world);
    expect(shown()).toContain('open requests');
  });

  it('prints the hosts that switch together on one line, when the last one is committed', async () => {
    const urls = ['https://shop.test'];
    const overlapping: Deployment = {
      ...deployment,
      overlap: true,
      beside: { healthyAfterMs: 3_000 },
      provenBy: 'n1',
      urls,
    };
    const tasks = (phase: NodeTask['phase']) =>
      hosts.map((name) => task(name, { beside: true, ...(name === 'n3' && { phase }) }));
    const shared = { deployment: overlapping, options: { ...begun.options, maxUnavailableWorkers: 3 } };
    const world = cluster({ ...begun, ...shared, lastEvent: 1, tasks: tasks('trial') });
    world.session.watch = async function* () {
      yield fakeEvent(1);
      while (!world.out().includes('✓ serves')) await world.ctx.clock.sleep(1);
      world.session.control.getUpdate = async () => ({ ...committed, ...shared, tasks: tasks('committed') });
      yield* fakeEvents;
    };
    await run(['deploy', '--yes'], world);
    expect(world.out().split('\n').slice(1, -1)).toEqual([
      'n1, n2, n3   ✓ 1.9.0 started beside 1.8.0, healthy after 3s',
      'n1           ✓ serves 1.9.0, stable for 10s',
      'n2, n3       ✓ serve 1.9.0, stable for 10s',
      expect.stringMatching(/^shop 1.9.0 runs on 3 of 3 hosts: https:\/\/shop.test {2}Took/),
    ]);
  });

  it('continues after Ctrl-C, and the advice names the deployment', async () => {
    const world = cluster();
    world.interrupt.abort();
    expect((await run(rollback, world)).code).toBe(6);
    expect(world.err()).toContain(`deployments abort ${id}`);
  });

  it('is controlled with --service, which must agree with an ID', async () => {
    const world = cluster(committed, {
      show: async () => fakeServiceDetail({ deployment: { ...begun, action: 'deploy', nodes: 3 } }),
    });
    const control = vi.spyOn(world.session.control, 'controlUpdate');
    await run(['updates', 'pause', '--service', 'shop'], world);
    expect((await run(['updates', 'pause', 'u-1', '--service', 'shop'], world)).code).toBe(2);
    expect(control.mock.calls).toEqual([[id, 'pause', 'op@host', '']]);
  });
});

describe('services', () => {
  const listed = () => cluster(committed, { list: async () => [fakeServiceView()] });

  it.each<[object, string[], number]>([
    [{}, [], 0],
    [{ errors: { requests: 9, failures: 9 } }, ['service.errors critical'], 5],
    [{ memoryKill: { process: 'web', why: '' } }, ['service.out-of-memory warning'], 5],
    [{ healthy: false, state: 'unhealthy' }, ['service.unhealthy critical'], 5],
    [{ healthy: false, state: 'unhealthy', changing: true }, ['service.unhealthy info'], 0],
    [{ healthy: false, state: 'starting' }, ['service.unhealthy info'], 0],
    [{ healthy: false, state: 'unhealthy', onTrial: true }, [], 0],
  ])('agrees with `status --check` about instances with %o', async (change, wanted, code) => {
    const nodes = fakeServiceView().nodes.map((node) => ({ ...node, ...change }));
    const ask = (...words: string[]) =>
      run([...words, '--json'], cluster(committed, { list: async () => [fakeServiceView({ nodes })] }));
    const conditions = wanted.map((one) => ({ code: one.split(' ')[0], severity: one.split(' ')[1], service: 'shop' }));
    const checked = await ask('status', '--check');
    expect([checked.code, (await ask('status')).code, checked.json()]).toMatchObject([code, 0, [{ conditions }]]);
    expect((await ask('services')).json()).toMatchObject([{ services: [{ conditions }] }]);
  });

  it.each([
    [8, true],
    [1, false],
  ])('with %i hanging requests among 9 failures name the access log: %s', async (hung, namesIt) => {
    const nodes = fakeServiceView().nodes.map((node) => ({ ...node, errors: { requests: 9, failures: 9, hung } }));
    const { out } = await run(['status'], cluster(committed, { list: async () => [fakeServiceView({ nodes })] }));
    expect(/next: claudecluster logs shop .*--requests/.test(out())).toBe(namesIt);
  });

  it('that cannot be read fail `status --check`', async () => {
    const list = () => Promise.reject(new ClusterError('unavailable', 'no response'));
    const { code, out } = await run(['status', '--check'], cluster(committed, { list }));
    expect([code, out()]).toEqual([1, expect.stringContaining('services unknown: no response')]);
  });

  it('lists by default, and names a mistyped subcommand', async () => {
    expect((await run(['services', '--json'], listed())).json()).toMatchObject([{ services: [fakeServiceView()] }]);
    expect((await run(['services', '--via', 'n1'], listed())).out()).toContain('http://n2:3000');
    expect((await run(['services', 'shwo'])).err()).toContain("unknown command 'services shwo'");
  });

  it('appear in status, which also works if they cannot be listed', async () => {
    expect((await run(['status'], listed())).out()).toMatch(/^shop +1.8.0 +3 of 3 healthy/m);
    expect((await run(['status'], cluster(committed, { list: () => Promise.reject(unavailable) }))).code).toBe(0);
  });
});

const atTarget = (state: 'healthy' | 'unhealthy'): Partial<ServiceControl> => ({
  plan: async ({ action }) =>
    fakeDeployPlan({
      action,
      refusals: [{ code: 'already-at-target', nodeId: null, seen: 'it runs', wanted: 'a change', next: '' }],
      order: hosts.map((nodeId) => ({
        nodeId,
        from: target,
        state: nodeId === 'n3' ? state : 'healthy',
        does: 'nothing',
      })),
    }),
});

describe('deploying the release that already runs', () => {
  it('succeeds without a question or a deployment', async () => {
    const world = cluster(committed, atTarget('healthy'), { canAsk: true });
    expect((await run(['deploy'], world)).code).toBe(0);
    expect([world.out(), world.err()]).toEqual([
      'shop 1.9.0 already runs on 3 hosts: nothing to do.\n',
      expect.not.stringContaining('Cancelled'),
    ]);
    const { code, json } = await run(['deploy', '--yes', '--json'], cluster(committed, atTarget('healthy')));
    expect([code, json().at(-1)]).toMatchObject([
      0,
      { outcome: 'committed', unchanged: true, updateId: null, refusals: [] },
    ]);
  });

  /** The leader's plans in turn. The last one stays. */
  const planning = (...plans: [state: 'healthy' | 'unhealthy', more?: object][]): ReturnType<typeof atTarget> => ({
    plan: async (request) => {
      const [state, more] = (plans.length > 1 ? plans.shift() : plans[0]) ?? expect.unreachable();
      return { ...(await (atTarget(state).plan ?? expect.unreachable())(request)), ...more };
    },
  });

  it('reports a repair once all hosts are intact and healthy', async () => {
    const repair = () =>
      planning(['unhealthy', { repaired: ['n1'], damaged: ['n3'] }], ['healthy', { damaged: ['n3'] }], ['healthy']);
    const world = cluster(committed, repair());
    expect((await run(['deploy', '--yes'], world)).code).toBe(0);
    expect(world.out()).toMatch(/^Repaired the damaged files of shop 1.9.0 on n1, n3.\nIt is healthy/);
    const { json } = await run(['deploy', '--yes', '--json'], cluster(committed, repair()));
    expect(json().at(-1)).toMatchObject({ outcome: 'committed', repaired: ['n1', 'n3'], updateId: null, refusals: [] });
    expect(json().at(-1)).not.toHaveProperty('unchanged');
  });

  it('fails if an instance stays down after a repair', async () => {
    const world = cluster(committed, planning(['unhealthy', { repaired: ['n1'] }], ['unhealthy']));
    const { code, json } = await run(['deploy', '--yes', '--json'], world);
    const advice = [expect.stringContaining('not healthy on n3')];
    expect([code, json().at(-1)]).toMatchObject([4, { outcome: 'failed', repaired: ['n1'], advice }]);
  });

  it('is refused if an instance is unhealthy, or as a rollback', async () => {
    expect((await run(['deploy', '--yes'], cluster(committed, atTarget('unhealthy')))).code).toBe(3);
    expect((await run(['rollback', 'shop', '--yes'], cluster(committed, atTarget('healthy')))).code).toBe(3);
  });
});

it.each([
  [[], 0],
  [['--dry-run'], 0],
  [['--yes'], 1],
  [['--yes', '--json'], 1],
])('deploy %j warns of a secret before the upload', async (flags, uploads) => {
  writeFileSync(join(cwd, '.env.production'), '');
  const world = cluster(committed, {}, { canAsk: true });
  let before: string | undefined;
  world.upload.mockImplementation(async () => {
    before = world.out() + world.err();
    return { bytesTransferred: 1 };
  });
  await run(['deploy', ...flags], world);
  expect(before ?? world.out()).toContain('Note: .env.production');
  expect(world.upload).toHaveBeenCalledTimes(uploads);
});

const job: JobRecord = {
  nodeId: 'n1',
  state: 'failed',
  why: 'exit code 1',
  lines: ['\u001b[31mno table'],
  lineCount: 3,
};
const jobFailure: HostFailure = { ...failure, kind: 'job', seen: 'exit code 1', next: 'fix it', evidence: job.lines };
const migrationFailed = fakeDeployment({
  outcome: 'failed',
  tasks: staged,
  failure: jobFailure,
  deployment: { ...deployment, jobs: { releaseCommand: job } },
});
const afterFailed = { ...committed, failure: jobFailure, deployment: { ...deployment, jobs: { afterCommand: job } } };
const unanswered = { ...migrationFailed, operatorMust: 'run `services answer`' };

describe('the commands of a release', () => {
  it('show their recorded output after a failure', async () => {
    expect((await run(['updates', 'show', id], cluster(migrationFailed))).out()).toContain(
      [
        'n1           releaseCommand failed: exit code 1',
        '             … 2 lines not shown',
        '             | no table',
        'n1, n2, n3   not touched',
        'No host was changed, and 1.9.0 is not blocked.',
        'Next: fix it',
      ].join('\n'),
    );
  });

  it.each([
    [true, []],
    [false, []],
    [false, ['--verbose']],
  ])('show each line once, as it arrives (terminal: %s, %j)', async (isTty, flags) => {
    const world = cluster(migrationFailed, {}, { isTty });
    let early = '';
    world.session.watch = async function* () {
      const progress = { ...job, kind: 'releaseCommand', omitted: 0 } as const;
      yield fakeEvent(1, { nodeId: 'n1', job: { ...progress, state: 'running' } });
      early = world.out();
      yield fakeEvent(2, { nodeId: 'n1', job: { ...progress, lines: [] } });
      yield fakeEvent(3, { kind: 'ended' });
    };
    await run(['deploy', '--yes', ...flags], world);
    expect(early).toContain('| no table');
    expect(world.out().match(/no table/g)).toHaveLength(1);
  });

  it('show the migration above the hosts to somebody who watches late', async () => {
    const done = { ...job, state: 'succeeded' } as const;
    const world = cluster({
      ...committed,
      lastEvent: 2,
      deployment: { ...deployment, jobs: { releaseCommand: done } },
    });
    world.session.watch = async function* () {
      yield fakeEvent(1, { nodeId: 'n1', job: { ...done, kind: 'releaseCommand', omitted: 0 } });
      yield fakeEvent(2, { kind: 'ended' });
    };
    expect((await run(['updates', 'watch', id], world)).out()).toMatch(/releaseCommand succeeded.*n1 +✓ healthy/s);
  });

  it('are answered with done or again, and nothing else', async () => {
    const world = cluster();
    expect((await run(['services', 'answer', 'shop', 'yes', '--yes'], world)).code).toBe(2);
    await run(['services', 'answer', 'shop', 'done', '--yes'], world);
    await run(['deploy', '--answer', 'again', '--yes'], world);
    expect(world.start.mock.calls.map(([{ action, release, options }]) => [action, typeof release, options])).toEqual([
      ['deploy', 'undefined', { answer: 'done' }],
      ['deploy', 'string', { answer: 'again' }],
    ]);
  });

  it.each([
    ['deploy', 'committed', false],
    ['deploy', 'reverted', true],
    ['rollback', 'committed', true],
  ] as const)('leave a note on the schema after a %s that ends %s: %s', async (action, outcome, isNoted) => {
    const record = { ...committed, outcome, deployment: { ...deployment, action, migratedBy: '1.9.0' } };
    expect((await run(['updates', 'show', id], cluster(record))).out().includes('keeps the new schema')).toBe(isNoted);
  });
});

it.each([
  ['rotation-drain', 'n1  ▸ draining'],
  ['settle', 'n1  ▸ back in rotation, settling'],
  ['operator', 'Canary on n1. Continuing in 50s'],
] as const)('the live view explains the wait %s', async (code, text) => {
  const waiting = { ...waitReason(code, 'n1'), nodeId: 'n1', seen: '', waitedMs: 10_000, atMostMs: 60_000 };
  const start = async () => ({ ...begun, waiting, tasks: [task('n1', { phase: 'draining' })] });
  expect((await run(['rollback', 'shop', '--yes'], cluster(committed, { start }, { isTty: true }))).out()).toContain(
    text,
  );
});

describe('--summary', () => {
  const argv = ['deploy', '--yes', '--summary', 'out.md'];
  const summary = (): string => readFileSync(join(cwd, 'out.md'), 'utf8');

  it.each([
    ['✅ Deployed', 0, committed, {}, 'runs on 3 of 3'],
    ['✅ Already deployed', 0, committed, atTarget('healthy'), 'nothing to do'],
    ['❌ Deployment refused', 3, committed, atTarget('unhealthy'), 'already-at-target'],
    ['❌ Deployment failed', 4, rolledBack, {}, "| Error: Cannot find module 'pg'"],
    ['❌ Deployment failed', 4, migrationFailed, {}, '| no table'],
    ['⚠️ Deployed, but afterCommand', 4, afterFailed, {}, 'stays committed'],
    ['⚠️ Action required', 5, unanswered, {}, 'services answer'],
    [
      '❌ Deployment stopped with an error',
      1,
      committed,
      { plan: () => Promise.reject(unavailable) },
      'no node answers',
    ],
  ])('says "%s" with exit code %i', async (headline, code, record, services, detail) => {
    expect((await run(argv, cluster(record, services))).code).toBe(code);
    expect(summary()).toContain(`### ${headline}`);
    expect(summary()).toContain(detail);
  });

  it('explains an invalid manifest, also with --json', async () => {
    writeFileSync(manifest(), 'name: shop\nrun: x\nprot: 1\n');
    await run([...argv, '--json'], cluster());
    expect(summary()).toContain('did you mean port?');
  });

  it('keeps text of the release inside code, and fits into a comment', async () => {
    const markup = '` @all\n```\n</details> @all ``` @all';
    const evidence = [...Array<string>(500).fill('x'.repeat(5000)), markup];
    await run(argv, cluster({ ...rolledBack, operatorMust: markup, failure: { ...failure, seen: markup, evidence } }));
    expect(summary()).toContain('@all');
    expect(summary().replace(/```.*?```|`[^`\n]+`/gs, '')).not.toContain('@all');
    expect(summary().length).toBeLessThan(65_536);
  });

  it('is not part of the next release', async () => {
    const world = cluster();
    await run(argv, world);
    await run(argv, world);
    expect(world.start.mock.calls[1]).toEqual(world.start.mock.calls[0]);
  });

  it('with a bad path is refused before the upload, but never changes the exit code later', async () => {
    const world = cluster();
    expect((await run(['deploy', '--yes', '--summary', 'none/out.md'], world)).code).toBe(2);
    expect(world.upload).not.toHaveBeenCalled();
    world.start.mockImplementation(async () => {
      mkdirSync(join(cwd, 'out.md'));
      return begun;
    });
    expect((await run(argv, world)).code).toBe(0);
    expect(world.err()).toContain('cannot write the summary');
  });
});

it('services remove lists the data before it asks, and can keep it', async () => {
  const deletes = hosts.map((nodeId) => ({ nodeId, paths: ['/state/uploads'] }));
  const world = cluster(
    committed,
    { plan: async () => fakeDeployPlan({ action: 'remove', deletes }) },
    { canAsk: true },
  );
  expect((await run(['services', 'remove', 'shop'], world)).out()).toMatch(
    /deleted.*\n {2}.state.uploads on n1, n2 and n3/,
  );
  await run(['services', 'remove', 'shop', '--keep-data', '--yes'], world);
  expect(world.start.mock.calls).toMatchObject([[{ options: { keepData: true } }]]);
});

it('services and services show name adopted units, a bypassed guard and notes', async () => {
  const adopted = { unit: 'old.service', code: '/srv/old', user: 'www', asRoot: false, original: '', bypassed: 'x' };
  const view = fakeServiceDetail({
    nodes: fakeServiceView().nodes.map((node) => ({ ...node, adopted })),
    notes: ['users differ'],
  });
  const shown = async (...words: string[]) =>
    (await run(words, cluster(committed, { list: async () => [view], show: async () => view }))).out();
  expect(await shown('services')).toMatch(/guard bypassed on n1, n2, n3 +adopted: old.service.*Note: users differ/s);
  expect(await shown('services', 'show', 'shop')).toMatch(
    /n1 +old.service +.srv.old +www +bypassed.*Note: users differ/s,
  );
});
