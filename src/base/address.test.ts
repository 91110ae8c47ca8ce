import { expect, it } from 'vitest';
import { isLoopback } from './address.ts';

it('isLoopback accepts loopback addresses and rejects names that only resemble one', () => {
  expect(['localhost', '127.0.0.1', '127.255.0.9', '::1', '0:0:0:0:0:0:0:1'].filter((one) => !isLoopback(one))).toEqual(
    [],
  );
  const others = [
    '127.evil.example',
    '127.0.0.1.evil.example',
    '127.0.0',
    '127.0.0.1.',
    '::2',
    '10.0.0.1',
    '',
    'localhost.',
  ];
  expect(others.filter(isLoopback)).toEqual([]);
});
