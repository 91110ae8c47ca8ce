import { execFileSync } from 'node:child_process';
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Header, type HeaderData } from 'tar';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { zipOf } from '../../test/support/zip.ts';
import { unpackArchive } from './archive.ts';

const root = tempDir('unpack');
afterAll(() => removeDir(root));
const outside = join(root, 'outside');
mkdirSync(outside);
writeFileSync(join(outside, 'kept'), 'kept');

async function unpack(content: Buffer, bytesMax?: number): Promise<string> {
  const TMPDIR = mkdtempSync(join(root, 'case-'));
  writeFileSync(join(TMPDIR, 'archive'), content);
  const env = { PATH: process.env.PATH, TMPDIR };
  try {
    const { dir, remove } = await unpackArchive(join(TMPDIR, 'archive'), { wanted: '', next: '' }, env, bytesMax);
    onTestFinished(remove);
    return dir;
  } catch (thrown) {
    expect(readdirSync(TMPDIR)).toEqual(['archive']);
    throw thrown;
  }
}
const refusal = (seen: RegExp) => ({ code: 'release-invalid', detail: { seen: expect.stringMatching(seen) } });

type TarEntry = HeaderData & { text?: string };

function tarOf(...entries: TarEntry[]): Buffer {
  const blocks = entries.map(({ text = '', ...fields }) => {
    const block = Buffer.alloc(512 + 512 * Math.ceil(text.length / 512));
    new Header({ type: 'File', mode: 0o644, size: text.length, ...fields }).encode(block);
    block.write(text, 512);
    return block;
  });
  return Buffer.concat([...blocks, Buffer.alloc(1024)]);
}

it('a tar from macOS is unpacked with its modes and links', async () => {
  const dir = await unpack(
    gzipSync(
      tarOf(
        { path: 'PaxHeader/run', type: 'ExtendedHeader', text: '47 LIBARCHIVE.xattr.com.apple.provenance=AQAAg\n' },
        { path: './bin/run', mode: 0o555, text: 'one' },
        { path: 'bin/same', type: 'Link', linkpath: './bin/run' },
        { path: 'bin/python', type: 'SymbolicLink', linkpath: '/usr/bin/python3' },
      ),
    ),
  );
  expect([readFileSync(join(dir, 'bin/same'), 'utf8'), lstatSync(join(dir, 'bin/run')).mode & 0o777]).toEqual([
    'one',
    0o555,
  ]);
  expect(readlinkSync(join(dir, 'bin/python'))).toBe('/usr/bin/python3');
});

it('a zip may have backslashes, and names in UTF-8 or the code page of DOS', async () => {
  const dir = await unpack(
    zipOf(
      { name: 'app\\empty\\' },
      { name: 'app\\größe.txt', text: 'a' },
      { name: Buffer.from('app/\x81ber', 'latin1') },
    ),
  );
  expect(readdirSync(join(dir, 'app')).sort()).toEqual(['empty', 'größe.txt', 'über']);
  expect(readFileSync(join(dir, 'app/größe.txt'), 'utf8')).toBe('a');
});

const toOutside: TarEntry = { path: 'link', type: 'SymbolicLink', linkpath: outside };

it.each<[string, Buffer, RegExp]>([
  ['.. in a tar', tarOf({ path: 'a/../../../outside/new' }), /leads out/],
  ['.. with backslashes in a zip', zipOf({ name: '..\\..\\outside\\new' }), /leads out/],
  ['a file below a link in a tar', tarOf(toOutside, { path: 'link/new' }), /through a link/],
  [
    'a file below a link in a zip',
    zipOf({ name: 'a', text: outside, mode: 0o120777 }, { name: 'a/new' }),
    /through a link/,
  ],
  ['a link in place of a directory', tarOf({ path: 'link/a' }, toOutside, { path: 'link/new' }), /EISDIR|EPERM/],
  [
    'a hard link through a link',
    tarOf(toOutside, { path: 'a', type: 'Link', linkpath: 'link/kept' }),
    /through a link/,
  ],
  ['a hard link with ..', tarOf({ path: 'a', type: 'Link', linkpath: '../../outside/kept' }), /leads out/],
  ['half a file', tarOf({ path: 'a', text: 'x'.repeat(2000) }).subarray(0, 1024), /Truncated/],
  ['a missing end', tarOf({ path: 'a' }, { path: 'b' }).subarray(0, 512), /end is missing/],
  ['half a gzip stream', gzipSync(tarOf({ path: 'a' })).subarray(0, -4), /unexpected end/],
  ['endless padding', gzipSync(Buffer.concat([tarOf({ path: 'a' }), Buffer.alloc(20 << 20)])), /belongs to no file/],
  [
    'a damaged file',
    Buffer.from(zipOf({ name: 'a', text: 'good' }).toString('latin1').replace('good', 'evil'), 'latin1'),
    /checksum/,
  ],
])('an archive with %s is refused', async (_, content, seen) => {
  await expect(unpack(content)).rejects.toMatchObject(refusal(seen));
  expect(readdirSync(outside)).toEqual(['kept']);
});

it('a file replaces an earlier link instead of writing through it', async () => {
  const dir = await unpack(tarOf({ ...toOutside, linkpath: join(outside, 'kept') }, { path: 'link', text: 'new' }));
  expect([join(dir, 'link'), join(outside, 'kept')].map((file) => readFileSync(file, 'utf8'))).toEqual(['new', 'kept']);
});

it.each<[string, Buffer, RegExp]>([
  ['a large file in a tar', tarOf({ path: 'dump.sql', size: 3 * 1024 ** 3 }), /\n3 GiB {2}dump.sql$/],
  ['a large file in a zip', zipOf({ name: 'dump.sql', text: 'x'.repeat(102_400) }), /\n100 KiB {2}dump.sql$/],
  ['implied directories', zipOf({ name: `${'d/'.repeat(50)}a` }), /files and directories/],
])('the size limit counts %s before anything is written', async (_, content, seen) => {
  await expect(unpack(content, 100_000)).rejects.toMatchObject(refusal(seen));
});

it('a tar that the library finds ambiguous is unpacked by the program', async () => {
  // The name is also the start of a bzip2 file.
  const path = 'BZh91AY&SY';
  expect(readFileSync(join(await unpack(tarOf({ path, text: 'kept' })), path), 'utf8')).toBe('kept');
});

it.each(['gnu', 'pax'])(
  'a sparse file in a %s tar keeps its content, and counts with its full size',
  async (format) => {
    const dir = mkdtempSync(join(root, 'sparse-'));
    writeFileSync(join(dir, 'holes'), 'start');
    truncateSync(join(dir, 'holes'), 1 << 20);
    const archive = execFileSync('tar', ['--create', '--sparse', `--format=${format}`, '-C', dir, 'holes']);
    expect(readFileSync(join(await unpack(archive), 'holes')).equals(readFileSync(join(dir, 'holes')))).toBe(true);
    await expect(unpack(archive, 100_000)).rejects.toMatchObject(refusal(/\n1 MiB {2}holes$/));
  },
);

it.each<[NodeJS.Platform, string[], RegExp]>([
  ['win32', ['..\\outside\\x'], /not a valid name on Windows/],
  ['win32', ['C:x'], /not a valid name on Windows/],
  ['darwin', ['README', 'Readme'], /Readme differs .* only in case/],
  ['win32', ['Lib/a', 'lib/b'], /lib differs .* only in case/],
])('on %s, an archive with %j is refused', async (platform, paths, seen) => {
  const archive = tarOf(...paths.map((path) => ({ path })));
  await unpack(archive);
  const spy = vi.spyOn(process, 'platform', 'get').mockReturnValue(platform);
  onTestFinished(() => spy.mockRestore());
  await expect(unpack(archive)).rejects.toMatchObject(refusal(seen));
});

it('an unpacked archive tells which files it marks as executable', async () => {
  const file = join(root, 'modes.tar');
  const link: TarEntry = { path: 'c', type: 'Link', linkpath: 'a' };
  writeFileSync(file, tarOf({ path: 'a', mode: 0o755 }, { path: 'b', mode: 0o755 }, { path: 'b' }, link));
  const { dir, wasExecutable } = await unpackArchive(file, { wanted: '', next: '' }, { TMPDIR: root });
  expect(['a', 'b', 'c'].filter((name) => wasExecutable(join(dir, name)))).toEqual(['a', 'c']);
});
