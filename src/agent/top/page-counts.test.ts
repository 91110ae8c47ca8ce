import { expect, it } from 'vitest';
import type { RequestEntry } from '../../services/service-host.ts';
import { PageCounts } from './page-counts.ts';

it('the running minute keeps a fixed number of pages, whatever a scanner sends', () => {
  const counts = new PageCounts();
  for (let at = 0; at < 3_000; at++) {
    const path = [...String(at)].map((digit) => `/${'abcdefghij'[Number(digit)]}`).join('');
    counts.add({ method: 'GET', path, status: 200, durationMs: at } as RequestEntry);
  }
  expect(Reflect.get(counts, 'pages').size).toBeLessThanOrEqual(300);
});
