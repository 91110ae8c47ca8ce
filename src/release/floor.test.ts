import { expect, it } from 'vitest';
import { higherFloor, isBelow, isFloor } from './floor.ts';

it.each([
  ['3.4.23', '3.5', true],
  ['3.5.0', '3.5', false],
  ['3.10.0', '3.5', false],
  ['3.9.9', '3.10', true],
  ['v3.5.16', '3.5.16', false],
  ['3.5.15', '3.5.16', true],
  ['3.5.0-rc.1', '3.5', false],
  ['3.4.23+adopted', '3.5', true],
  ['4.0.0', '4', false],
  ['adopted', '0', true],
  ['2027.12', '3.5', true],
  ['1234567', '3.5', true],
])('whether version %s is below the floor %s is %s', (version, floor, expected) => {
  expect(isBelow(version, floor)).toBe(expected);
});

it('the higher of two floors is found by their numbers', () => {
  expect(['3.5', '3.10', '3', '3.10.0', '3.9.9'].reduce<string | undefined>(higherFloor, undefined)).toBe('3.10');
  expect([higherFloor('4', '3.5'), higherFloor('3.5', '4')]).toEqual(['4', '4']);
});

it('a floor has only one to three numbers, so it is safe in a file name', () => {
  expect(['3', '3.5', '3.5.1'].every(isFloor)).toBe(true);
  expect(['', 'v3', '3.', '3.5.1.2', '../3', '3.5\n', 3.5].some(isFloor)).toBe(false);
});
