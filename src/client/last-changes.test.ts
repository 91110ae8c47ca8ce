import { expect, it } from 'vitest';
import type { AuditLine } from '../agent/audit/line.ts';
import { lastChanges } from './last-changes.ts';
import { fakeStatus } from './testing/documents.ts';
import { fakeSession, unavailable } from './testing/world.ts';

const line = (what: string, at: string): AuditLine => ({
  ...{ seq: 1, prev: '', who: 'operator/ann', fingerprint: '', peer: '', method: 'ControlUpdate', outcome: 'done' },
  ...{ what, at },
});

it('recent audit entries of all voters are merged newest first, and unreachable voters are listed', async () => {
  const nodes = fakeStatus().nodes.map((node) => (node.nodeId === 'n1' ? { ...node, role: 'worker' as const } : node));
  const session = fakeSession(
    { status: async () => fakeStatus({ nodes: [...nodes, { ...nodes[1], nodeId: 'n4' } as never] }) },
    {
      lastChanges: async ({ nodeId }) => {
        if (nodeId === 'n3') throw unavailable;
        const early = nodeId === 'n2';
        return [line(`first on ${nodeId}`, early ? '2026-01-01T00:00:00Z' : '2026-01-02T00:00:00Z')];
      },
    },
  );
  const { lines, missing } = await lastChanges(session, 10);
  expect(lines.map(({ what }) => what)).toEqual(['first on n4', 'first on n2']);
  expect(missing).toEqual([{ nodeId: 'n3', why: 'no node answers' }]);
});
