import { rmSync, writeFileSync } from 'node:fs';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { nodePaths } from '../../base/paths.ts';
import { isOnTrialOrProbation } from './trial-view.ts';

const base = tempDir('trial-view');
afterAll(() => removeDir(base));

it('starts count against a release only on trial and on probation', () => {
  const { trial, probation } = nodePaths(base);
  expect(isOnTrialOrProbation(base)).toBe(false);
  for (const file of [trial, probation]) {
    writeFileSync(file, '');
    expect(isOnTrialOrProbation(base)).toBe(true);
    rmSync(file);
  }
  expect(isOnTrialOrProbation(base)).toBe(false);
});
