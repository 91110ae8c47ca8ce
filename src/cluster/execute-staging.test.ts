import { expect, it } from 'vitest';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import type { ClientPool, Task } from '../ports/agent.ts';
import { stageNode } from './execute.ts';

it("staging passes the update's timeout to the node command, replacing its default of ten minutes", async () => {
  const asked: Task[] = [];
  const executeTask = async (task: Task) => {
    asked.push(task);
    return { exitCode: 0, signal: null, timedOut: false, stdout: '{"ok":true,"bytesTransferred":7}\n', stderr: '' };
  };
  const clientPool = { getConnection: () => ({ executeTask }) } as unknown as ClientPool;
  const { options } = aRecord();
  const record = aRecord({}, { options: { ...options, stageTimeoutMs: 3_600_000 } });
  const node = { nodeId: 'n2', address: 'n2:1' };
  const more = { attempt: 1, patient: true };
  const step = { kind: 'stage' as const, nodes: [node], release: 'b'.repeat(64), from: 'n1', ...more };
  const staged = await stageNode(step, record, { clientPool, clock: jumpingClock() });
  expect(staged).toMatchObject({ kind: 'staged', results: [{ nodeId: 'n2', bytesTransferred: 7, failure: null }] });
  expect(asked.map(({ timeoutMs }) => timeoutMs)).toEqual([3_600_000]);
  expect(asked[0]?.argv.join(' ')).toContain('--timeout 3600000ms');
});

it.each([
  ['a local copy by fetching from another node', 'n2', 'retry'],
  ['a fetched copy by failing the node', 'n1', 'staged'],
])('staging handles a failed verification of %s (P7)', async (_, from, kind) => {
  const stdout = '{"error":{"code":"verify-failed","message":"the tree has another hash"}}\n';
  const executeTask = async () => ({ exitCode: 1, signal: null, timedOut: false, stdout, stderr: '' });
  const clientPool = { getConnection: () => ({ executeTask }) } as unknown as ClientPool;
  const node = { nodeId: 'n2', address: 'n2:1' };
  const step = { kind: 'stage' as const, nodes: [node], release: 'b'.repeat(64), from, attempt: 1, patient: false };
  expect(await stageNode(step, aRecord(), { clientPool, clock: jumpingClock() })).toMatchObject({ kind });
});

it('staging names its source by address, and by name when it tries again', async () => {
  const sources: unknown[] = [];
  const executeTask = async ({ argv }: Task) => {
    sources.push(argv[argv.indexOf('--from') + 1]);
    return { exitCode: 0, stdout: '{}' };
  };
  const clientPool = { getConnection: () => ({ executeTask }) } as unknown as ClientPool;
  const record = aRecord();
  const { nodeId: from = '', address } = record.tasks[0] ?? {};
  const step = { kind: 'stage' as const, nodes: [], release: 'b'.repeat(64), from, patient: false };
  for (const attempt of [1, 2]) await stageNode({ ...step, attempt }, record, { clientPool, clock: jumpingClock() });
  expect(sources).toEqual([address, from]);
});
