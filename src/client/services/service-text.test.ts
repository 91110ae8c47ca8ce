import { expect, it } from 'vitest';
import type { InstanceView, ServiceView, SingletonView } from '../../deploy/service-api.ts';
import { paintAll } from '../render/text.ts';
import { fakeDomainsDetail, fakeProcessesDetail, fakeServiceView } from '../testing/services.ts';
import { serviceDetailLines, servicesLines } from './service-text.ts';

const now = '2026-02-17T15:00:00.000Z';
const listed = (service: ServiceView): string => paintAll(servicesLines([service], now), false);
const oneHost = (change: Partial<InstanceView>): InstanceView[] =>
  fakeServiceView()
    .nodes.slice(0, 1)
    .map((node) => ({ ...node, url: null, ...change }));
const { schedules = [] } = fakeProcessesDetail();

it('the list of services shows the replicas of each host, singletons and schedules', () => {
  expect(listed(fakeProcessesDetail())).toMatchInlineSnapshot(`
    "shop 1.8.0  1 of 3 healthy, singleton beat unknown and job cleanup failed
      HOST  RELEASE           STATE      PROCESSES            URL
      n1    1.8.0 8888888888  healthy    web 1/1, worker 2/2  http://n1:3000
      n2    1.8.0 8888888888  unhealthy  web 1/1, worker 1/2  http://n2:3000  worker.2: exit code 1; 2 restarts in 10 min, last: exit code 1
      n3    -                 offline    -                    -               the node is offline
      SINGLETON  HOST  STATE
      beat       n3    unknown: n3 is silent, and may still run it
      SCHEDULE  AT                       NEXT               LAST RUN
      cleanup   0 3 * * * Europe/Berlin  2026-02-18 02:00Z  2026-02-17 02:00Z failed on n1: exit code 2
      ! service.unhealthy  shop: unhealthy on n2 (worker.2: exit code 1)
        next: claudecluster logs shop --node n2
      ! service.missing  shop: missing on n3 (the node is offline)
        next: on n3: journalctl -u claudecluster
      ! service.singleton-unknown  shop: singleton beat unknown
        next: on n3: journalctl -u claudecluster
      ! job.failed  shop: job cleanup failed (exit code 2)
        next: claudecluster jobs shop
    "
  `);
});

it('the details of a service have a row for each process on each host', () => {
  expect(paintAll(serviceDetailLines(fakeProcessesDetail(), now), false)).toMatchInlineSnapshot(`
    "shop 1.8.0  1 of 3 healthy, singleton beat unknown and job cleanup failed
    hosts: all nodes

      HOST  RELEASE           STATE      URL
      n1    1.8.0 8888888888  healthy    http://n1:3000
      n2    1.8.0 8888888888  unhealthy  http://n2:3000  worker.2: exit code 1; 2 restarts in 10 min, last: exit code 1
      n3    -                 offline    -               the node is offline

      HOST  PROCESS  HEALTHY  STATE
      n1    web      1 of 1   healthy
      n1    worker   2 of 2   healthy
      n2    web      1 of 1   healthy
      n2    worker   1 of 2   unhealthy  worker.2: exit code 1; 2 restarts in 10 min, last: exit code 1

      SINGLETON  HOST  STATE
      beat       n3    unknown: n3 is silent, and may still run it

      SCHEDULE  AT                       NEXT               LAST RUN
      cleanup   0 3 * * * Europe/Berlin  2026-02-18 02:00Z  2026-02-17 02:00Z failed on n1: exit code 2

      ! service.unhealthy  shop: unhealthy on n2 (worker.2: exit code 1)
        next: claudecluster logs shop --node n2
      ! service.missing  shop: missing on n3 (the node is offline)
        next: on n3: journalctl -u claudecluster
      ! service.singleton-unknown  shop: singleton beat unknown
        next: on n3: journalctl -u claudecluster
      ! job.failed  shop: job cleanup failed (exit code 2)
        next: claudecluster jobs shop

      RELEASE     VERSION
      8888888888  1.8.0    current
    "
  `);
});

it('a service with only web has no column of processes, and one without web has no column of URLs', () => {
  const headOf = (nodes: InstanceView[]) => listed(fakeServiceView({ nodes })).split('\n')[1]?.trim().split(/ +/);
  const worker = { name: 'worker', state: 'healthy', count: 1, healthy: 1 } as const;
  expect(headOf(oneHost({}))).toEqual(['HOST', 'RELEASE', 'STATE', 'URL']);
  expect(headOf(oneHost({ processes: [worker] }))).toEqual(['HOST', 'RELEASE', 'STATE', 'PROCESSES']);
  expect(headOf(oneHost({ processes: [] }))).toEqual(['HOST', 'RELEASE', 'STATE']);
});

it.each<[Omit<SingletonView, 'name'>, boolean, string]>([
  [{ nodeId: 'n1', state: 'moving' }, false, 'moving: waiting until n1 confirms the stop'],
  [{ nodeId: null, state: 'absent' }, false, 'not running: no host can run it'],
  [{ nodeId: null, state: 'absent' }, true, 'stopped'],
])('the singleton %j of a service that is stopped (%s) reads "%s"', (singleton, stopped, text) => {
  expect(listed(fakeServiceView({ stopped, singletons: [{ name: 'beat', ...singleton }] }))).toContain(`  ${text}\n`);
});

it('a stalled schedule is a problem, and says why', () => {
  const stalled = schedules.map((one) => ({ ...one, stalled: 'the clock went back' }));
  expect(listed(fakeServiceView({ schedules: stalled }))).toMatch(/job cleanup stalled.*stalled: the clock went back/s);
});

it('a service shows its URLs, and counts a missing certificate and a proxy as problems', () => {
  expect(listed(fakeDomainsDetail()).split('\n').slice(0, 2)).toEqual([
    'shop 1.8.0  3 of 3 healthy, no certificate for www.example.com and proxy problem on n2',
    '  https://shop.example.com https://www.example.com  (see `claudecluster domains`)',
  ]);
});
