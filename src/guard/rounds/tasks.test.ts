import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createSnapshotHost } from '../../../test/support/snapshot-host.ts';
import { writeJsonAtomic } from '../../base/files.ts';
import { postgresRoot } from '../../services/postgres.ts';
import { slotName } from '../../services/rounds/steps.ts';
import { createRuns } from './chain.ts';
import { planFile, readPlan } from './files.ts';
import { dropLeftoverSlot } from './tasks.ts';

async function withFailingSteps() {
  const keys = { repository: '/unused', password: 'swordfish' };
  const host = await createSnapshotHost(keys, () => Promise.reject(new Error('swordfish was refused')));
  const { conductor } = host;
  const { does: _does, reason: _reason, ...ofSave } = host.save;
  const run = createRuns({ conductorOf: () => conductor, log: conductor.log }, new AbortController().signal).quick;
  return {
    ...host,
    run,
    plan: { ...ofSave, revision: 'first', everyMs: 1_000, days: 7 },
    logged: () => vi.mocked(conductor.log).mock.calls.flat(),
  };
}

it('rounds whose keys no longer open end all the same, and the log says that their closing round is missing', async () => {
  const { base, plan, conductor, perform, logged } = await withFailingSteps();
  writeJsonAtomic(planFile(base), plan);
  conductor.keyFile = join(base, 'lost.key');
  await perform({ does: 'end-rounds' });
  expect(readPlan(base)).toBeNull();
  expect(logged()).toEqual([expect.stringMatching(/^rounds: cannot save the closing round, .*: \w/)]);
});

it('a leftover replication slot that cannot be dropped is logged without secrets, and stops no task', async () => {
  const { run, logged } = await withFailingSteps();
  await dropLeftoverSlot(run);
  expect(logged()).toEqual([]);
  mkdirSync(join(postgresRoot(run.state), 'pg_replslot', slotName), { recursive: true });
  run.hide(['swordfish']);
  await dropLeftoverSlot(run);
  expect(logged()).toEqual([expect.stringMatching(/^rounds: cannot drop a leftover replication slot.* was refused/)]);
  expect(logged().join()).not.toContain('swordfish');
});
