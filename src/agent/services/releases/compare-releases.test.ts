import { expect, it } from 'vitest';
import { createList, type ListEntry } from '../../../release/list.ts';
import { changeBetween, writableBytesOf } from './compare-releases.ts';

const file = (path: string, digit: string, size: number, mtimeS = 1): ListEntry => ({
  path,
  kind: 'file',
  mode: 0o444,
  size,
  content: digit.repeat(64),
  mtimeS,
});
const dir: ListEntry = { path: 'cache', kind: 'dir', mode: 0, size: 0, content: '', mtimeS: 0 };
const listOf = (...entries: ListEntry[]) => createList(entries, () => Buffer.alloc(0));

it('a host fetches each new content once, and needs space for all that it cannot link', () => {
  const earlier = listOf(dir, file('big', '1', 1e6), file('old', '2', 5_000), file('touched', '3', 1));
  const changed = [file('moved', '2', 5_000), file('touched', '3', 1, 2), file('a', '4', 10), file('b', '4', 10)];
  const list = listOf(dir, file('big', '1', 1e6), ...changed);
  expect(changeBetween(earlier, list)).toEqual({
    from: earlier.hash,
    missingBytes: 10,
    addedBytes: 6 * 4096 + list.records.length,
  });
});

it('the copy of a writable directory has only what lies in it', () => {
  expect(writableBytesOf(listOf(dir, file('cache/a', '1', 1), file('cache2', '2', 1)), ['cache'])).toBe(2 * 4096);
});
