import { expect, it } from 'vitest';
import type { ProcessSpec, ServiceSpec } from '../ports/services.ts';
import { serviceEnvironment } from './environment.ts';
import { childrenStopMs, instanceStopMs, selectProcesses, specOfProcess } from './spec.ts';

const worker: ProcessSpec = {
  run: ['work'],
  count: 2,
  hosts: { names: [], roles: ['worker'] },
  env: { QUEUE: 'mail' },
  expand: { MODE: '$MODE-$CLAUDECLUSTER_REPLICA' },
  health: { kind: 'process' },
  limits: { tasks: 20 },
  stopMs: 300_000,
};
const spec = {
  v: 2,
  name: 'shop',
  version: '1',
  run: ['serve'],
  port: 8000,
  socket: true,
  stopMs: 30_000,
  stopSignal: 'SIGINT',
  env: { MODE: 'live' },
  expand: { QUEUE: '$MODE' },
  web: { env: { THREADS: '4' } },
  processes: { worker },
} as Partial<ServiceSpec> as ServiceSpec;

const envOf = (own: ServiceSpec) =>
  serviceEnvironment({
    spec: own,
    release: '',
    state: '/s',
    envFile: '/nonexistent',
    port: own.port,
    secrets: {},
    host: {},
  });

it('a replica has its own variables, limits and stop, and nothing of web', () => {
  const own = specOfProcess(spec, 'worker.2');
  expect(own).toMatchObject({ run: ['work'], limits: { tasks: 20 }, stopMs: 300_000, stopSignal: 'SIGTERM' });
  expect(own).not.toHaveProperty('socket');
  expect(envOf(own)).toMatchObject({ CLAUDECLUSTER_PROCESS: 'worker', QUEUE: 'mail', MODE: 'live-2' });
  for (const name of ['PORT', 'THREADS']) expect(envOf(own)).not.toHaveProperty(name);
  expect(envOf(specOfProcess(spec))).toMatchObject({ CLAUDECLUSTER_PROCESS: 'web', THREADS: '4', QUEUE: 'live' });
});

it('a host without an assignment has no role', () => {
  expect(selectProcesses(spec, null)).toEqual({ web: true, replicas: [] });
  const node = { nodeId: 'w1', role: 'worker', labels: {} } as const;
  const { replicas } = selectProcesses(spec, { epoch: 1, sequence: 1, node, singletons: [] });
  expect(replicas.map(({ name }) => name)).toEqual(['worker.1', 'worker.2']);
});

it('the children of a process have nearly all of a long `stop` for their tasks', () => {
  expect([4_000, 30_000, 300_000].map(childrenStopMs)).toEqual([2_000, 15_000, 285_000]);
});

it('the other processes stop after web', () => {
  expect(instanceStopMs(spec)).toBe(330_000);
});
