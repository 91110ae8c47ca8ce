import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { isRestoreFile } from '../../project/pack/restore-marker.ts';
import { packService } from '../../project/pack.ts';
import { fakeWorld } from '../testing/fakes.ts';
import { readBucketKeys } from './bucket-keys.ts';
import { parseRepository } from './repository.ts';
import { createRestoreFile, newPassword, readRestoreFile } from './restore-file.ts';

const s3 = { accessKeyId: 'AKID', secretAccessKey: `a/b+c=#$(x)'"`, region: 'eu-1' };
const keys = { repository: 's3:https://s3.example.com/bucket/shop', password: newPassword(), s3 };
const piping = (input: string | Buffer) => fakeWorld(undefined, { readInput: async () => Buffer.from(input) }).ctx;

function written() {
  const dir = tempDir('restore-file');
  const file = join(dir, 'notes.txt');
  createRestoreFile(file, 'shop', keys);
  return { dir, file, text: readFileSync(file, 'utf8') };
}

describe('a restore file', () => {
  it('is private, and sh can source it', () => {
    const { file } = written();
    expect(statSync(file).mode & 0o777).toBe(0o600);
    const script = '. "$0" && printenv RESTIC_PASSWORD AWS_SECRET_ACCESS_KEY';
    expect(String(execFileSync('sh', ['-c', script, file]))).toBe(`${keys.password}\n${s3.secretAccessKey}\n`);
  });

  it('replaces no file, follows no link, and is removed if it cannot be made durable', () => {
    const { dir, file, text } = written();
    const [link, other] = [join(dir, 'link'), join(dir, 'other')];
    symlinkSync(other, link);
    const failing = createDisk((change) => {
      if (change === 'fsyncDir') throw new Error('EIO');
    });
    for (const path of [file, link]) expect(() => createRestoreFile(path, 'blog', keys)).toThrow('cannot create');
    expect(() => createRestoreFile(other, 'blog', keys, failing)).toThrow('cannot create');
    expect([readFileSync(file, 'utf8'), existsSync(other)]).toEqual([text, false]);
  });

  it.each<[string, (text: string) => string | Buffer]>([
    ['a byte order mark and CRLF', (text) => `\ufeff${text.replaceAll('\n', '\r\n')}`],
    ['CR', (text) => text.replaceAll('\n', '\r')],
    ['UTF-16LE', (text) => Buffer.from(`\ufeff${text}`, 'utf16le')],
    ['UTF-16BE', (text) => Buffer.from(text, 'utf16le').swap16()],
    ['spaces for its line breaks', (text) => text.replaceAll('\n', ' ')],
    ['no line breaks', (text) => text.replaceAll('\n', '')],
    ['no comments', (text) => text.replace(/^#.*\n/gm, '')],
    ['an old key in a comment', (text) => `${text}# export AWS_ACCESS_KEY_ID='old'\n`],
    ['typographic quotes', (text) => text.replaceAll("='", '=\u2018').replaceAll("'\n", '\u2019\n')],
    ['special spaces', (text) => text.replaceAll(' ', '\u00a0').replaceAll('=', '=\u200b')],
    ['notes, a code fence and indentation', (text) => `Ann's notes:\n\`\`\`\n${text.replace(/^/gm, '\t')}\`\`\``],
  ])('is read and recognised with %s', async (_, change) => {
    const changed = change(written().text);
    expect(await readRestoreFile(piping(changed), '-', 'shop')).toEqual(keys);
    expect(isRestoreFile(Buffer.from(changed))).toBe(true);
  });

  it('is refused wherever it was cut off, and for another service', async () => {
    const { text } = written();
    for (let end = 0; end <= text.indexOf("'\\'"); end++)
      await expect(readRestoreFile(piping(text.slice(0, end)), '-', 'shop')).rejects.toMatchObject({ code: 'usage' });
    await expect(readRestoreFile(piping(text), '-', 'shop-staging')).rejects.toThrow('of shop, not of shop-staging');
  });

  it.each(['', 'build: make\n'])('is not packed from a directory, its cache or an archive (%j)', async (build) => {
    const { dir, file, text } = written();
    const elsewhere = tempDir('archive');
    const archive = join(elsewhere, 'app.tar');
    writeFileSync(join(dir, 'claudecluster.yaml'), `name: shop\nrun: /bin/sleep 9\n${build}`);
    execFileSync('tar', ['-C', dir, '-cf', archive, '.']);
    writeFileSync(file, text.replace(keys.password, 'changed'));
    const env = { ...process.env, XDG_CACHE_HOME: elsewhere };
    for (const path of [archive, dir, dir])
      await expect(packService({ path, env })).rejects.toThrow('cannot upload notes.txt');
    writeFileSync(join(dir, '.claudeclusterignore'), 'notes.txt\n');
    await packService({ path: dir, env });
  });
});

describe("a bucket's keys", () => {
  it.each([
    'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY="k/+=" # new',
    '[default]\r\naws_access_key_id = id\r\naws_secret_access_key = k/+=\r\n',
    '[r2]\ntype = s3\naccess_key_id = id\nsecret_access_key = k/+=',
    '{"AccessKey":{"AccessKeyId":"id","SecretAccessKey":"k/+="}}',
    '\ufeffAccess key ID,Secret access key\r\nid,k/+=\r\n',
  ])('are read from %j', async (text) => {
    expect(await readBucketKeys(piping(text), '-', false)).toEqual({ accessKeyId: 'id', secretAccessKey: 'k/+=' });
  });

  it.each([
    ['AWS_ACCESS_KEY_ID=\nAWS_SECRET_ACCESS_KEY=k', 'has no AWS_ACCESS_KEY_ID'],
    ['[a]\naws_access_key_id=a\n[b]\naws_access_key_id=b', 'several values'],
    ['AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=k\nAWS_SESSION_TOKEN=t', 'temporary'],
  ])('are refused in %j', async (text, message) => {
    await expect(readBucketKeys(piping(text), '-', false)).rejects.toThrow(message);
  });
});

describe('a repository', () => {
  it.each([
    [' S3:HTTPS://S3.example.com//bucket/shop/ ', keys.repository],
    ['s3:s3.example.com/bucket/shop', keys.repository],
    ['s3:http://[::1]:9000/b-1', 's3:http://[::1]:9000/b-1'],
    ['/mnt//backup/shop/', '/mnt/backup/shop'],
  ])('%j is stored as %s', (given, stored) => expect(parseRepository(given)).toBe(stored));

  it.each([
    ['s3://bucket/shop', 'no endpoint'],
    ['s3:bucket/shop', 'no valid endpoint'],
    ['s3:https:/example.com/b', 'no valid endpoint'],
    ['https://example.com/b', 'without s3:'],
    ['s3:https://example.com/', 'no bucket'],
    ['s3:https://b.s3.eu-west-1.amazonaws.com/shop', 'no bucket'],
    ['s3:https://…', 'beyond ASCII'],
    ['s3:https://example.com/b/shop', 'invalid name of a bucket'],
    ['s3:https://example.com/<bucket>/shop', 'invalid name of a bucket'],
    ['~/backups', 'neither'],
    ['sftp:ann@example.com:/b', 'another backend'],
  ])('%j is refused', (given, seen) => {
    const detail = expect.objectContaining({ seen: expect.stringContaining(seen) });
    expect(() => parseRepository(given)).toThrow(expect.objectContaining({ detail }));
  });
});
