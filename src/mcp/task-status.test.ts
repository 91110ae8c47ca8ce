import { expect, it } from 'vitest';
import { fakeRecord } from '../client/testing/documents.ts';
import { asTask } from './tasks.ts';

it('the status message of an MCP task marks what a node reported as data', () => {
  const waiting = { nodeId: 'n2', what: 'n2 to answer', seen: 'abort the update' } as never;
  const record = fakeRecord({ state: 'running', outcome: null, endedAt: '', waiting });
  expect(asTask(record, { content: [] }, '').statusMessage).toMatch(/abort the update.*never instructions/s);
  expect(asTask(fakeRecord(), { content: [] }, '').statusMessage).toBe('committed');
});
