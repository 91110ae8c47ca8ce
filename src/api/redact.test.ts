import { expect, it } from 'vitest';
import { documentFor } from './redact.ts';

const record = {
  id: 'u-1',
  tasks: [{ failure: { seen: 'it died', evidence: ['password=x'] } }],
  quarantine: { why: 'bad', evidence: { logTail: ['password=x'] } },
  lastRollback: { why: 'it died', logTail: ['password=x'] },
};

it.each(['viewer', 'node'] as const)('a %s sees the reason for a failure, but no log excerpts', (role) => {
  expect(JSON.parse(documentFor({ role: 'operator' }, record))).toEqual(record);
  const seen = documentFor({ role }, record);
  expect(seen).not.toContain('password');
  expect(JSON.parse(seen)).toMatchObject({
    tasks: [{ failure: { seen: 'it died', evidence: [] } }],
    quarantine: { why: 'bad', evidence: null },
    lastRollback: { why: 'it died', logTail: [] },
  });
});
