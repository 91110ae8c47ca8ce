import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { saveGeneration } from '../../cluster/members/generation.ts';
import type { NodeContext } from './context.ts';
import { composeExclusionCheck, type ExclusionCheckDeps } from './voter-exclusion.ts';

it('a voter that a recovery excluded shuts down cleanly even if it cannot record the exclusion', async () => {
  const data = tempDir('fellows');
  saveGeneration(data, '1');
  writeFileSync(join(data, 'fellows.json'), JSON.stringify({ voters: [{ nodeId: 'n2', address: '10.0.0.2:1' }] }));
  mkdirSync(join(data, 'stood-down.json', 'in the way'), { recursive: true });
  const logged: string[] = [];
  const logger = { error: (_: object, text: string) => void logged.push(text) };
  const context = { config: { heartbeatMs: 1_000 }, boot: { data }, clock: steppedClock(), logger };
  let ended = 0;
  const deps = {
    presence: { membership: { lastView: () => ({ nodes: [] }) } },
    clientPool: { getConnection: () => ({ healthCheck: async () => ({ founding: '2-aaaaaaaa' }) }) },
    restart: () => {
      ended += 1;
    },
  };
  const mayParticipate = composeExclusionCheck(
    context as unknown as NodeContext,
    deps as unknown as ExclusionCheckDeps,
  );
  expect(await mayParticipate(new AbortController().signal)).toBe(false);
  await expect.poll(() => ended).toBe(1);
  expect(logged).toContain('cannot record that this voter is excluded');
});

it.each([
  ['no voter while all are online', { n1: 'active', n2: 'active', n3: 'draining' }, []],
  ['a voter that is offline', { n1: 'active', n2: 'active', n3: 'offline' }, ['n3']],
  ['all voters that it remembers if it sees only itself', { n1: 'active' }, ['n2', 'n3']],
])('the check for an exclusion asks %s', async (_, statuses, wanted) => {
  const data = tempDir('fellows');
  saveGeneration(data, '1');
  const voters = ['n2', 'n3'].map((nodeId) => ({ nodeId, address: `${nodeId}:1` }));
  writeFileSync(join(data, 'fellows.json'), JSON.stringify({ voters }));
  const nodes = Object.entries(statuses).map(([nodeId, status]) => ({ nodeId, status, role: 'voter' }));
  const asked: string[] = [];
  const getConnection = (_address: string, nodeId: string) => {
    asked.push(nodeId);
    return { healthCheck: async () => ({ founding: '1' }) };
  };
  const mayParticipate = composeExclusionCheck(
    { config: { heartbeatMs: 1_000 }, boot: { data }, clock: steppedClock() } as unknown as NodeContext,
    { presence: { membership: { lastView: () => ({ nodes }) } }, clientPool: { getConnection } } as never,
  );
  expect(await mayParticipate(new AbortController().signal)).toBe(true);
  expect(asked).toEqual(wanted);
});
