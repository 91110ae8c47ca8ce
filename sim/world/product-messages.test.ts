import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { isInternalErrorLog, isProbationRollbackOf, productMessages } from './product-messages.ts';

const src = new URL('../../src/', import.meta.url);
const code = readdirSync(src, { recursive: true, encoding: 'utf8' })
  .filter((file) => /(?<!\.test)\.ts$/.test(file))
  .map((file) => readFileSync(new URL(file, src), 'utf8').replace(/^ *(\/\/|\/?\*).*/gm, ''))
  .join('\n');

/** Regular expressions for the code around each text, so that the same words in another message do not count. */
const contexts: Record<keyof typeof productMessages, string[]> = {
  probationRollback: ['`\\$\\{nodeId\\} TEXT after '],
  internalError: ["'TEXT, retrying'", '`TEXT, ending the \\$\\{this\\.noun\\}`'],
  substitute: ['`releases/\\S+ TEXT`'],
  stragglerUpdate: ["by: 'the leader, TEXT'"],
  damagedRelease: ['`releases/[^`]+ TEXT \\(\\S+\\): the leader '],
};

describe('the product messages that the simulation matches', () => {
  it.each(Object.keys(contexts) as (keyof typeof contexts)[])('are still in src/: %s', (name) => {
    const patterns = contexts[name].map((context) => new RegExp(context.replace('TEXT', productMessages[name])));
    expect(patterns.filter((pattern) => !pattern.test(code))).toEqual([]);
  });

  it('are recognised at the start of a text', () => {
    expect(isInternalErrorLog('internal error, retrying')).toBe(true);
    expect(isProbationRollbackOf('n1', 'n1 rolled back on probation after u-1')).toBe(true);
    expect(isProbationRollbackOf('n2', 'n1 rolled back on probation after u-1')).toBe(false);
  });
});
