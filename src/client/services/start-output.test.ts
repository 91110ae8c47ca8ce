import { expect, it, vi } from 'vitest';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { Session } from '../session.ts';
import { type CollectedLogs, collectLogs } from './logs.ts';
import { adviceOf } from './result.ts';
import { withStartOutput } from './start-output.ts';

vi.mock('./logs.ts');

const session = {} as Session;
const failed = (action: string): UpdateRecord =>
  ({
    service: 'shop',
    deployment: { action, settings: { data: ['uploads'] } },
    failure: { nodeId: 'n1', kind: 'stability', phase: 'trial', seen: 'exit code 1', evidence: [] },
  }) as unknown as UpdateRecord;

it("a failed start gets advice from the host's log, and a deployment keeps its own evidence", async () => {
  const lines = [{ text: "touch: cannot touch 'uploads/a': Permission denied" }];
  vi.mocked(collectLogs).mockResolvedValue({ lines } as CollectedLogs);
  expect(adviceOf(await withStartOutput(session, failed('start'), 1_000)).join()).toContain('chown -R');
  expect(await withStartOutput(session, failed('deploy'), 1_000)).toEqual(failed('deploy'));
});

it('a log that cannot be read leaves the result of a failed start as it is', async () => {
  vi.mocked(collectLogs).mockRejectedValue(new Error('denied'));
  expect(await withStartOutput(session, failed('start'), 1_000)).toEqual(failed('start'));
});
