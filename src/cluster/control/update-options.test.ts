import { expect, it } from 'vitest';
import { parseUpdateOptions } from './update-options.ts';

it('a positive canaryMs implies canary in the options of an update', () => {
  expect(parseUpdateOptions({ canaryMs: 60_000 })).toEqual({ canaryMs: 60_000, canary: true });
  expect(parseUpdateOptions({ canaryMs: 0 })).toEqual({ canaryMs: 0 });
});
