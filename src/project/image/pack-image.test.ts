import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import {
  addBlob,
  archiveOf,
  type ImageFiles,
  imageFiles,
  imageFormats,
  type TestImage,
  type TestLayer,
  tarEntry,
  tarOf,
  writeImage,
} from '../../../test/support/images.ts';
import { createImageHost, imageWith, type PackTestOptions, pack, unpack } from '../../../test/support/pack-image.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { digestPaths } from '../../agent/services/commands/rehearsals.ts';
import { ClusterError } from '../../errors.ts';
import { incomingFiles } from '../../release/incoming.ts';
import { createData, dataRoot } from '../../services/data.ts';
import { restoreMarker } from '../pack/restore-marker.ts';
import { createEntryCounter, entriesMax } from './limits.ts';
import type { PackedImage } from './pack-image.ts';

const scratch = (): string => tempDir('image');
const plain = (tar: Buffer): Buffer => tar;
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
const hashOf = async (...args: Parameters<typeof pack>): Promise<string> => (await pack(...args)).source.list.hash;

/** Returns all that the user reads, and checks that no temporary file stays. */
async function refusalOf(image: TestImage | Buffer, options: PackTestOptions = {}): Promise<string> {
  const dir = scratch();
  const error = await pack(image, { ...options, tempDir: dir }).then(
    () => 'accepted',
    (thrown) => thrown,
  );
  expect(error).toBeInstanceOf(ClusterError);
  expect(error).toMatchObject({ code: 'release-invalid', detail: { next: expect.any(String) } });
  expect(fs.readdirSync(dir)).toEqual([]);
  return [error.message, ...Object.values(error.detail)].join('; ');
}

/** The entries below /x: a file with its size and mode, and a link with its target. */
function shown({ source }: PackedImage): string[] {
  return source.list.entries
    .filter(({ path }) => path.startsWith('_image/x/'))
    .map(({ path, kind, size, mode, content }) => {
      const ends = { dir: '/', file: ` ${size} ${mode.toString(8)}`, link: ` -> ${Buffer.from(content, 'hex')}` };
      return `${path.slice('_image/x/'.length)}${ends[kind]}`;
    });
}

function replaced(bytes: Buffer, old: string, text: string): Buffer {
  const copy = Buffer.from(bytes);
  copy.write(text, copy.indexOf(old));
  return copy;
}

/** An index inside an index, as BuildKit writes it, with a platform that was not pulled. */
function nestedArchive(images: TestImage[]): Buffer {
  const all = images.map((image) => imageFiles(image));
  const files: ImageFiles = new Map(all.flatMap((one) => [...one]));
  const manifests = all.flatMap((one) => JSON.parse(String(one.get('index.json'))).manifests);
  const statement = { ...addBlob(files, '', json({ subject: [] })), mediaType: 'application/vnd.in-toto+json' };
  const attestation = json({ config: addBlob(files, 'config.v1+json', json({})), layers: [statement] });
  manifests.push(addBlob(files, 'manifest.v1+json', attestation), addBlob(new Map(), 'manifest.v1+json', json(1)));
  return archiveOf(
    files.set('index.json', json({ manifests: [addBlob(files, 'index.v1+json', json({ manifests }))] })),
  );
}

describe("an image's archive", () => {
  const image = imageWith([{ 'x/page': 'hello' }]);
  const arm = { ...image, architecture: 'arm64' };

  it('gives the same release in every format', async () => {
    const hash = await hashOf(image);
    const paths = imageFormats.map((format) => writeImage(join(scratch(), 'image'), image, format));
    const gzipped = (['oci', 'docker'] as const).map((format) => gzipSync(archiveOf(imageFiles(image, format))));
    for (const one of [...paths, ...gzipped, nestedArchive([arm, image])]) {
      const packed = await pack(one);
      expect(packed.source.list.hash).toBe(hash);
      expect(fs.readFileSync(join(await unpack(packed), '_image/x/page'), 'utf8')).toBe('hello');
    }
  });

  it('may store a repeated layer as a link', async () => {
    const twice = imageWith([{ 'x/a': '1' }, { 'x/a': '22' }, { 'x/a': '1' }]);
    const files = imageFiles(twice, 'docker');
    files.delete('3/layer.tar');
    const link = tarEntry({ path: './3/layer.tar', link: '../1/layer.tar' });
    expect(shown(await pack(Buffer.concat([link, archiveOf(files)])))).toEqual(['a 1 644']);
  });

  it('may have several zstd frames in a layer', async () => {
    // Each frame has one uncompressed block of 512 bytes, and a skippable frame follows it.
    const frame = (block: string): string => `28b52ffd0000011000${block}502a4d180100000000`;
    const compress = (tar: Buffer): Buffer => Buffer.from(tar.toString('hex').replace(/.{1024}/g, frame), 'hex');
    expect(await hashOf({ ...image, compress })).toBe(await hashOf(image));
  });

  it("provides the image for the hosts' architecture", async () => {
    const both = nestedArchive([arm, image]);
    expect((await pack(both, { archs: ['arm64'] })).settings.arch).toBe('arm64');
    expect((await pack(both, { archs: [] })).settings.arch).toBe('x64');
    expect((await pack(arm, { archs: [] })).settings.arch).toBe('arm64');
    expect(await refusalOf(arm)).toMatch(/another architecture.*linux\/arm64.*--platform linux\/amd64/);
    expect(await refusalOf({ ...image, os: 'windows' }, { archs: [] })).toContain('windows/amd64');
  });

  const oci = archiveOf(imageFiles({ ...image, compress: plain }));
  const docker = archiveOf(imageFiles(image, 'docker'));
  const layer = tarOf({ big: 'x'.repeat(5_000) });
  const otherGzipTime = imageFiles(image);
  [...otherGzipTime.values()][0]?.writeUInt8(1, 4);
  it.each<[string, TestImage | Buffer, RegExp]>([
    ['a changed layer', replaced(oci, 'hello', 'jello'), /layer 2 of 2 does not match its digest/],
    ['a changed gzip header', archiveOf(otherGzipTime), /layer 1 of 2 does not match its digest/],
    ['a wrong diff id', replaced(docker, 'hello', 'jello'), /content of layer 2 of 2 does not match/],
    ['a changed configuration', replaced(docker, 'Cmd', 'cmd'), /json does not match its digest/],
    ['a missing layer', replaced(docker, '"1/layer', '"7/layer'), /7\/layer.tar is missing/],
    ['malformed JSON', replaced(oci, '"manifests"', '}'), /index.json is invalid/],
    ['a missing end', oci.subarray(0, 1_500), /shop.tar is truncated/],
    ['a missing end of gzip', gzipSync(oci).subarray(0, 400), /shop.tar is truncated/],
    ['a truncated file', imageWith([layer.subarray(0, 2_048)]), /layer 2 of 2 is truncated in big/],
    ['a truncated header', imageWith([layer.subarray(0, 300)]), /layer 2 of 2 is truncated/],
    ['a truncated gzip layer', { ...image, compress: (tar) => gzipSync(tar).subarray(0, -4) }, /truncated/],
    ['two images', nestedArchive([image, imageWith()]), /several images/],
    ['only a file system', layer, /not an image.*docker export/],
    ['no bytes', Buffer.alloc(0), /not a tar file/],
    ['a name that escapes', imageWith([{ 'a/../../b': '' }]), /escape/],
    ['a hard link that escapes', imageWith([{ a: { hardLink: '../server' } }]), /escape/],
    ['a hard link to nothing', imageWith([{ a: { hardLink: '/etc/passwd' } }]), /not a file of the image/],
    ['a file below a file', imageWith([{ 'server/a': '' }]), /\/server is a file/],
    ['a file in a loop', imageWith([{ a: { link: 'a' }, 'a/b': '' }]), /loop/],
    ['a deep path', imageWith([{ ['a/'.repeat(150)]: '' }]), /100 or more levels/],
    ['a sparse file', imageWith([{ a: { type: 'S' } }]), /sparse/],
    ['a header that announces 7 GiB', imageWith([{ a: { size: 7 * 2 ** 30 } }]), /7 GiB.*2 GiB/],
    ['a huge attribute', imageWith([{ a: { type: 'g', content: Buffer.alloc(2 ** 21) } }]), /invalid tar header/],
    ['endless padding', imageWith([Buffer.alloc(2 ** 21)]), /data after its last file/],
    ['too many layers', imageWith(Array(256).fill({})), /257 layers.*256/],
    ['huge variables', imageWith([], { Env: [`A=${'a'.repeat(70_000)}`] }), /65536 bytes/],
  ])('is refused with %s', async (_, archive, expected) => {
    expect(await refusalOf(archive)).toMatch(expected);
  });

  it('may have twice the size of a release before folding, also with cached layers', async () => {
    const big = 'x'.repeat(800_000);
    const options = { bytesMax: 2 ** 20, cacheDir: scratch() };
    const thrice = imageWith([{ big }, { big }, { big }]);
    await pack(imageWith([{ big }, { big }]), options);
    expect(await refusalOf(thrice, options)).toContain('2 MiB (twice pushBytesMax)');
    expect(await refusalOf(gzipSync(archiveOf(imageFiles(thrice, 'docker'))), options)).toContain('an archive of');
    expect(await refusalOf(imageWith([{ big, copy: big }]), options)).toMatch(/\/copy.*1 MiB/s);
    await pack(imageWith([{ big, link: { hardLink: 'big' } }]), options);
  });

  it("is refused with a cluster's key or a restore file, unless a later layer deletes it", async () => {
    const pairOf = (issuer: string): TestLayer => {
      const args = ['req', '-x509', '-newkey', 'ed25519', '-nodes', '-keyout', '-', '-subj', `/CN=${issuer}`];
      const pem = String(execFileSync('openssl', args, { stdio: 'pipe' }));
      const [key = '', certificate = ''] = pem.split(/(?=-----BEGIN CERT)/);
      return { 'app/me.key': key, 'app/me.pem': certificate };
    };
    const own = pairOf('claudecluster test');
    const cacheDir = scratch();
    await pack(imageWith([own, { 'app/.wh.me.key': '' }]), { cacheDir });
    await pack(imageWith([pairOf('another')]));
    expect(await refusalOf(imageWith([own]), { cacheDir })).toMatch(/app\/me.key .* key of a cluster.*dockerignore/);
    expect(await refusalOf(imageWith([{ notes: `${restoreMarker}file of shop` }]))).toContain('a restore file');
  });

  it('has a limited number of entries', () => {
    const count = createEntryCounter(2 ** 31);
    for (let done = 0; done < entriesMax; done += 1) count(512, 10);
    expect(() => count(512, 10)).toThrow('too large');
  });
});

describe('folding an image', () => {
  it.each<[string, TestLayer[], string[]]>([
    [
      'applies whiteouts',
      [
        { 'x/a/b': '', 'x/c': '' },
        { 'x/.wh.a': '', 'x/no/.wh.b': '' },
      ],
      ['c 0 644'],
    ],
    [
      'keeps the own files of an opaque directory',
      [
        { 'x/a/old': '', 'x/b': '' },
        { 'x/a/new': '', 'x/.wh..wh..opq': '' },
      ],
      ['a/', 'a/new 0 644'],
    ],
    [
      'keeps the content of a hard link whose original changes',
      [{ 'x/a': '1' }, { 'x/b': { hardLink: './x/a' } }, { 'x/a': '22' }],
      ['a 2 644', 'b 1 644'],
    ],
    ['writes through linked parents', [{ lib: { link: '../../x' } }, { '/lib/a': '' }], ['a 0 644']],
    [
      'drops devices and set-id bits',
      [{ 'x/a': '' }, { 'x/a': { type: '3' }, 'x/su': { mode: 0o6750 } }],
      ['su 0 755'],
    ],
    ['keeps names that are not UTF-8', [[{ path: Buffer.from('x/\xff', 'latin1') }]], ['\xff 0 644']],
    [
      'keeps links inside',
      [
        {
          'x/a': { link: '/usr/bin' },
          'x/b': { link: '../../../etc' },
          'x/c': { link: '/' },
          'x/d': { link: 'c/../x/a' },
        },
      ],
      ['a -> ../usr/bin', 'b -> ../etc', 'c -> ..', 'd -> a'],
    ],
    ['keeps loops', [{ 'x/a': { link: '/x/a' }, 'x/b': { link: 'a/../../..' } }], ['a -> a', 'b -> b']],
  ])('%s', async (_, layers, expected) => {
    const cacheDir = scratch();
    expect(shown(await pack(imageWith(layers), { cacheDir }))).toEqual(expected);
    expect(shown(await pack(imageWith(layers), { cacheDir }))).toEqual(expected);
  });

  it.each(['gnu', 'pax', 'ustar'])("reads long names in tar's format %s", async (format) => {
    const dir = scratch();
    const name = 'n'.repeat(90);
    fs.mkdirSync(join(dir, 'x', name), { recursive: true });
    fs.writeFileSync(join(dir, 'x', name, name), 'abc');
    const layer = execFileSync('tar', ['-c', `--format=${format}`, '-C', dir, '.']);
    expect(shown(await pack(imageWith([layer])))).toEqual([`${name}/`, `${name}/${name} 3 644`]);
  });
});

describe('the cache of image layers', () => {
  const image = imageWith([{ 'etc/passwd': 'web:x:7:8::/:\n', big: `large${'x'.repeat(5e6)}` }, { a: 'small' }], {
    User: 'web',
  });
  const archive = archiveOf(imageFiles(image, 'docker'));

  it('spares a large layer from being read, but lets no damaged content pass', async () => {
    const cacheDir = scratch();
    const hash = await hashOf(archive, { cacheDir });
    expect(await refusalOf(replaced(archive, 'small', 'other'), { cacheDir })).toContain('layer 3 of 3');
    const damaged = replaced(replaced(archive, 'large', 'other'), 'web:x:7', 'web:x:9');
    const packed = await pack(damaged, { cacheDir });
    expect(packed.source.list.hash).toBe(hash);
    await expect(unpack(packed)).rejects.toThrow('big in layer 2 of 3 does not match its digest');
    expect(await refusalOf(damaged, { cacheDir })).toContain('layer 2 of 3');
  });

  it('ignores indexes that are edited, swapped, cut off or unwritable', async () => {
    const cacheDir = scratch();
    const hash = await hashOf(archive, { cacheDir });
    const files = fs.readdirSync(cacheDir).map((name) => join(cacheDir, name));
    const first = fs.readFileSync(files[0] ?? '');
    for (const change of [(bytes: Buffer) => replaced(bytes, '"path":"', '"path":"z'), () => first, () => '']) {
      for (const file of files) fs.writeFileSync(file, change(fs.readFileSync(file)));
      expect(await hashOf(archive, { cacheDir })).toBe(hash);
    }
    expect(await hashOf(archive, { cacheDir: `${files[0]}/below-a-file` })).toBe(hash);
  });

  it.each([
    { days: 31, bytes: 1 },
    { days: 1, bytes: 2 ** 27 },
  ])('drops an index of $bytes bytes after $days days', async ({ days, bytes }) => {
    const cacheDir = scratch();
    const old = join(cacheDir, 'old');
    fs.writeFileSync(old, '');
    fs.truncateSync(old, bytes);
    fs.utimesSync(old, 0, Date.now() / 1_000 - days * 86_400);
    await pack(imageWith(), { cacheDir });
    expect(fs.readdirSync(cacheDir)).toEqual([expect.stringMatching(/^\w{64}$/)]);
  });
});

describe('sending an image', () => {
  it.each([plain, gzipSync])('resumes, and later reads only the missing contents (%o)', async (compress) => {
    const host = createImageHost();
    const base = { z: { content: randomBytes(700_000) }, a: { content: randomBytes(700_000) } };
    const first = await pack({ ...imageWith([base]), compress });
    const all = await host.receive(first);
    fs.truncateSync(incomingFiles(host.inbox, first.source.list.hash).contents, 1_000_000);
    expect(await host.receive(await pack({ ...imageWith([base]), compress }))).toBe(all - 1_000_000);
    await host.install(first);

    const dir = scratch();
    const second = await pack({ ...imageWith([base, { page: 'new' }]), compress }, { tempDir: dir });
    expect(await host.receive(second)).toBeLessThan(2_000);
    await host.install(second);
    const kept = fs.readdirSync(dir).map((name) => fs.readFileSync(join(dir, name, 'contents'), 'utf8'));
    expect(kept).toEqual(compress === plain ? [] : ['new']);
    await second.done();
    expect(fs.readdirSync(dir)).toEqual([]);
  });

  it('lets a host compare the paths of `rehearse`, which start at WORKDIR', async () => {
    const host = createImageHost();
    const rehearse = ['db', '_image/none'];
    const digestWith = async (layer: TestLayer) => {
      const packed = await pack(imageWith([{ 'app/db/1.sql': '' }, layer], { WorkingDir: '/app' }), {
        spec: { rehearse },
      });
      await host.receive(packed);
      await host.install(packed);
      return digestPaths(host.base, packed.source.list.hash, rehearse);
    };
    const before = await digestWith({});
    expect(before.missing).toEqual(['_image/none']);
    expect(await digestWith({ 'app/page': '' })).toEqual(before);
    expect(await digestWith({ 'app/db/2.sql': '' })).not.toEqual(before);
  });
});

describe("an image's settings", () => {
  const accounts = {
    'store/passwd': 'root:x:0:0::/:\ntoor:x:0:0::/:\nnode:x:1000:50::/:',
    'etc/passwd': { link: '/store/passwd' },
    'etc/group': 'staff:x:50:\r\nweb:x:60:\r\n',
  };
  it.each([
    ['node', accounts, 'node:x:1000:50', false],
    ['1000', accounts, 'node:x:1000:50', false],
    ['77:web', accounts, 'app:x:77:60', false],
    ['toor', accounts, 'app:x:1001:1001', true],
    ['0:0', accounts, 'app:x:1001:1001', true],
    ['', {}, 'app:x:1000:1000', true],
    ['root', {}, 'app:x:1000:1000', true],
    ['65532', {}, 'app:x:65532:65532', false],
  ])('turn USER "%s" into an ordinary user with a name', async (User, layer, line, isSubstitute) => {
    const packed = await pack(imageWith([layer], { User }));
    const { user } = packed.settings;
    expect([`${user.name}:x:${user.uid}:${user.gid}`, user.isSubstitute]).toEqual([line, isSubstitute]);
    const etc = join(await unpack(packed), '_image/etc');
    expect(fs.readFileSync(join(etc, 'passwd'), 'utf8')).toMatch(new RegExp(`^${line}:`, 'm'));
    expect(fs.readFileSync(join(etc, 'group'), 'utf8')).toContain(`:x:${user.gid}:`);
  });

  it('have real paths, which exist in the release beside the mount points', async () => {
    const layer = { app: { link: '/srv/v1' }, 'srv/v1/public/a.js': '', 'etc/resolv.conf': { link: '/run/r' } };
    const config = {
      WorkingDir: '/app/',
      Env: ['A=1', 'A=b=c'],
      StopSignal: '3',
      ExposedPorts: { '80/tcp': {}, '53/udp': {} },
      Volumes: { '/app/storage/': {}, '/tmp': {}, '/cache/a': {}, '/uploads': {} },
    };
    const spec = { data: ['storage'], writable: ['_image/cache'], domain: ['a.test'], assets: { '/a': 'public' } };
    const packed = await pack(imageWith([layer], config), { spec });
    const places = { storage: '_image/srv/v1/storage', '_image/cache': '_image/cache', public: '_image/srv/v1/public' };
    expect(packed.settings).toMatchObject({
      workdir: '/srv/v1',
      env: { A: 'b=c' },
      stopSignal: 'SIGQUIT',
      exposed: [80],
      places,
    });
    expect(packed.notes).toEqual([]);
    const readOnly = await pack(imageWith([layer], config), { spec: { ...spec, imageReadOnly: true } });
    expect(readOnly.notes).toEqual([
      expect.stringContaining('/uploads is read-only. Write `data: [storage, /uploads]`'),
    ]);
    const top = join(await unpack(packed), '_image');
    for (const dir of ['srv/v1/storage', 'cache', 'proc', 'var/tmp', '.claudecluster/state'])
      expect(fs.readdirSync(join(top, dir))).toEqual([]);
    expect(fs.lstatSync(join(top, 'etc/resolv.conf')).isFile()).toBe(true);
  });

  it.each([false, true])('with the defaults (%s) decide whether it has /.dockerenv', async (hasDefaults) => {
    const packed = await pack(imageWith([{}]), { spec: hasDefaults ? { imageDefaults: [] } : {} });
    expect(fs.existsSync(join(await unpack(packed), '_image/.dockerenv'))).toBe(hasDefaults);
  });

  it.each(['missing', 'empty'])('fill %s data with the files and links of the image', async (before) => {
    const links = { theme: '/opt/thème 100%', up: '../../../../../../..', near: 'seed' };
    const layer = Object.entries(links).map(([name, link]) => ({ path: `a/storage/${name}`, link }));
    const packed = await pack(imageWith([layer, { 'a/storage/seed': 'one' }], { WorkingDir: '/a' }), {
      spec: { data: ['storage'] },
    });
    const release = await unpack(packed);
    const state = scratch();
    const storage = join(dataRoot(state), 'storage');
    if (before === 'empty') fs.mkdirSync(storage, { recursive: true });
    createData(state, packed.spec, release);
    expect(fs.readdirSync(join(release, '_image/a/storage'))).toEqual([]);
    expect(fs.readFileSync(join(storage, 'near'), 'utf8')).toBe('one');
    for (const [name, target] of Object.entries(links)) expect(fs.readlinkSync(join(storage, name))).toBe(target);
  });

  const key = String(generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));
  const files = { 'bin/sh': '#!', 'app/start': '#!', 'app/text': '', 'app/public/key': key };
  const shellForm = { Entrypoint: ['/bin/sh', '-c', './start'] };
  const assets = (dir: string) => ({ domain: ['a.test'], assets: { '/a': dir } });
  type Case = [NonNullable<TestImage['config']>, NonNullable<PackTestOptions['spec']>];

  it.each<[RegExp, ...Case]>([
    [/USER names ghost/, { User: 'ghost' }, {}],
    [/invalid value for its user/, { User: '4294967296' }, {}],
    [/has no command/, { Cmd: null }, {}],
    [/CMD: node cannot run.*PATH/, { Cmd: ['node'] }, {}],
    [/entrypoint: \/init cannot run/, { Entrypoint: ['/init'] }, {}],
    [/write \.\/start/, {}, { run: ['start'] }],
    [/chmod/, {}, { run: ['./text'] }],
    [/starts empty/, {}, { run: ['/tmp/a/tool'] }],
    [/WORKDIR \/tmp\/a/, { WorkingDir: '/tmp/a' }, {}],
    [/health.exec: curl/, shellForm, { health: { kind: 'exec', argv: ['curl'] } }],
    [/releaseCommand: .*shell form/, shellForm, { releaseCommand: ['./start'] }],
    [/text .* is not a directory/, {}, { data: ['text'] }],
    [/\/etc is a directory of the system/, {}, { data: ['_image/etc'] }],
    [/part of \/proc/, {}, { writable: ['_image/proc/a'] }],
    [/lies in \/app\/a of `writable`/, {}, { data: ['a/b'], writable: ['_image/app/a'] }],
    [/has the image's code/, {}, { data: ['_image/app'], imageDefaults: [] }],
    [/cannot be mounted/, { WorkingDir: '/my app' }, { data: ['a'] }],
    [/no files to serve/, {}, assets('dist')],
    [/whole WORKDIR/, {}, assets('_image/app')],
    [/private key \/app\/public\/key/, {}, assets('public')],
  ])('are refused with %s', async (expected, config, spec) => {
    expect(
      await refusalOf(imageWith([{ ...files, 'tmp/a/tool': '#!' }], { WorkingDir: '/app', ...config }), { spec }),
    ).toMatch(expected);
  });

  it.each<Case>([
    [shellForm, { health: { kind: 'exec', argv: ['sh'] } }],
    [shellForm, { run: ['sh'], image: { entrypoint: [] } }],
    [{ Entrypoint: ['sh', '-c', 'exec "$@"', '--'] }, { run: ['subcommand'] }],
    [{ Entrypoint: [''] }, { run: ['start'], env: { PATH: '/app' } }],
    [{ Cmd: null }, { run: ['$PROGRAM'] }],
  ])('%j suit the manifest %j', async (config, spec) => {
    expect((await pack(imageWith([files], config), { spec })).notes).toEqual([]);
  });
});
