import { expect, it } from 'vitest';
import type { InstanceView, ServiceView, SingletonView } from '../../deploy/service-api.ts';
import { paintAll } from '../render/text.ts';
import { fakeProcessesDetail, fakeServiceView } from '../testing/services.ts';
import { serviceDetailLines, servicesLines, servicesStatusLines } from './service-text.ts';

const listed = (service: ServiceView): string => paintAll(servicesLines([service]), false);
const oneHost = (change: Partial<InstanceView>): InstanceView[] =>
  fakeServiceView()
    .nodes.slice(0, 1)
    .map((node) => ({ ...node, url: null, ...change }));
const { schedules = [] } = fakeProcessesDetail();

it('the list of services shows the replicas of each host, singletons and schedules', () => {
  expect(listed(fakeProcessesDetail())).toMatchInlineSnapshot();
});

it('the details of a service have a row for each process on each host', () => {
  expect(paintAll(serviceDetailLines(fakeProcessesDetail()), false)).toMatchInlineSnapshot();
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

it('the status names a failed run until its schedule is paused', () => {
  const status = (paused: boolean) =>
    servicesStatusLines([fakeServiceView({ schedules: schedules.map((one) => ({ ...one, paused })) })])[1]?.[1];
  expect(status(false)).toEqual({ text: 'shop (3 of 3 healthy, job cleanup failed)', style: 'bad' });
  expect(status(true)).toEqual({ text: 'shop (3 of 3 healthy)', style: 'plain' });
});

it('a stalled schedule is a problem, and says why', () => {
  const stalled = schedules.map((one) => ({ ...one, stalled: 'the clock went back' }));
  expect(listed(fakeServiceView({ schedules: stalled }))).toMatch(/job cleanup stalled.*stalled: the clock went back/s);
});
