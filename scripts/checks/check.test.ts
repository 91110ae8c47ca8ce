import { expect, it } from 'vitest';
import { affectedTests } from './check.js';
import { unitTestFiles } from './unit-tests.js';

it('the short loop takes the tests that import a change, also through other files, and those that read sources', async () => {
  const tests = await affectedTests(['src/services/cron.ts', 'src/base/queue.test.ts', 'src/deleted.test.ts']);
  const wanted = [
    'src/services/cron.test.ts',
    'src/deploy/schedules/scheduler.test.ts',
    'src/base/queue.test.ts',
    'sim/mutants/texts.test.ts',
    'test/support/manual.test.ts',
  ];
  expect(tests).toEqual(expect.arrayContaining(wanted));
  for (const file of ['src/base/shell.test.ts', 'src/deleted.test.ts']) expect(tests).not.toContain(file);
});

it('the short loop takes the tests that read a changed unit of systemd', async () => {
  expect(await affectedTests(['packaging/files/systemd/claudecluster.service'])).toContain('src/systemd/units.test.ts');
});

it('the short loop takes all unit tests after a change of a dependency', async () => {
  expect(await affectedTests(['package-lock.json'])).toEqual(unitTestFiles());
});
