import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ClusterError } from '../errors.ts';
import { writeServiceTree } from '../services/testing/service-tree.ts';
import { admitList } from './incoming.ts';
import { checkList, decodeList, encodeList, type ListEntry, type ReleaseList } from './list.ts';
import { listOfTree } from './stored-list.ts';
import { encodeRecords, hashRecords, hashServiceTreeSync } from './tree-hash.js';

const none = { mode: 0, size: 0, content: '', mtimeS: 0 };
const content = createHash('sha256').digest('hex');
const file = (path: string, more = {}): ListEntry => ({ ...none, path, kind: 'file', mode: 0o444, content, ...more });
const dir = (path: string): ListEntry => ({ ...none, path, kind: 'dir' });
const link = (path: string, to: string): ListEntry => ({
  ...none,
  path,
  kind: 'link',
  content: Buffer.from(to).toString('hex'),
});

/** A list with the right hash for exactly these entries, as a hostile sender would make it. */
function forge(entries: ListEntry[]): [Buffer, string] {
  const records = Buffer.concat(entries.map((entry) => encodeRecords([entry])));
  const hash = hashRecords(records, 'service');
  return [encodeList({ hash, entries, records, stamp: Buffer.from('{}'), totalBytes: 0 }), hash];
}

describe('the list of a release', () => {
  it('has the hash of its tree, and survives its encoding with any bytes in a name', () => {
    const root = mkdtempSync(join(tmpdir(), 'list-'));
    onTestFinished(() => rmSync(root, { recursive: true }));
    writeFileSync(Buffer.concat([Buffer.from(`${root}/`), Buffer.from([0xff, 0x0a])]), 'not UTF-8');
    symlinkSync('a/b', join(root, 'a-link'));
    const { buildHash } = writeServiceTree(root, {}, { 'a/b': 'x', 'a.b': '', 'é/ü': '#!/bin/sh' });
    const list = listOfTree({ path: root, tree: hashServiceTreeSync(root) });
    expect(list.hash).toBe(buildHash);
    expect(list.entries.find(({ path }) => path === 'a/b')?.mtimeS).toBeGreaterThan(0);
    expect(checkList(decodeList(encodeList(list), buildHash))).toEqual(list);
  });

  const nested = Array.from({ length: 102 }, (_, depth) => dir(`${'d/'.repeat(depth)}d`));
  it.each([
    ['..', [dir('..'), file('../x')], 'not a plain relative path'],
    ['.. further down', [dir('a'), dir('a/..')], 'not a plain relative path'],
    ['a dot', [dir('.')], 'not a plain relative path'],
    ['an absolute path', [file('/etc')], 'not a plain relative path'],
    ['an absolute path further down', [file('/etc/passwd')], 'not in a listed directory'],
    ['an empty name', [dir('a'), file('a/')], 'not a plain relative path'],
    ['a NUL', [file('a\0b')], 'not a plain relative path'],
    ['a long name', [file('x'.repeat(256))], 'too long'],
    ['a duplicate', [link('a', '/usr'), dir('a')], 'listed twice'],
    ['another order', [file('b'), file('a')], 'out of order'],
    ['a file below a link', [link('a', '/usr/bin'), file('a/node')], 'not in a listed directory'],
    ['a file below a file', [file('a'), file('a/b')], 'not in a listed directory'],
    ['too many levels', nested, 'nested too deeply'],
    ['a stamp', [dir('.claudecluster'), link('.claudecluster/version.json', 'x')], 'reserved'],
    ['set-uid', [file('a', { mode: 0o4555 })], 'mode 4555'],
    ['set-gid', [file('a', { mode: 0o2555 })], 'mode 2555'],
    ['a file that others can write', [file('a', { mode: 0o446 })], 'mode 446'],
    ['an impossible size', [file('a', { size: 2 ** 60 })], 'too large'],
    ['more than the limit', [file('a', { size: 2 ** 21 })], 'push limit'],
    ['an empty link', [link('a', '')], 'invalid target'],
    ['a link that leaves', [link('a', '../x')], 'leaves the release'],
    [
      'a link that leaves through another',
      [dir('d'), link('d/up', '..'), link('x', 'd/up/../y')],
      'leaves the release',
    ],
  ])('is refused with %s, although its hash is right', (_, entries, why) => {
    expect(() => admitList(...forge(entries), 2 ** 20)).toThrow(why);
  });

  it('is refused under another hash', () => {
    const [bytes] = forge([file('a')]);
    expect(() => decodeList(bytes, forge([file('b')])[1])).toThrow(expect.objectContaining({ code: 'verify-failed' }));
  });

  it('gets a clear answer whatever its records are', async () => {
    const [good] = forge([dir('a'), file('a/b'), link('c', 'a')]);
    const { records } = decodeList(good, forge([dir('a'), file('a/b'), link('c', 'a')])[1]);
    const edit = fc.tuple(fc.nat(records.length - 1), fc.nat(255), fc.nat(records.length));
    const property = fc.property(edit, ([at, byte, length]) => {
      const changed = Buffer.from(records)
        .fill(byte, at, at + 1)
        .subarray(0, length);
      const list = { entries: [none, none, none], records: changed, stamp: Buffer.alloc(0) } as ReleaseList;
      try {
        admitList(encodeList(list), hashRecords(changed, 'service'), 2 ** 20);
      } catch (thrown) {
        expect(thrown).toBeInstanceOf(ClusterError);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 1_000 });
  });
});
