import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { claimedPort, takePort } from './port-claims.ts';

it.each([
  ['a free port', 15_000, true],
  ['its own port', 12_000, true],
  ["another owner's port", 13_000, false],
  ['a port outside the range', 22, false],
  ['a fraction', 15_000.5, false],
])('an owner who asks for %s', (_, port, isTaken) => {
  const dir = tempDir('claims');
  onTestFinished(() => removeDir(dir));
  takePort(dir, 'shop:database', 12_000);
  takePort(dir, 'blog:database', 13_000);

  expect(takePort(dir, 'shop:database', port)).toBe(isTaken);
  expect([claimedPort(dir, 'shop:database'), claimedPort(dir, 'blog:database')]).toEqual([
    isTaken ? port : 12_000,
    13_000,
  ]);
});
