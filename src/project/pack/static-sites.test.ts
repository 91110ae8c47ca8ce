import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterError } from '../../errors.ts';
import type { ReleaseSource } from '../../release/list.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { parseManifest, parseVariants } from '../manifest/manifest.ts';
import { packService } from '../pack.ts';
import { packBuilt } from './pack-built.ts';

const root = tempDir('static-sites');
afterAll(() => removeDir(root));

type Files = Record<string, string | Buffer>;
const named = 'name: site\ndomain: example.com\n';
const [site, app] = [`${named}static: dist\n`, `${named}run: node server.js\n`];
const withAssets = `${app}assets: {/assets: dist}\n`;
const page = { 'dist/index.html': 'hello' };
const describeError = ({ message, detail }: ClusterError): string => [message, detail.seen, detail.next].join(' | ');
const filesOf = ({ list }: ReleaseSource): string[] =>
  list.entries
    .filter(({ kind, path }) => kind === 'file' && !path.startsWith('.claudecluster/'))
    .map(({ path }) => path);

function pack(manifest: string, files: Files, links: Record<string, string> = {}): ReturnType<typeof packService> {
  const path = writeProject(root, { 'claudecluster.yaml': manifest, ...files });
  for (const [name, target] of Object.entries(links)) symlinkSync(target, join(path, name));
  return packService({ path, env: {} });
}

const outcomeOf = (...given: Parameters<typeof pack>): Promise<string> =>
  pack(...given).then(({ notes }) => ['packed', ...notes].join(' '), describeError);

it('directories, prefixes and redirected names are read as people type them', () => {
  const text = `${named}static: {dir: ./dist/, fallback: /200.html}\nredirect: WWW.Bücher.example\ncompress: Yes
assets:\n  /assets/: dist\\assets\n  _app/*: .\\dist\\_app\\`;
  expect(parseManifest(text)).toMatchObject({
    static: { dir: 'dist', fallback: '200.html' },
    health: { path: '/200.html' },
    assets: { '/assets': 'dist/assets', '/_app': 'dist/_app' },
    redirect: ['www.xn--bcher-kva.example'],
    compress: true,
  });
  expect(parseManifest(`${app}assets: {}\nredirect: []\ncompress: false`)).toEqual(parseManifest(app));
});

it.each([
  [`${site}run: node a.js`, 'a command or `static`, but not both'],
  [`${site}processes: {web: node a.js}`, 'a command or `static`, but not both'],
  [`${site}unit: shop`, 'for files beside the unit'],
  [`${site}port: 8000\nsocket: true`, 'no `socket`'],
  ['name: site\nstatic: dist', 'or a `port`'],
  [`${named}static: ../dist`, 'inside the project'],
  [`${named}static: true`, 'one directory'],
  [`${site}data: [dist]`, 'outside `data`'],
  [`${app}assets: {/: dist}`, 'for a whole site'],
  [`${app}assets: {/a: dist/..}`, "the application's code"],
  [`${app}assets: {/a: a, /a/b: b}`, 'none inside another'],
  [`${app}redirect: [Example.com]`, 'but not both'],
  [`${app}redirect: {/old: /new}`, 'only names'],
  ['name: site\nrun: a\ncompress: true', '`domain` as well'],
])('the manifest %j is refused with advice', async (text, advice) => {
  expect(await outcomeOf(text, page)).toContain(advice);
});

it.each([
  [{}, null],
  [{ run: ['node'] }, 'static'],
  [{ port: 80, socket: true }, 'static'],
  [{ data: ['dist'] }, 'static'],
  [{ assets: { '/a': '.' } }, 'assets'],
  [{ assets: { '/a': 'uploads/a' }, data: ['uploads'] }, 'assets'],
])('a host judges a static site with %j as the client does', (change, field) => {
  expect(invalidSpecField({ v: 2, version: '1', ...parseManifest(site), ...change })).toBe(field);
});

it('an environment never inherits `redirect`, and inherits `assets` and `compress` only with a domain', () => {
  const [, local, staging] = parseVariants(`${site}redirect: www.example.com\nassets: {/a/: a}\ncompress: true
environments:
  local: {port: 8000}
  staging: {domain: s.example.com, static: {fallback: index.html}, assets: {/a: b}}`).map(({ manifest }) => manifest);
  expect(local?.redirect ?? local?.assets ?? local?.compress ?? staging?.redirect).toBeUndefined();
  expect(staging).toMatchObject({
    static: { dir: 'dist', fallback: 'index.html' },
    assets: { '/a': 'b' },
    compress: true,
  });
});

it('a static site uploads only its directory, even if git ignores it, unless it also runs a command', async () => {
  const files = {
    ...page,
    '.gitignore': 'dist',
    '.env': 'A=1',
    'package.json': '{"dependencies":{"a":"1"}}',
    'distant/a': '',
  };
  const { source, notes } = await pack(site, files);
  expect([filesOf(source), notes]).toEqual([['claudecluster.yaml', 'dist/index.html'], []]);
  expect(filesOf((await pack(`${site}afterCommand: purge`, files)).source)).toContain('package.json');
});

it.each<[string, Files, string]>([
  [site, { 'build/index.html': '' }, 'dist does not exist |  | did you mean build?'],
  [site, { 'package.json': '{"scripts":{"build":"vite build"}}' }, 'run `npm run build` first'],
  [site, { 'dist/.gitkeep': '' }, 'has no files to serve'],
  [site, { dist: '' }, 'dist is a file'],
  [site, { ...page, '.claudeclusterignore': 'dist' }, 'are ignored'],
  [site, { 'dist/shop/browser/index.html': '' }, 'did you mean dist/shop/browser?'],
  [site, { 'dist/a b.pdf': '' }, 'write `health: /a%20b.pdf`'],
  [`${site}health: /a.pdf`, { 'dist/a.pdf': '' }, 'packed'],
  [`${named}static: {dir: dist, fallback: app.html}`, page, 'dist has no app.html'],
  [`${named}static: .`, { 'index.html': '', 'package.json': '{}' }, 'packed `static` also publishes package.json'],
  [`${site}assets: {/_astro: dist/_astro}`, page, 'packed `assets` names dist/_astro'],
  [withAssets, { 'client/dist/a.js': '' }, 'did you mean client/dist?'],
  [withAssets.replace('server', 'dist/server'), { 'dist/server.js': '' }, 'would publish the program dist/server.js'],
])('packing %j with the files %j says what to do', async (manifest, files, expected) => {
  expect(await outcomeOf(manifest, files)).toContain(expected);
});

it('a manifest with another name is not among the files of a static site', async () => {
  const cwd = writeProject(root, { 'live.yaml': `${named}static: .`, 'index.html': '' });
  const { source } = await packService({ cwd, path: '.', manifest: 'live.yaml', env: {} });
  expect(filesOf(source)).toEqual(['claudecluster.yaml', 'index.html']);
});

it('a served directory is never a link, and a link out of it gets a note', async () => {
  expect(await outcomeOf(withAssets, {}, { dist: '.' })).toContain('dist is a link to . |  | copy the public files');
  expect(await outcomeOf(site, { 'out/index.html': '' }, { dist: 'out' })).toContain('write out instead');
  const links = { 'dist/in': 'index.html', 'dist/out': '../claudecluster.yaml' };
  expect(await outcomeOf(site, page, links)).toContain('out of its directory: dist/out.');
});

const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const pem = String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
const block = (kind: string, body: string): string => `-----BEGIN ${kind}-----\n${body}\n-----END ${kind}-----`;
/** A packet with an RSA key of version 4, and the start of the next packet. */
const pgp = (header: string, sizeBytes: number, next: string): Buffer =>
  Buffer.concat([Buffer.from(`${header}046b00000001`, 'hex'), randomBytes(sizeBytes - 6), Buffer.from(next, 'hex')]);

it.each(
  Object.entries({
    'vendor/logo.png': pem,
    'bundle.js': `${'let a;'.repeat(300_000)}${JSON.stringify(pem)}`,
    'joined.js': pem.replaceAll('\n', '\\n" +\n"'),
    'utf16.txt': Buffer.from(`\ufeff${pem}`, 'utf16le'),
    der: privateKey.export({ type: 'sec1', format: 'der' }),
    encrypted: privateKey.export({ type: 'sec1', format: 'pem', cipher: 'aes-128-cbc', passphrase: 'secret' }),
    'short.gpg': pgp('9458', 88, 'b4'),
    'long.gpg': pgp('950558', 1368, 'b4'),
    'short.pgp': pgp('c558', 88, 'c2'),
    'long.pgp': pgp('c5c498', 1368, 'cd'),
    asc: block('PGP PRIVATE KEY BLOCK', pgp('950558', 1368, 'b4').toString('base64')),
    ppk: 'PuTTY-User-Key-File-3: ssh-ed25519\r\nEncryption: none\r\nPrivate-Lines: 1\r\nAAAA',
    p12: Buffer.concat([Buffer.from('3082010002010330', 'hex'), randomBytes(252)]),
    id: block(
      'OPENSSH PRIVATE KEY',
      Buffer.concat([Buffer.from('openssh-key-v1'), randomBytes(220)]).toString('base64'),
    ),
  }),
)('a served directory with a private key in %s is refused', async (name, content) => {
  for (const manifest of [site, withAssets])
    expect(await outcomeOf(manifest, { ...page, [`dist/${name}`]: content })).toContain(
      `: dist/${name} has a private key |`,
    );
});

it("a library's PEM header, a shortened example and a public key may be served", async () => {
  const files = {
    'dist/jose.js': block('PRIVATE KEY', `";const digits="${randomBytes(48).toString('base64')}",end="`),
    'dist/manual.html': block('PRIVATE KEY', pem.split('\n')[1] ?? ''),
    'dist/keyring.gpg': pgp('99018d', 397, 'b4'),
    'dist/model.bin': pgp('9458', 88, '00'),
    'dist/public.der': publicKey.export({ type: 'spki', format: 'der' }),
  };
  expect(await outcomeOf(site, { ...page, ...files })).toMatch(/^packed/);
});

it('a build in a workspace gets the same checks, and releases neither node_modules nor Node.js', async () => {
  const build = async (files: Files, output?: string): Promise<string[] | string> => {
    const installed = { 'node_modules/a/a.js': '', '.claudecluster-node/bin/node': '' };
    const dir = writeProject(root, {
      ...installed,
      'web/claudecluster.yaml': site,
      'web/dist/index.html': '',
      ...files,
    });
    const built = { arch: 'x64', ...(output && { output: `web/${output}` }) };
    const spec = { v: 2 as const, version: '1', ...parseManifest(site), workspace: 'web', built };
    const recipe = { secrets: [], timeoutMs: 1_000, ...(output && { output }) };
    const order = { id: 'a', recipe, source: '', spec, hosts: [], bytesMax: 1 << 30 };
    return packBuilt(dir, order, '').then(({ source }) => filesOf(source), describeError);
  };
  expect(await build({})).toEqual(['web/claudecluster.yaml', 'web/dist/index.html']);
  expect(await build({ 'web/dist/key': pem })).toContain('web/dist/key has a private key');
  expect(await build({}, 'dist')).toContain('did you mean `static: .`?');
});
