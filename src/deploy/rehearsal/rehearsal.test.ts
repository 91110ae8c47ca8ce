import { expect, it } from 'vitest';
import { fakeServices, intercept, runningShop } from '../../../test/support/fake-services.ts';
import { paintAll } from '../../client/render/text.ts';
import { planDeployment } from '../../client/rollout-flow.ts';
import type { Session } from '../../client/session.ts';
import type { RehearsalResult, RehearsedCheck } from '../../ports/rehearsal.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { DeployOptions } from '../service-api.ts';

const hosts = { names: ['h2', 'h3'], roles: [] };
const rehearsed: Partial<ServiceSpec> = { v: 2, hosts, releaseCommand: ['migrate'], rehearse: true };
const ticket = { id: 'ab'.repeat(8), nodeId: 'h2' };
const fails = (release: RehearsedCheck['release'], state: RehearsedCheck['state'] = 'failed') => ({
  checks: [{ release, state, check: '/', seen: 'status 500' }],
});

const queried = (failed: number, unprepared = 0, total = 39) => ({
  queries: {
    total,
    failed,
    unprepared,
    errors: ['no such column'],
    since: '2027-01-01T10:00:00.000Z',
    periodMs: 7.2e6,
    warned: 0,
    warnings: [],
  },
  unrecorded: [] as string[],
});
const warnings = [{ kind: 'dropped', object: 'users.phone', queries: 2 }];
const warned = { queries: { ...queried(0, 1).queries, warned: 2, warnings }, unrecorded: [] };
/** The same result, as a host of 0.9.0 sends it. */
const masked = {
  queries: { ...warned.queries, unprepared: 39, maskedUnprepared: 1 },
  unrecorded: ['the migration may break them; see `claudecluster logs` with `--job rehearsal`'],
};
const answers = (status: number): Partial<RehearsalResult> => ({
  checks: [{ release: 'running', state: 'passed', check: '/', seen: '', status }],
});

async function shopThatFinds(findings: Partial<RehearsalResult> = {}, spec: Partial<ServiceSpec> = {}) {
  const world = await runningShop({ hosts, version: '1.0.0', env: { FILES: 'first' } });
  const host = world.host('h2');
  const request = world.upload('2.0.0', { ...rehearsed, ...spec });
  const result = {
    ...{
      release: String(request.release),
      from: host.report('shop').installed,
      bytes: 212e6,
      output: ['ann@example.com'],
    },
    ...{
      migration: { failure: '', durationMs: 4_000 },
      droppedTables: [],
      droppedColumns: [],
      lostRows: [],
      checks: [],
    },
  };
  host.answer = () => ({ state: 'succeeded', result: { ...result, ...findings } });
  const plan = (options: DeployOptions = {}) =>
    planDeployment({ services: world.control } as Session, { ...request, options }, { notes: [], clock: world.clock });
  return { world, host, request, plan };
}

it('a rehearsal runs on one host, changes no hash, and gives the plan nothing of its output', async () => {
  const { world, request, plan } = await shopThatFinds({ droppedColumns: ['users.name'] });
  const planned = await plan();
  expect(planned.plan).toMatchObject({ refusals: [], planHash: (await world.plan(request)).planHash });
  expect(world.calls.filter((call) => /^sta/.test(call))).toEqual(['stage h2', 'startSnapshotTask h2']);
  expect(paintAll(planned.lines(false), false)).toContain(
    '✓ releaseCommand succeeded in 4s. It drops the column users.name',
  );
  expect(JSON.stringify([planned.plan, await planned.start({})])).not.toContain('ann@');
});

it('a migration is not rehearsed on an empty directory in place of the files under `writable`', async () => {
  const { host, plan } = await shopThatFinds({}, { data: ['var', 'tmp'] });
  host.facts.writable = { paths: ['tmp'] };
  expect((await plan()).plan.refusals).toEqual([]);
  host.facts.writable = { paths: ['var', 'tmp'] };
  expect((await plan()).plan.refusals).toMatchObject([
    {
      seen: expect.stringContaining('lacks the files of var, which'),
      next: expect.stringContaining('--skip-rehearsal'),
    },
  ]);
  expect((await plan({ skipRehearsal: true })).plan.refusals).toEqual([]);
});

it.each<[string, Partial<RehearsalResult>, Partial<ServiceSpec>, DeployOptions, string | null]>([
  ['a failed migration', { migration: { failure: 'exit code 1', durationMs: 1 } }, {}, {}, 'fails on the copy'],
  ['a failing new release', fails('new'), {}, { acceptBreaking: true }, 'the new release fails'],
  ['a broken running release', fails('running'), {}, {}, '--accept-breaking'],
  ['an accepted break', fails('running'), {}, { acceptBreaking: true }, null],
  ['a break that oneWay excludes', fails('running'), { oneWay: { below: '2.0', at: 'release-command' } }, {}, null],
  ['a failing query', queried(8), {}, {}, 'since 2027-01-01 10:00:00 UTC. Manual queries'],
  ['an accepted failing query', queried(8), {}, { acceptBreaking: true }, null],
  ['queries that cannot be prepared', queried(0, 39), {}, {}, null],
  ['a warning', warned, {}, {}, null],
  ['a required column that no INSERT omits', { requiredColumns: ['users.plan'] }, {}, {}, null],
  ['an omitted column', { ...queried(1), requiredColumns: ['users.plan'] }, {}, {}, 'give users.plan a default'],
  ['a check that is not judged', fails('new', 'not-judged'), {}, {}, null],
  ['the result for another release', { release: 'a'.repeat(64) }, {}, {}, 'deploy again'],
  ['the result for an earlier running release', { from: 'a'.repeat(64) }, {}, {}, 'deploy again'],
])('the leader decides about %s', async (_, findings, spec, options, refusal) => {
  const { plan, start } = await (await shopThatFinds(findings, spec)).plan(options);
  expect(JSON.stringify(plan.refusals)).toContain(refusal ?? '[]');
  if (refusal !== null) await expect(start({})).rejects.toMatchObject({ code: 'refused' });
});

it.each<[string, Partial<RehearsalResult>]>([
  ['✗ 8 of the 39 queries that 1 has run would fail: no such column', queried(8)],
  ['✓ 37 of the 39 queries that 1 has run in the last 2h 00m', queried(0, 2)],
  ['? 2 of the 39 queries that 1 has run could not be prepared', queried(0, 2)],
  ['✓ The only query that 1 has run in the last', queried(0, 0, 1)],
  ['✗ The only query that 1 has run would fail', queried(1, 0, 1)],
  ['? The only query that 1 has run could not be prepared', queried(0, 1, 1)],
  ['✗ 1 of the 2 queries that 1 has run would fail', queried(1, 0, 2)],
  ['✓ Both queries that 1 has run in the last', queried(0, 0, 2)],
  ['✓ All 39 queries that 1 has run in the last', queried(0)],
  ['✗ All 39 queries that 1 has run would fail', queried(39)],
  ['? No query of 1 was recorded', queried(0, 0, 0)],
  ['not judged: PostgreSQL records them after its next restart', { unrecorded: ['awaits-restart'] }],
  ['! users.plan becomes NOT NULL without a default', { requiredColumns: ['users.plan'] }],
  ['✓ 1 answers / with a redirect (302)', answers(302)],
  ['? 1 answers / with a redirect (302)', { ...answers(302), droppedColumns: ['users.name'] }],
  ['? 1 answers / with 401', { ...answers(401), droppedTables: ['users'] }],
])('the plan of a rehearsal says "%s"', async (text, findings) => {
  const { lines } = await (await shopThatFinds(findings)).plan();
  expect(paintAll(lines(false), false)).toContain(text);
});

it.each<[string, Partial<RehearsalResult>]>([
  ['! 2 of the 39 queries that 1 has run may fail', warned],
  ['! users.phone is dropped or renamed, which affects 2 queries', warned],
  ['! 2 of the 39 queries that 1 has run may fail', masked],
])('the plan of a rehearsal gives the queries no tick, and says "%s"', async (text, findings) => {
  const shown = paintAll((await (await shopThatFinds(findings)).plan()).lines(false), false);
  expect(shown).toContain(text);
  expect(shown).not.toContain('would fit');
});

it('the JSON of a rehearsal on a host of 0.9.0 has the true counts', async () => {
  const { plan } = await shopThatFinds(masked);
  expect((await plan()).plan.rehearsal).toEqual(expect.objectContaining(warned));
});

it('a client cannot leave the rehearsal out, except by its flag', async () => {
  const { world, host, request, plan } = await shopThatFinds();
  for (const given of [request, { ...request, rehearsal: ticket }])
    await expect(world.control.start(given)).rejects.toThrow('rehears');
  expect((await plan({ skipRehearsal: true })).plan).toMatchObject({ refusals: [], rehearsal: { state: 'skipped' } });
  expect(host.tasks.size).toBe(0);
});

it('a host that cannot rehearse refuses the deployment, and names the flag', async () => {
  const { host, plan } = await shopThatFinds();
  host.answer = () => ({ state: 'failed', why: 'not enough disk space', next: 'free some' });
  expect((await plan()).plan.refusals).toMatchObject([{ next: expect.stringMatching(/free some.*--skip-rehearsal/) }]);
});

it('nothing runs for a caller who may not deploy the release, or on a node outside `hosts`', async () => {
  const { world, request } = await shopThatFinds({}, { snapshots: { exclude: ['cache'] } });
  await world.control.startRehearsal({ ...request, isOperator: false, rehearsal: ticket });
  await world.control.startRehearsal({ ...request, rehearsal: { ...ticket, nodeId: 'h1' } });
  expect(world.calls.filter((call) => /^sta/.test(call))).toEqual([]);
});

it("the next leader finds a rehearsal, which has published no assets and has no snapshot's id", async () => {
  const { world, host, request } = await shopThatFinds();
  intercept(world, 'h2', 'stage', (asked) => expect(asked).toMatchObject({ asUpload: true }));
  await world.control.startRehearsal({ ...request, rehearsal: ticket });
  world.elect('h2', 2);
  await world.control.startRehearsal({ ...request, rehearsal: ticket });
  expect(await world.plan({ ...request, rehearsal: ticket })).toMatchObject({ rehearsal: { state: 'passed' } });
  expect([host.tasks.size, host.tasks.has(ticket.id)]).toEqual([1, false]);
});

it.each([
  [{ FILES: 'first' }, 'skipped', 'nothing has changed in db'],
  [{ FILES: 'second' }, 'passed', ''],
  [{}, 'passed', 'has no files in db'],
])('with paths and the files %o, the rehearsal is %s', async (env, state, note) => {
  const { plan } = await (await shopThatFinds({}, { rehearse: ['db'], env })).plan();
  expect([plan.rehearsal?.state, plan.notes.join()]).toEqual([state, expect.stringContaining(note)]);
});

it('a first deployment is not rehearsed, and a plan with a database mentions the field until it is set', async () => {
  const world = fakeServices();
  world.host('h2').unset.add('DATABASE_URL');
  const spec: Partial<ServiceSpec> = {
    v: 2,
    releaseCommand: ['migrate'],
    database: 'postgres',
    hosts: { names: ['h2'], roles: [] },
  };
  const plans = [{}, { rehearse: false }, { rehearse: true }].map((more) =>
    world.plan(world.upload('1', { ...spec, ...more })),
  );
  expect((await Promise.all(plans)).map((plan) => /rehears/.test(JSON.stringify(plan)))).toEqual([true, false, false]);
});
