/**
 * Golden files of the planner's decisions. Each .txt file has commands, and their output below `----`.
 * `UPDATE_SCENARIOS=1 npx vitest run test/scenarios` rewrites the output; review the diff.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseScenario, printScenario } from './language.ts';
import { runScenario } from './runner.ts';

const dir = import.meta.dirname;
const files = readdirSync(dir)
  .filter((name) => name.endsWith('.txt'))
  .sort();

describe('decision scenarios', () => {
  it('number at least 30, and each begins with a descriptive sentence', () => {
    expect(files.length).toBeGreaterThanOrEqual(30);
    for (const file of files) expect(readFileSync(join(dir, file), 'utf8'), file).toMatch(/^# [A-Z].*\.\n/s);
  });

  it.each(files)('%s', (file) => {
    const path = join(dir, file);
    const text = readFileSync(path, 'utf8');
    const now = printScenario(runScenario(parseScenario(text)));
    if (process.env.UPDATE_SCENARIOS === '1') writeFileSync(path, now);
    else expect(now).toBe(text);
  });
});
