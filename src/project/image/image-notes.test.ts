import { describe, expect, it } from 'vitest';
import type { TestImage } from '../../../test/support/images.ts';
import { imageWith, type PackTestOptions, pack } from '../../../test/support/pack-image.ts';
import { parseManifest } from '../manifest/manifest.ts';

const passwd = 'root:x:0:0:root:/root:/bin/sh\ndaemon:x:1:1::/usr/sbin:/bin/sh\nweb:x:4321:4321::/home/web:/bin/sh\n';

interface Case {
  files?: string[];
  config?: TestImage['config'];
  /** Further lines of the manifest. */
  lines?: string;
}

async function notesOf({ files = [], config = {}, lines = '' }: Case, options: PackTestOptions = {}): Promise<string> {
  const layer = { 'etc/passwd': passwd, ...Object.fromEntries(files.map((path) => [path, 'text'])) };
  const spec = parseManifest(`name: shop\nimage: {archive: shop.tar}\n${lines}`);
  return (await pack(imageWith([layer], { User: 'web', ...config }), { ...options, spec })).notes.join('\n');
}

describe("the note about the home of an image's user", () => {
  const browser = 'home/web/.cache/browser';

  it.each<[string, Case, string]>([
    ['a browser', { files: [browser] }, 'write `env: {HOME: /home/web}`.'],
    ['a numeric user', { files: [browser], config: { User: '4321:0' } }, '~/.cache in'],
    ['root', { files: ['root/.cache/browser'], config: { User: '' } }, '{HOME: /root}`'],
    ["root's ENV HOME", { files: ['config/a'], config: { User: 'root', Env: ['HOME=/config'] } }, '{HOME: /config}'],
    ['the WORKDIR', { files: [browser, 'home/web/a.js'], config: { WorkingDir: '/home/web' } }, 'find ~/.cache in'],
    ['other variables', { files: [browser], lines: 'env: {A: b}' }, 'add `HOME: /home/web` to `env`.'],
    ['data in it', { files: ['home/web/.local/tool'], lines: 'data: [/home/web/.n8n]' }, '~/.n8n'],
    ['data that is the home', { lines: 'data: [/home/web]' }, 'write `env: {HOME: /home/web}`.'],
  ])('has the line to write for %s', async (_, image, expected) => {
    expect(await notesOf(image)).toContain(expected);
  });

  it.each<[string, Case]>([
    ['the skeleton', { files: ['home/web/.profile', 'home/web/.config/a', 'etc/skel/.config/a'] }],
    ['an application below the home', { files: ['home/web/app/a.js'], config: { WorkingDir: '/home/web/app' } }],
    ["another user's home", { files: ['root/.cache/pip'] }],
    ['a directory of the system', { files: ['usr/sbin/tool'], config: { User: 'daemon' } }],
    ['ENV HOME', { files: [browser], config: { Env: ['HOME=/home/web'] } }],
    ['HOME in the manifest', { files: [browser], lines: 'env: {HOME: /.claudecluster/state}' }],
  ])('is absent for %s', async (_, image) => {
    expect(await notesOf(image)).toBe('');
  });
});

describe('the note about files in temporary directories', () => {
  it('names those that an application may read', async () => {
    const files = ['tmp/site/index.html', 'var/tmp/model.bin', 'run/keeper/settings.ini'];
    expect(await notesOf({ files })).toContain(
      'will not find /run/keeper/settings.ini, /tmp/site/index.html and /var/tmp/model.bin,',
    );
  });

  it('names a file in a cache that the image has configured', async () => {
    const config = { Env: ['MODELS=/tmp/model-cache'] };
    expect(await notesOf({ files: ['tmp/model-cache/a.bin'], config })).toContain('/tmp/model-cache/a.bin');
  });

  it('names a file under `writable`, which the temporary directory hides', async () => {
    expect(await notesOf({ files: ['tmp/site/a'], lines: 'writable: [/tmp/site]' })).toContain('/tmp/site/a');
  });

  it.each<[string, Case]>([
    ['caches', { files: ['tmp/node-compile-cache/v22/a', 'tmp/v8-compile-cache-0/a', 'tmp/hsperfdata_root/7'] }],
    ['the inputs of a build', { files: ['tmp/requirements.txt', 'tmp/tool.tar.gz', 'tmp/yarn--17-0.3/node'] }],
    ['the state of a system', { files: ['run/systemd/container', 'run/blkid/blkid.tab', 'run/nginx.pid'] }],
    ['a cache in TMPDIR', { files: ['tmp/node-compile-cache/a'], config: { Env: ['TMPDIR=/tmp'] } }],
    ['`data`, which gets the files', { files: ['tmp/site/a'], lines: 'data: [/tmp/site]' }],
  ])('is absent for %s', async (_, image) => {
    expect(await notesOf(image)).toBe('');
  });
});
