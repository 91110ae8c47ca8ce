import { expect, it } from 'vitest';
import { fakeQuorumDetail, fakeServices, fakeServiceView, fakeTrafficView } from '../../client/testing/services.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { fakeSession, fakeWorld, run, unavailable } from '../testing/fakes.ts';

const services = (args: string[], traffic: ServiceControl['traffic']) =>
  run(
    ['services', ...args],
    fakeWorld(fakeSession({}, { services: fakeServices({ list: async () => [fakeServiceView()], traffic }) })),
  );
const shown = async (args: string[], change: Partial<TrafficView> = {}): Promise<string> =>
  (await services(args, async () => [fakeTrafficView(change)])).out();

it('the list of services has the last minute, and names the hosts that it lacks', async () => {
  expect(await shown([], { silent: ['n3'] })).toContain(
    '\n  600 requests/min, 0.5 % errors, median 12ms, p95 48ms, 188.7 MB memory (no figures from n3)\n',
  );
  const { json } = await services(['--json'], async () => [fakeTrafficView()]);
  expect(json()).toEqual([{ services: [{ ...fakeServiceView(), conditions: [], traffic: fakeTrafficView() }] }]);
});

it('a service shows the last minute of each host, and the last hour of each release', async () => {
  const { lastMinute } = fakeTrafficView();
  const hosts = ['n1', 'n2'].map((nodeId) => ({ nodeId, lastMinute, memoryBytes: 9e7 }));
  expect(/ {2}FIGURES.*?\n\n/s.exec(await shown(['show', 'shop'], { hosts }))?.[0]).toMatchInlineSnapshot(`
    "  FIGURES             REQUESTS  ERRORS  MEDIAN  P95   MEMORY
      last minute         600       0.5 %   12ms    48ms  188.7 MB
        n1                600       0.5 %   12ms    48ms  90.0 MB
        n2                600       0.5 %   12ms    48ms  90.0 MB
      last hour           36000     0.5 %   12ms    48ms
        1.8.0 8888888888  36000     0.5 %   12ms    48ms

    "
  `);
});

it("a database's memory is a figure of its own", async () => {
  const change = { databaseMemoryBytes: 4e7 };
  expect(await shown([], change)).toContain('188.7 MB memory, 40.0 MB database memory\n');
  expect(await shown(['show', 'shop'], change)).toMatch(/\n {2}database +40.0 MB\n/);
});

it('a service without a domain shows only its memory', async () => {
  const none = { requests: 0, failures: 0, perMinute: 0, errorPercent: 0, responseMs: null };
  const change = { lastMinute: none, lastHour: none, releases: [], series: { stepMs: 60_000, points: [null] } };
  expect(await shown([], change)).toContain('\n  188.7 MB memory\n');
  expect(await shown(['show', 'shop'], change)).toContain('  FIGURES  MEMORY\n  now      188.7 MB\n');
});

it('services are listed without figures if those cannot be read', async () => {
  const { code, json, err } = await services(['--json'], () => Promise.reject(unavailable));
  const remark = `Cannot read the figures: ${unavailable.message}\n`;
  expect([code, json(), err()]).toEqual([0, [{ services: [{ ...fakeServiceView(), conditions: [] }] }], remark]);
});

it("a service with a quorum shows its leader, and each member's role and lag", async () => {
  const traffic = async () => [fakeTrafficView({ service: 'kv', lags: [{ nodeId: 'n3', lag: 412 }] })];
  const session = fakeSession({}, { services: fakeServices({ list: async () => [fakeQuorumDetail()], traffic }) });
  expect((await run(['services'], fakeWorld(session))).out()).toMatchInlineSnapshot(`
    "kv 1.8.0  3 of 3 healthy, n3 not caught up
      leader n2, 2 of 3 members up, can lose none
      600 requests/min, 0.5 % errors, median 12ms, p95 48ms, 188.7 MB memory
      HOST  RELEASE           STATE    ROLE      LAG  URL
      n1    1.8.0 8888888888  healthy  follower  -    http://n1:3000
      n2    1.8.0 8888888888  healthy  leader    -    http://n2:3000
      n3    1.8.0 8888888888  healthy  behind    412  http://n3:3000
      ! service.member-missing  kv: n3 not caught up (2 of 3 members are up, and it needs 2)
        next: claudecluster logs kv --node n3
    "
  `);
  const nodes = [{ member: { role: 'follower', up: true } }, {}, { member: { role: 'behind', up: false, lag: 412 } }];
  expect((await run(['services', '--json'], fakeWorld(session))).json()).toMatchObject([
    { services: [{ quorum: { leader: 'n2' }, nodes }] },
  ]);
});
