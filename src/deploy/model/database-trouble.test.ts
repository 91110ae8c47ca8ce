import { expect, it } from 'vitest';
import { runningShop } from '../../../test/support/fake-services.ts';
import { documentFor } from '../../api/redact.ts';
import { paintAll } from '../../client/render/text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import type { JobDatabase } from '../../ports/job-database.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { tooManyConnections } from '../../services/databases.ts';
import type { JobStatus } from '../../services/messages.ts';
import { conditionsOf } from '../views/conditions.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'] };
const quiet: JobDatabase = { lockWait: null, mostWaiting: 0, invalidIndexes: [], stillRunning: [] };

/** Returns while the job runs on h2. */
async function migrate(spec: Partial<ServiceSpec> = {}) {
  const world = await runningShop(site);
  const host = world.host('h2');
  host.findings.passingSince = 5;
  const started = await world.control.start(world.upload('2', { ...site, ...spec, releaseCommand: ['migrate'] }));
  await world.until(started, () => host.jobs.size > 0);
  const report = (status: Partial<JobStatus>): void => {
    for (const [key, job] of host.jobs) host.jobs.set(key, { ...job, ...status });
  };
  const abort = async (status: Partial<JobStatus> = {}): Promise<string> => {
    report({ state: 'failed', why: 'stopped before it finished', database: quiet, ...status });
    await world.updates.controlUpdate(started.id, 'abort', 'ann', '');
    return paintAll(deployResultLines(await world.until(started)), false);
  };
  return { world, host, started, report, abort };
}

it('an abort says "served throughout" if nothing suggests otherwise', async () => {
  const { abort } = await migrate();
  expect(await abort()).toContain('served throughout');
});

it.each<[string, Partial<JobStatus>]>([
  ['Up to 3 queries waited', { database: { ...quiet, mostWaiting: 3 } }],
  ['pg_terminate_backend(7)', { database: { ...quiet, stillRunning: [{ pid: 7, ageMs: 1 }] } }],
  ['did not check the database', { database: { ...quiet, stillRunning: null } }],
  ['external database', { database: undefined }],
  ['max_connections', { lines: ['FATAL:  sorry, too many clients already'], lineCount: 1 }],
  ['pools smaller', { lines: ['FATAL:  remaining connection slots are reserved'], lineCount: 1 }],
  ['no connection left', { lines: ["  code: '53300',"], lineCount: 1 }],
])('a report with "%s" does not say "served throughout"', async (text, status) => {
  const { abort } = await migrate();
  const report = await abort(status);
  expect(report).toContain(text);
  expect(report).not.toContain('served throughout');
});

it.each(['failures', 'cut', 'abandoned', 'waiting'])(
  'a host whose proxy counts %s has not served throughout',
  async (kind) => {
    const { host, abort } = await migrate();
    const seen = { requests: 9, failures: 0, [kind]: 1 };
    host.requests = () => ({ seen, lastMinute: seen, before: { requests: 0, failures: 0 } });
    expect(await abort()).not.toContain('served throughout');
  },
);

it('an abort waits for a page that fails late', async () => {
  const { world, host, abort } = await migrate();
  host.hasPages = false;
  void world.clock.sleep(20_000).then(() => Object.assign(host, { pageStatus: null }));
  expect(await abort()).toContain('shop is failing after the migration');
});

it('a wait for a lock is reported when it begins, grows and ends, and not with each line of output', async () => {
  const { world, started, report } = await migrate();
  for (const [at, queries] of [1, 1, 1, 5, 5, 0].entries()) {
    const lockWait = queries === 0 ? null : { queries, holder: { pid: 7, ageMs: at * 2_000, predatesJob: true } };
    report({ database: { ...quiet, lockWait }, ...(at < 3 && { lines: ['working'], lineCount: at }) });
    await world.clock.pass(2_000);
  }
  const events = await world.deployments.journalOf('shop').events(started.id, 0);
  const waits = events.map(({ job }) => job?.lockWait).filter((wait) => wait !== undefined);
  expect(waits).toMatchObject([{ queries: 1 }, { queries: 5 }, null]);
});

it('a viewer does not get the names of indexes', () => {
  const database = { ...quiet, invalidIndexes: [{ database: 'app', name: 'public.one' }] };
  expect(JSON.parse(documentFor({ role: 'viewer' }, database))).toEqual(quiet);
});

it('the condition of a database with too many connections names max_connections', async () => {
  const world = await runningShop();
  const view = await world.control.show('shop');
  const nodes = view.nodes.map((node) => ({ ...node, databaseDown: tooManyConnections }));
  expect(conditionsOf(null, [{ ...view, nodes }])[0]?.next).toContain('max_connections');
});

it("the advice for an image runs the host's psql", async () => {
  const { abort } = await migrate({ image: {} });
  const text = await abort({ database: { ...quiet, stillRunning: [{ pid: 7, ageMs: 1 }] } });
  expect(text).toContain('claudecluster run shop --outside -- psql');
});
