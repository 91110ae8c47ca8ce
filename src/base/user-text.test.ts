import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { decodeText, findPasteArtifact, readPemFile, readPemText } from './user-text.ts';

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
    ['UTF-16 with an odd last byte', Buffer.concat([little, Buffer.from('\n')])],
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

describe('a pasted PEM file', () => {
  const pem = '-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n';
  const read = (content: string): string => {
    writeFileSync(join(root, 'pasted.pem'), content);
    return readPemFile(join(root, 'pasted.pem'));
  };

  it('is read despite non-breaking spaces and invisible characters', () => {
    expect(read(pem.replaceAll(' ', '\u00a0').replace('AAAA', 'AA\u200bAA'))).toBe(pem);
  });

  it.each([
    ['', 'the file is empty'],
    ['```\nAAAA\n```', 'line 1 is a Markdown code fence'],
    [pem.slice(0, 30), 'no complete block'],
  ])('is refused with the cause if it is %j', (content, cause) => {
    expect(() => read(content)).toThrow(`pasted.pem is not PEM: ${cause}`);
  });
});
