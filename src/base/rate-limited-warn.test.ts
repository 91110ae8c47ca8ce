import { expect, it } from 'vitest';
import { rateLimitedWarn } from './rate-limited-warn.ts';

it('repeated warnings are rate-limited, and the suppressed count is logged a minute later', () => {
  const lines: unknown[] = [];
  let now = 5;
  const warn = rateLimitedWarn({ warn: (fields, message) => void lines.push([message, fields]) }, 2, () => now);
  for (let time = 0; time < 1_000; time += 1) warn({ time }, 'refused');
  expect(lines).toEqual([
    ['refused', { time: 0 }],
    ['refused', { time: 1 }],
  ]);
  now += 60_000;
  warn({ time: 'later' }, 'refused');
  expect(lines.slice(2)).toEqual([
    ['similar warnings were suppressed', { leftOut: 998 }],
    ['refused', { time: 'later' }],
  ]);
});
