/** Global setup and teardown: collects the result rows of a run and outputs the table. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';
import { repoRoot } from '../../support/cli.ts';
import { removeDir, tempDir } from '../../support/temp.ts';
import { readRows, rowsFileVariable, sectionText, withSections } from './table.ts';

const page = join(repoRoot, 'docs/internals/safeguards.md');

export default function setUp({ vitest }: TestProject): () => void {
  const dir = tempDir('fault-rows');
  const file = join(dir, 'rows.jsonl');
  writeFileSync(file, '');
  process.env[rowsFileVariable] = file;
  return () => {
    const sections = readRows(file);
    removeDir(dir);
    process.stdout.write(`\n${[...sections].map(([name, rows]) => sectionText(name, rows)).join('\n')}\n`);
    const isFullRun = vitest.config.testNamePattern === undefined;
    if (process.env.FAULTS_WRITE === '1' && isFullRun)
      writeFileSync(page, withSections(readFileSync(page, 'utf8'), sections));
  };
}
