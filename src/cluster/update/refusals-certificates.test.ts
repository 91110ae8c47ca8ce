import { expect, it } from 'vitest';
import type { NodeObservation } from './observation.ts';
import { noteCertificates, refuseCertificate } from './refusals.ts';

const dayMs = 86_400_000;
const node = (leftMs: number, lifeMs = 30 * dayMs) =>
  ({ nodeId: 'n1', certificate: { leftMs, lifeMs } }) as NodeObservation;

it('preflight warns about a certificate that expires within seven days, and refuses one that expires within a day', () => {
  const countFindings = (leftMs: number) => [
    noteCertificates([node(leftMs)]).length,
    refuseCertificate(node(leftMs)).length,
  ];
  expect([10, 6.9, 1.1, 0.9, -3].map((days) => countFindings(days * dayMs))).toEqual([
    [0, 0],
    [1, 0],
    [1, 0],
    [0, 1],
    [0, 1],
  ]);
  expect(refuseCertificate(node(-dayMs))).toMatchObject([
    { code: 'certificate', nodeId: 'n1', seen: expect.stringContaining('0 days left') },
  ]);
});

it('preflight scales its limits for a short-lived certificate, and skips a node that reports none', () => {
  expect(refuseCertificate(node(60_000, 120_000))).toEqual([]);
  expect(noteCertificates([node(60_000, 120_000)])).toEqual([]);
  expect(refuseCertificate(node(2_000, 120_000))).toHaveLength(1);
  expect(refuseCertificate({ nodeId: 'n1' } as NodeObservation)).toEqual([]);
});
