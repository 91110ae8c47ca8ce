import { generateKeyPairSync } from 'node:crypto';
import { afterAll, describe, expect, it } from 'vitest';
import { imageWith, pack } from '../../../test/support/pack-image.ts';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterError } from '../../errors.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import type { PrivateFile } from '../../ports/smoke.ts';
import type { ReleaseSource } from '../../release/list.ts';
import { privateFilesList } from '../../services/private-files.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { packService } from '../pack.ts';
import { packBuilt } from './pack-built.ts';

const root = tempDir('private-files');
afterAll(() => removeDir(root));

type Files = Record<string, string | Buffer>;
const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const key = String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
const app = 'name: shop\ndomain: example.com\nrun: server\n';
const site = 'name: shop\ndomain: example.com\nstatic: .\n';

function listedIn({ source }: { source: ReleaseSource }): string[] {
  const entry = source.list.entries.find(({ path }) => path === privateFilesList);
  const place = entry && source.locate(entry);
  const files: PrivateFile[] = place && 'content' in place ? JSON.parse(place.content.toString()) : [];
  return files.map(({ path, kind, secret }) => `${path} ${secret ?? kind}`);
}

const refusal = ({ message, detail }: ClusterError): string => `${message} | ${detail.next}`;
const project = (manifest: string, files: Files): string =>
  writeProject(root, { 'claudecluster.yaml': manifest, ...files });
const packed = (manifest: string, files: Files) =>
  packService({ path: project(manifest, files), env: {} }).then(listedIn, refusal);

function built(manifest: string, files: Files) {
  const spec = { v: 2, ...parseManifest(manifest), version: '1', built: { arch: 'x64' } };
  const order = { spec, recipe: {}, hosts: [], bytesMax: 2 ** 30 } as unknown as BuildOrder;
  const buildSecrets = new Map([['TOKEN', 'hunter2hunter2']]);
  return packBuilt(project(manifest, files), order, '', { cacheDir: null, buildSecrets }).then(listedIn, refusal);
}

describe('a directory', () => {
  it.each<[string, string | Buffer, string]>([
    ['.env.production', 'A=b', 'env'],
    ['config/prod.env', '# a\nexport A=b', 'env'],
    ['tls/server.txt', key, 'key'],
    ['tls/server.der', privateKey.export({ type: 'pkcs8', format: 'der' }), 'key'],
    ['config/master.key', '0123456789abcdef', 'login'],
    ['secrets.json', '{"token": "not-a-real-one"}', 'settings'],
  ])('lists %s for the hosts', async (path, content, kind) => {
    expect(await packed(app, { [path]: content })).toEqual([`${path} ${kind}`]);
  });

  it('lists no examples, public keys, translations, textures or files of packages', async () => {
    const files = {
      '.env.example': 'A=b',
      '.env.local': '# nothing',
      'jwt.key': publicKey.export({ type: 'spki', format: 'pem' }),
      'docs.html': `-----BEGIN PRIVATE KEY-----\n${'A'.repeat(64)}\n-----END PRIVATE KEY-----`,
      'en/credentials.json': '{"password": "Password", "token": "Your API token"}',
      'studio.env': Buffer.from('\x86\x16\0\0\na=b'),
      'node_modules/a/key.pem': key,
    };
    expect(await packed(app, files)).toEqual([]);
  });

  it('is refused if `static` or `assets` would publish variables, until a line decides', async () => {
    const files = { 'index.html': '', 'www/prod.env': 'A=b', '.env.production': 'A=b' };
    for (const manifest of [site, `${app}assets: {/www: www}`])
      expect(await packed(manifest, files)).toMatch(/download www\/prod\.env.*`\/www\/prod\.env`.*`!\/www\/prod\.env`/);
    for (const line of ['/www/prod.env', '!/www/prod.env'])
      expect(await packed(site, { ...files, '.claudeclusterignore': line })).toEqual([]);
  });
});

describe("a build's secret", () => {
  const files = { 'index.html': '', 'server/a.js': 'hunter2hunter2', 'public/js/b.js': 'x = "hunter2hunter2"' };

  it('is listed with each file that has it, the likely public ones first', async () => {
    expect(await built(app, files)).toEqual(['public/js/b.js TOKEN', 'server/a.js TOKEN']);
  });

  it.each([site, `${app}assets: {/js: public/js}`])('fails the build of %j, without its value', async (manifest) => {
    const text = await built(manifest, files);
    expect(text).toMatch(
      /download public\/js\/b\.js, which has the build's secret TOKEN.*from `buildSecrets` to `env`/,
    );
    expect(text).not.toContain('hunter2');
  });
});

describe('an image', () => {
  const spec = { domain: ['example.com'] };

  it("lists the private files anywhere, but not the system's or deleted ones, and has no note", async () => {
    const web = { 'srv/www/.env': 'A=b', 'srv/www/.git/HEAD': 'ref: a', 'srv/www/.ssh/id': key, 'app/.env': 'A=c' };
    const others = { 'etc/ssl/private/a.key': key, 'usr/lib/python3/test/a.pem': key, 'root/.npmrc': 'fund=false' };
    const image = await pack(imageWith([{ ...web, ...others }, { 'app/.wh..env': '' }]), { spec });
    expect(listedIn(image)).toEqual(['/srv/www/.env env', '/srv/www/.git/HEAD git', '/srv/www/.ssh/id key']);
    expect(image.notes.join()).not.toContain('.env');
  });

  it('is refused if `assets` would publish variables', async () => {
    const options = { spec: { ...spec, assets: { '/a': 'www' } } };
    const image = imageWith([{ 'app/www/prod.env': 'A=b' }], { WorkingDir: '/app' });
    await expect(pack(image, options)).rejects.toThrow('visitors could download /app/www/prod.env');
  });
});
