import { lstatSync, mkdirSync, readdirSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { tempDir } from '../../../../test/support/temp.ts';
import { distrustChanged, forceUntrusted, newListing, trustNewListing } from './force.ts';
import { type ListedFile, listFiles, readListing, settleMs, unchangedFiles, writeListing } from './listing.ts';
import { judgeRsync } from './rsync.ts';
import { isBefore, walk } from './walk.ts';

/** These sort around the slash, or could end a record. */
const name = fc.string({ unit: fc.constantFrom('a', '.', '-', '0', ' ', '\n', '\xff'), minLength: 1, maxLength: 2 });
const listing = fc
  .uniqueArray(
    fc.record({
      path: fc.array(name, { minLength: 1, maxLength: 2 }).map((names) => names.join('/')),
      size: fc.nat(1),
      stamp: fc.constantFrom('1:1', '1:2'),
    }),
    { selector: ({ path }) => path, size: 'medium' },
  )
  .map((files) => files.sort((one, other) => (isBefore(one.path, other.path) ? -1 : 1)));
const alikeIn = (files: ListedFile[]) => (file: ListedFile) =>
  files.some(({ path, size, stamp }) => path === file.path && size === file.size && stamp === file.stamp);

it('a file is unchanged exactly if both listings describe it alike', async () => {
  await fc.assert(
    fc.property(listing, listing, (now, before) => {
      expect([...unchangedFiles(now, before)]).toEqual(now.filter(alikeIn(before)));
    }),
  );
});

it('a listing in another order makes no changed file count as unchanged', async () => {
  await fc.assert(
    fc.property(listing, listing, (now, before) =>
      [...unchangedFiles(now.toReversed(), before)].every(alikeIn(before)),
    ),
  );
});

it('a listing keeps any name, also across the pieces in which it is read', async () => {
  const file = join(tempDir('listing'), 'listing');
  const files = (await fc.sample(listing, { numRuns: 200, seed: 1 })).flat();
  writeListing(file, files);
  expect(statSync(file).size).toBeGreaterThan(64 * 1024);
  expect([...readListing(file)]).toEqual(files);
});

it('a walk has the order of a listing, and follows no link', () => {
  const top = tempDir('walk');
  for (const dir of ['a', 'a.b', 'a0']) mkdirSync(join(top, dir, 'z'), { recursive: true });
  symlinkSync('a', join(top, 'link'));
  const paths = [...walk(top)].map(({ path }) => path);
  expect(paths).toEqual(['a', 'a/z', 'a.b', 'a.b/z', 'a0', 'a0/z', 'link']);
  expect(paths.slice(1).every((path, index) => isBefore(paths[index] ?? '', path))).toBe(true);
});

it('a file that has changed shortly before the sync, or after it, is not settled', () => {
  const top = tempDir('state');
  writeFileSync(join(top, 'file'), '');
  const { ctimeMs } = statSync(join(top, 'file'));
  const isSettledAfter = (ms: number) => [...listFiles(top, ctimeMs + ms)][0]?.isSettled;
  expect([-5_000, 1_000, settleMs + 10].map(isSettledAfter)).toEqual([false, false, true]);
});

it('rsync may skip only a file that has had one stamp and origin in every pass since a completed one', async () => {
  const names = ['a', 'b', 'c'];
  const pass = fc.record({
    origin: fc.constantFrom('boot 1', 'boot 1', 'boot 1', 'boot 2'),
    stamps: fc.tuple(...names.map(() => fc.constantFrom('1:1', '1:1', '1:2', undefined))),
    completes: fc.boolean(),
  });
  const property = fc.property(fc.array(pass, { maxLength: 5 }), (passes) => {
    const [copy, records] = [tempDir('copy'), tempDir('records')];
    for (const one of names) writeFileSync(join(copy, one), '');
    for (const [index, { origin, stamps, completes }] of passes.entries()) {
      for (const one of names) utimesSync(join(copy, one), 0, 0);
      const files = names.flatMap((path, at) => (stamps[at] ? { path, size: 0, stamp: stamps[at] } : []));
      writeListing(newListing(records), files);
      distrustChanged(records, origin);
      forceUntrusted(copy, records);
      const since = passes.slice(0, index).findLastIndex((one) => one.completes);
      const isTrusted = (_name: string, at: number): boolean =>
        since >= 0 &&
        stamps[at] !== undefined &&
        passes.slice(since, index).every((one) => one.origin === origin && one.stamps[at] === stamps[at]);
      const skipped = readdirSync(copy).filter((one) => lstatSync(join(copy, one)).mtimeMs === 0);
      expect(skipped).toEqual(names.filter(isTrusted));
      if (completes) trustNewListing(records);
    }
  });
  const same = { origin: 'boot 1', stamps: ['1:1', '1:1', '1:1'], completes: true };
  const interrupted = { ...same, stamps: ['1:1', '1:2', undefined], completes: false };
  const examples = [
    [same, interrupted, same],
    [same, { ...same, origin: 'boot 2' }],
  ].map((passes) => [passes] as never);
  await fc.assert(property, { numRuns: 20, examples });
});

it.each([
  ['hot', 24, '', undefined],
  ['hot', 23, '', undefined],
  ['hot', 23, 'Input/output error (5)', 'transfer-failed'],
  ['hot', 11, 'No space left on device (28)', 'disk'],
  ['hot', 'SIGKILL', '', 'transfer-failed'],
  ['last', 0, '', undefined],
  ['last', 24, '', 'transfer-failed'],
  ['last', 23, '', 'transfer-failed'],
] as const)('a %s pass whose rsync ends with %s and %j fails with %s', (pass, code, problem, failure) => {
  expect(judgeRsync(pass, code, problem, '')?.code).toBe(failure);
});

it('a target without extended attributes fails a pass, and the error names the remedy', () => {
  const problem = 'rsync: [receiver] rsync_xal_set: lsetxattr("a","user.id") failed: Operation not supported (95)';
  expect(judgeRsync('hot', 23, problem, '')?.detail.next).toContain('a file system with extended attributes');
});
