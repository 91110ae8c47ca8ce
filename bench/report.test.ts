import { describe, expect, it } from 'vitest';
import type { Result } from './harness.ts';
import { withResults } from './report.ts';

const result = (name: string, median: number): Result => ({
  name,
  title: name,
  figures: [{ what: `time of ${name}`, unit: 's', values: [median], median, min: median, max: median }],
});
const table = (names: string) => `<!-- figures: ${names} -->\n<!-- end of figures -->\n`;
const medians = (page: string) => [...page.matchAll(/time of (\S+) \(s\) \| (\S+)/g)].map((row) => row.slice(1));

describe('the page of figures', () => {
  const empty = `${table('gap gap-disk')}text between\n${table('deploy')}`;
  const page = withResults(empty, ['old machine'], [result('deploy', 3), result('gap-disk', 2), result('gap', 1)]);

  it('replaces the rows of one benchmark, and keeps everything else', () => {
    const after = withResults(page, ['old machine'], [result('gap', 7)]);
    expect(medians(after)).toEqual([
      ['gap', '7.00'],
      ['gap-disk', '2.00'],
      ['deploy', '3.00'],
    ]);
    expect(withResults(after, ['old machine'], [result('gap', 1)])).toBe(page);
  });

  it('takes a whole table from another machine, but no part of one', () => {
    const after = withResults(page, ['new machine'], [result('deploy', 4)]);
    expect(after.match(/\w+ machine/g)).toEqual(['old machine', 'new machine']);
    expect(() => withResults(page, ['new machine'], [result('gap', 7)])).toThrow('Add --only gap-disk');
  });

  it('refuses a result that has no table', () => {
    expect(() => withResults(page, ['old machine'], [result('siege', 1)])).toThrow('Add siege');
  });
});
