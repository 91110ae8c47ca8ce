import { expect, it } from 'vitest';
import { shorten } from './shorten.ts';

it.each([
  ['mount its volume', 16, 'mount its volume'],
  ['mount its volume, restore a snapshot', 22, 'mount its volume…'],
  ['restore a snapshot (`claudecluster snapshots restore shop`)', 50, 'restore a snapshot…'],
  ['run `ls` and then something else', 20, 'run `ls` and then…'],
  ['in /a/very/long/path/without/spaces', 12, 'in /a/very/…'],
])('shortens "%s" to %i characters', (text, max, wanted) => {
  expect(shorten(text, max)).toBe(wanted);
  expect(wanted.length).toBeLessThanOrEqual(max);
});
