import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { decodeText, findPasteArtifact, readPemText } from './user-text.ts';

const root = tempDir('written');
afterAll(() => removeDir(root));

const text = 'nodeId: n1\n# für Müller\n';
const little = Buffer.from(text, 'utf16le');
const big = Buffer.from(little).swap16();

describe('text from any editor', () => {
  it.each([
    ['UTF-8', Buffer.from(text)],
    ['UTF-8 with a byte-order mark', Buffer.from(`\ufeff${text}`)],
    ['UTF-16 as Windows saves it', Buffer.concat([Buffer.from([0xff, 0xfe]), little])],
    ['UTF-16 in the other order', Buffer.concat([Buffer.from([0xfe, 0xff]), big])],
    ['UTF-16 without a mark', little],
    ['UTF-16 in the other order without a mark', big],
  ])('is read: %s', (_, bytes) => expect(decodeText(bytes)).toBe(text));

  it('may be empty, or one character', () => {
    expect(['', 'a'].map((one) => decodeText(Buffer.from(one)))).toEqual(['', 'a']);
  });

  it.each([
    ['nodeId: n1\nlogLevel:\u00a0info\n', /^line 2 .*special space/],
    ['```yaml\nnodeId: n1\n```\n', /^line 1 .*Markdown/],
    ['a: 1\r\nb: \u201cn1\u201d\r\n', /^line 2 .*quotes/],
    ['a: 1\nb\u200b: 2\n', /^line 2 .*invisible/],
    ['a: 1\nb: caf\ufffd\n', /^line 2 .*UTF-8/],
    [' \n', /empty/],
  ])('is reported with the line that would break a parser: %j', (given, wanted) => {
    expect(findPasteArtifact(given)).toMatch(wanted);
  });

  it('may have anything in comments and quoted texts', () => {
    expect(findPasteArtifact('a: 1 # \u00a0 ```\nb: "\u201cx\u201d\u00a0"\n# \u00a0\n')).toBeNull();
  });

  it('yields valid PEM even if it is indented', () => {
    const file = join(root, 'a.key');
    writeFileSync(
      file,
      '\ufeff    -----BEGIN PRIVATE KEY-----\r\n\u00a0   AAAA\r\n    -----END PRIVATE KEY-----\r\n',
      'utf16le',
    );
    expect(readPemText(file)).toBe('-----BEGIN PRIVATE KEY-----\r\nAAAA\r\n-----END PRIVATE KEY-----\r\n');
  });
});
