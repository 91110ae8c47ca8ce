import { expect, it } from 'vitest';
import { createCa, issueCert } from './ca.ts';
import { lifetimeOf } from './validity.ts';

const now = new Date('2026-02-17T15:00:00Z');

it.each([
  ['an hour early, for clocks that are behind', 30, 3_600_000],
  ['early by at most its lifetime', 1 / 1_440, 60_000],
])('the validity of a certificate begins %s', async (_, days, earlierMs) => {
  const { certPem } = await issueCert(await createCa('c'), { role: 'node', name: 'n1', days, now });
  const { fromMs, issuedMs, endsMs } = lifetimeOf(certPem);
  expect([fromMs, issuedMs, endsMs].map((ms) => ms - now.getTime())).toEqual([-earlierMs, 0, days * 86_400_000]);
});
