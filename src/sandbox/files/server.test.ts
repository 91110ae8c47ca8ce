import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  mkdirSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { Agent, type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { describe, expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { orElse } from '../../base/files.ts';
import { linesOf, parseHeaders, parseRedirects } from '../../project/pack/rule-syntax.ts';
import { assetsHeader } from '../../services/assets.ts';
import { rulesFile } from '../../services/site-rules.ts';
import { createAssetsResolver } from './assets.ts';
import { FileCache } from './cache.ts';
import { findFile } from './find.ts';
import type { Resolver } from './respond.ts';
import { createFileServer } from './server.ts';
import { createSiteResolver } from './site.ts';

type Files = Record<string, string | Buffer>;
const html = { accept: 'text/html,*/*;q=0.8' };
const gzip = { 'accept-encoding': 'gzip, br' };
const script = '0123456789'.repeat(100);

function write(files: Files, dir = tempDir('files')): string {
  for (const [name, content] of Object.entries(files)) {
    const path = join(dir, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, content);
    renameSync(`${path}.new`, path);
    utimesSync(path, 1, 1);
  }
  return dir;
}

async function serve(resolver: Resolver) {
  const { server, stop } = createFileServer(resolver);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const at = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  const agent = new Agent({ keepAlive: true });
  const open = async (path: string, headers: OutgoingHttpHeaders = {}, method = 'GET'): Promise<IncomingMessage> =>
    (await once(request({ ...at, agent, path, headers, method }).end(), 'response'))[0];
  const get = async (...asked: Parameters<typeof open>): Promise<Record<string, string>> => {
    const response = await open(...asked);
    const bytes = await buffer(response);
    const body = response.headers['content-encoding'] && bytes.length > 0 ? gunzipSync(bytes) : bytes;
    return { ...(response.headers as object), says: `${response.statusCode} ${body}`.trim() };
  };
  const says = async (...asked: Parameters<typeof open>) => (await get(...asked)).says;
  return { server, stop, at, open, get, says };
}
const site = (files: Files, fallback?: string) => serve(createSiteResolver(write(files), '.', fallback));

describe('a static site', () => {
  it('has index files, pages without extension, Unicode names and 404.html', async () => {
    const odd = { 'cafe\u0301 100%#.txt': 'cafe' };
    const { says } = await site({ 'index.html': 'home', 'a.html': 'a', 'a/b.html': 'b', '404.html': 'lost', ...odd });
    const answers = await Promise.all(['/?x=/..', '/a', '/a/b', '/b/'].map((path) => says(path)));
    expect(answers).toEqual(['200 home', '200 a', '200 b', '404 lost']);
    expect(await says('/caf%C3%A9%20100%25%23.txt', { range: 'bytes=1-' })).toBe('206 afe');
    expect(await says(`/${'x'.repeat(5000)}`, { range: 'bytes=1-', 'if-none-match': '*' })).toBe('404 lost');
  });

  it('redirects to a directory with the query, and never to another host', async () => {
    const { get } = await site({ 'other.test/index.html': '' });
    for (const path of ['/other.test', '//other.test', '/%2Fother.test'])
      expect((await get(`${path}?a=%20`)).location).toBe('/other.test/?a=%20');
  });

  it('redirects /about/ to the page about.html', async () => {
    expect((await (await site({ 'about.html': '' })).get('/about/?a')).location).toBe('/about?a');
  });

  it('recognises an image without an extension, but never a page', async () => {
    const { get } = await site({ 'opengraph-image': Buffer.from('89504e470d0a1a0a', 'hex'), page: '<html>' });
    expect((await get('/opengraph-image'))['content-type']).toBe('image/png');
    expect((await get('/page'))['content-type']).toBe('application/octet-stream');
  });

  it('sends the whole file for a longer suffix range', async () => {
    const { says } = await site({ a: 'abc', empty: '' });
    expect(await says('/a', { range: 'bytes=-9' })).toBe('206 abc');
    expect(await says('/empty', { range: 'bytes=-9' })).toBe('200');
  });

  it('neither serves nor applies the rule files of an older release', async () => {
    const { says } = await site({ _headers: '', 'a/_headers': '', 'netlify.toml': '', _redirects: '/old /new' });
    for (const path of ['/_headers', '/a/%5Fheaders', '/netlify.toml', '/_redirects', '/old'])
      expect(await says(path)).toBe('404 Not Found');
  });

  it('has a fallback only for pages', async () => {
    const { get, says } = await site({ 'index.html': 'app', '404.html': 'lost' }, '/index.html');
    for (const path of ['/cart', '/users/j.doe']) expect(await says(path)).toBe('200 app');
    expect(await says('/sites/example.org', html)).toBe('200 app');
    for (const path of ['/.env', '/.well-known/a']) expect(await says(path, html)).toBe('404 lost');
    const others = [get('/a.js', html), get('/a.css'), get('/a.png'), get('/a', { 'sec-fetch-dest': 'script' })];
    for (const answer of await Promise.all(others))
      expect(answer).toMatchObject({ says: '404 Not Found', 'cache-control': 'no-store' });
  });

  it('hides dotfiles, manifests and links to them or out of the directory', async () => {
    const hidden = [
      '.env',
      '.claudecluster/version.json',
      '.well-known/.a',
      'claudecluster.yaml',
      'a/ClaudeCluster.staging.yml~',
    ];
    const top = write({ 'dist-data/a': 'secret', 'dist/.well-known/a': 'public' });
    const dist = write(Object.fromEntries(hidden.map((name) => [name, 'secret'])), join(top, 'dist'));
    const links = { data: '../dist-data', env: '.env', loop: 'loop', good: '.well-known/a', '.link': 'good' };
    for (const [name, target] of Object.entries(links)) symlinkSync(target, join(dist, name));
    const { says } = await serve(createSiteResolver(top, 'dist'));
    for (const name of [...hidden, '%2Eenv', 'data/a', 'env', 'loop', '.link'])
      expect(await says(`/${name}`), name).toBe('404 Not Found');
    for (const path of ['/../dist-data/a', '/%2e%2e%2fdist-data/a', '/..%5Ca', '/good%00', '/%E0', '*'])
      expect(await says(path), path).toBe('400 Bad Request');
    for (const path of ['/good', '/.well-known/a']) expect(await says(path)).toBe('200 public');
    expect(() => createSiteResolver(dist, 'data')).toThrow('data is a link');
  });

  it('does not start without its directory or its fallback', () => {
    const top = write({ 'dist/a': '' });
    expect(() => createSiteResolver(top, './out')).toThrow('the release has no directory out. Set `static`');
    expect(() => createSiteResolver(top, './dist', '/app.html')).toThrow('no public file dist/app.html');
  });
});

describe('the file server', () => {
  it('tags a file by its content, even at equal size and time', async () => {
    const dir = write({ a: 'one', 'assets/a-BxK3a9_f.js': 'one' });
    const { get, says } = await serve(createSiteResolver(dir, '.'));
    const { etag, ...rest } = await get('/a');
    expect(rest).toMatchObject({ 'cache-control': 'no-cache', 'x-content-type-options': 'nosniff' });
    expect(await get('/assets/a-BxK3a9_f.js')).toMatchObject({
      etag,
      'cache-control': expect.stringContaining('immutable'),
    });
    expect(await says('/a', { 'if-none-match': `"x", W/${etag}` })).toBe('304');
    write({ a: 'two' }, dir);
    expect(await says('/a', { 'if-none-match': etag })).toBe('200 two');
  });

  it('answers ranges, HEAD and other methods', async () => {
    const { get, says } = await site({ 'a.js': script });
    const head = await get('/a.js', {}, 'HEAD');
    expect(head).toMatchObject({ says: '200', 'content-length': '1000' });
    const part = await get('/a.js', { ...gzip, range: 'bytes=2-4', 'if-range': head.etag });
    expect([part.says, part['last-modified']]).toEqual(['206 234', undefined]);
    const { etag } = await get('/a.js', gzip);
    expect(await says('/a.js', { range: 'bytes=2-4', 'if-range': etag })).toBe(`200 ${script}`);
    expect(await get('/a.js', { range: 'bytes=5000-' })).toMatchObject({
      'content-range': 'bytes */1000',
      'cache-control': 'no-store',
    });
    expect(await says('/a.js', { 'if-match': '"x"' })).toBe('412 Precondition Failed');
    expect(await get('/a.js', {}, 'POST')).toMatchObject({ says: '405 Method Not Allowed', allow: 'GET, HEAD' });
  });

  it.each([
    ['br, GZIP ; q=0.5', 'gzip'],
    ['*', 'gzip'],
    ['gzip;q=0, *', undefined],
    ['gzip;q=0.1, identity', undefined],
    ['', undefined],
  ])('answers Accept-Encoding "%s" with the encoding %s', async (accepted, encoding) => {
    const answer = await (await site({ 'a.js': script })).get('/a.js', { 'accept-encoding': accepted });
    expect([answer['content-encoding'], answer.vary, answer.says]).toEqual([
      encoding,
      'Accept-Encoding',
      `200 ${script}`,
    ]);
  });

  it('compresses a large file as a stream', async () => {
    const answer = await (await site({ 'a.js': script.repeat(9000) })).get('/a.js', gzip);
    expect([answer['content-encoding'], answer['transfer-encoding'], answer.says?.length]).toEqual([
      'gzip',
      'chunked',
      9_000_004,
    ]);
  });

  it('sends a large file and its ranges unchanged to a slow client', async () => {
    const film = randomBytes(12e6);
    const { open } = await site({ 'a.mp4': film });
    const [whole, part] = [await open('/a.mp4'), await open('/a.mp4', { range: 'bytes=70001-9000000' })];
    expect((await buffer(part)).equals(film.subarray(70_001, 9_000_001))).toBe(true);
    expect((await buffer(whole)).equals(film)).toBe(true);
  });

  it.each(['the client leaves', 'the file shrinks'])('ends a download and closes the file if %s', async (event) => {
    const dir = write({ 'a.mp4': Buffer.alloc(40e6) });
    const path = realpathSync(join(dir, 'a.mp4'));
    const isOpen = (): boolean =>
      readdirSync('/proc/self/fd').some((fd) => orElse(() => readlinkSync(`/proc/self/fd/${fd}`), '') === path);
    const response = await (await serve(createSiteResolver(dir, '.'))).open('/a.mp4');
    expect(isOpen()).toBe(true);
    if (event === 'the client leaves') response.destroy();
    else {
      truncateSync(path, 1e6);
      await expect(buffer(response)).rejects.toThrow('aborted');
    }
    await expect.poll(isOpen, { timeout: 5_000 }).toBe(false);
  });

  it('counts the bodies of slow clients against its memory, and forgets a failed read', async () => {
    const dir = write({ a: Buffer.alloc(400_000), b: Buffer.alloc(400_000) });
    const find = (name: string) => findFile([dir], name) ?? expect.unreachable();
    const [cache, a, b] = [new FileCache(500_000), find('/a'), find('/b')];
    const use = async (): Promise<void> => {};
    expect(await cache.lend(a, 'identity', async () => expect(await cache.lend(b, 'identity', use)).toBe(false))).toBe(
      true,
    );
    rmSync(b.path);
    await expect(cache.lend(b, 'identity', use)).rejects.toThrow('ENOENT');
    write({ b: '' }, dir);
    expect(await cache.lend(b, 'identity', use)).toBe(true);
  });

  it('finishes a slow download when it stops, and does not wait for a client that has left', async () => {
    const { server, stop, open, at } = await site({ 'a.wasm': randomBytes(7 << 20) });
    const gone = connect(at);
    gone.write('GET /a.wasm HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(3));
    await once(gone, 'data');
    gone.destroy();
    const response = await open('/a.wasm', gzip);
    const closed = once(server, 'close');
    stop();
    expect(gunzipSync(await buffer(response)).length).toBe(7 << 20);
    await closed;
  });
});

it("the assets server prefers the client's release, and follows the index at once", async () => {
  const [one, two] = ['1'.repeat(64), '2'.repeat(64)];
  const root = tempDir('assets');
  const keep = (...releases: string[]) =>
    write({ 'shop/index.json': JSON.stringify(releases.map((release) => ({ release, prefixes: ['/assets'] }))) }, root);
  write({ 'assets/logo.svg': 'one', 'assets-more/a': '' }, join(root, 'shop', one));
  write({ 'assets/logo.svg': 'two', 'assets/a-BxK3a9_f.js': 'new' }, join(root, 'shop', two));
  const { says } = await serve(createAssetsResolver(root));
  const load = (named: string) =>
    Promise.all(['/assets/logo.svg', '/assets/a-BxK3a9_f.js'].map((path) => says(path, { [assetsHeader]: named })));
  const missing = '404 Not Found';
  keep(one);
  expect(await load(`shop/${one}`)).toEqual(['200 one', missing]);
  keep(...[...'3456789a'].map((digit) => digit.repeat(64)), two, one);
  expect(await load(`shop/${one}`)).toEqual(['200 one', '200 new']);
  expect(await load('shop/-')).toEqual([missing, '200 new']);
  for (const named of ['', '../shop', `blog/${one}`]) expect(await load(named)).toEqual([missing, missing]);
  expect(await says('/assets-more/a', { [assetsHeader]: `shop/${one}` })).toBe(missing);
});

function rules(redirects: string, headers = ''): Files {
  const skip = (_: unknown, reason: string): never => expect.unreachable(reason);
  return {
    [rulesFile]: JSON.stringify({
      headers: parseHeaders(linesOf(headers), skip),
      redirects: parseRedirects(linesOf(redirects), skip, () => true),
    }),
  };
}

describe("a site's rules", () => {
  const pages = { 'index.html': 'home', 'a.html': 'a', 'help/index.html': 'help', 'a.js': script };

  it.each([
    ['/old /new', '/old/?q=$&', '301 /new?q=$&'],
    ['/old /new#top 302\n/old /later', '/old?q', '302 /new?q#top'],
    ['/old /new?a=1', '/old?q', '301 /new?a=1'],
    [
      '/n/:year/:y/* https://b.test:8443/:y-:year/:splat 308',
      '/n/1/2/c%20d/e/',
      '308 https://b.test:8443/2-1/c%20d/e/',
    ],
    ['/n/* /m/:splat', '/n', '301 /m/'],
    ['/n/* /m/:splat', '/news', '404 Not Found'],
    ['/n* /:splat', '/n/b.test/%0D%0A', '301 /b.test/%0D%0A'],
    ['/café(1) /thé', '/caf%C3%A9(1)', '301 /th%C3%A9'],
    ['/a /new', '/a', '200 a'],
    ['/a /new 301!', '/a', '301 /new'],
    ['/help /help/ 301!', '/help/', '200 help'],
    ['/* /index.html 200', '/cart/1', '200 home'],
    ['/* /index.html 200', '/help', '301 /help/'],
    ['/* /index.html 200', '/lost.js', '404 Not Found'],
    ['/* /index.html 200', '/_redirects', '404 Not Found'],
    ['/v1/* /:splat 200', '/v1/help', '200 help'],
    ['/v1/* /:splat 200', `/v1/${rulesFile}`, '404 Not Found'],
    ['/de/* /a.html 404', '/de/x', '404 a'],
    ['/a.html /none 410!', '/a', '410 Gone'],
  ])('%j answers %s with %s', async (redirects, path, expected) => {
    const { says = '', location } = await (await site({ ...pages, ...rules(redirects) })).get(path);
    expect(location ? `${says.slice(0, 3)} ${location}` : says).toBe(expected);
  });

  it('do not apply to the default health check, which a visitor cannot imitate', async () => {
    const { says } = await site({ ...pages, ...rules('/* https://b.test 302!') });
    const check = { 'user-agent': 'claudecluster' };
    expect(await says('/', check)).toBe('200 home');
    const others = [says('/'), says('/a', check), says('/', { ...check, 'x-forwarded-for': '192.0.2.1' })];
    expect(await Promise.all(others)).toEqual(Array(3).fill('302 Found'));
  });

  it('add headers to every kind of response, but let no error be cached', async () => {
    const headers = '/*\n Link: a\n Cache-Control: private\n/*.js\n Link: b\n Vary: Origin\n Cache-Control: max-age=9';
    const { get } = await site({ ...pages, ...rules('', `${headers}\n/a\n Content-Type: text/plain`) });
    for (const asked of [{}, gzip, { range: 'bytes=1-2' }, { 'if-none-match': '*' }])
      expect(await get('/a.js', asked)).toMatchObject({
        link: 'a, b',
        'cache-control': 'max-age=9',
        vary: 'Origin, Accept-Encoding',
      });
    expect(await get('/a')).toMatchObject({ link: 'a', 'content-type': 'text/plain' });
    expect(await get('/b.js')).toMatchObject({ link: 'a, b', 'cache-control': 'no-store' });
  });

  it.each(['{', '{"redirects":[],"headers":[{"from":"/","headers":[["content-length","1"]]}]}'])(
    'prevent the start if they are damaged: %s',
    (text) => expect(() => site({ [rulesFile]: text })).toThrow('is damaged'),
  );
});

it("another release's assets lack its documents, and follow the current release's rules", async () => {
  const [old, current] = ['1'.repeat(64), '2'.repeat(64)];
  const index = [current, old].map((release) => ({ release, prefixes: ['/assets'] }));
  const root = write({ 'shop/index.json': JSON.stringify(index) });
  const staying = ['a.js', 'a.css', 'a.js.map', 'a.wasm', 'a.woff2', 'a-Bonjours.png', 'a.5af66c1b1797.pdf'];
  const leaving = ['pay.csv', 'team.jpg', 'report-Q1FY24v2.pdf', 'pay-20240101.json', 'a.html', 'blocked.js'];
  write(
    Object.fromEntries([...staying, ...leaving, 'key.js'].map((name) => [name, 'old'])),
    join(root, 'shop', old, 'assets'),
  );
  const own = rules('/assets/blocked.js / 410!\n/* / 200', '/assets/*\n Link: a');
  write({ ...own, 'assets/key.js': '' }, join(root, 'shop', current));
  const { get } = await serve(createAssetsResolver(root));
  const load = (name: string) => get(`/assets/${name}`, { [assetsHeader]: `shop/${current}` });
  for (const name of staying) expect(await load(name), name).toMatchObject({ says: '200 old', link: 'a' });
  for (const name of leaving) expect((await load(name)).says, name).toBe('404 Not Found');
  expect(await load('key.js')).toMatchObject({ says: '200', link: 'a' });
});

describe('a static site under the route /blog', () => {
  const generated = { 'index.html': 'home', 'a/index.html': 'a', 'b.js': 'b', '404.html': 'lost', '.env': 'secret' };
  const docusaurus = '<script src=/blog/b.js></script><a href="/blog/blog/">';
  const redirects = '/old /a/\n/blog/out /pricing\n/blog/in /blog/a/\n/a/index.html /404.html 403!\n/* /index.html 200';

  it.each<[string, Files, Record<string, string>, string?]>([
    [
      'is served as its generator wrote it',
      generated,
      { '?q': '/blog/?q', '/': '200 home', '/a': '/blog/a/', '/b.js': '200 b', '/c': '404 lost', '/.env': '404 lost' },
    ],
    ['has its fallback', generated, { '/c/d': '200 home', '/c.js': '404 Not Found' }, '/index.html'],
    [
      'may have a directory blog of its own',
      { ...generated, 'index.html': docusaurus, 'blog/index.html': 'intro' },
      { '/': `200 ${docusaurus}`, '/blog/': '200 intro', '/b.js': '200 b' },
    ],
    [
      'publishes nothing else if its files are in blog',
      { ...generated, 'index.html': '<a href="/blog/">', 'blog/index.html': 'manual' },
      { '/': '200 manual', '/a/': '404 lost' },
    ],
    ['may be one page', { ...generated, 'blog.html': 'page' }, { '': '200 page', '/a/': '404 lost' }],
    ['may be one redirect', { ...generated, ...rules('/blog/* /new/:splat') }, { '/a': '/new/a' }],
    [
      'applies rules with and without the prefix',
      { ...generated, ...rules(redirects) },
      { '/old': '/blog/a/', '/out': '/pricing', '/in': '/blog/a/', '/a/': '403 lost', '/c': '200 home' },
    ],
  ])('%s', async (_, files, wanted, fallback) => {
    const { get } = await site(files, fallback);
    for (const [path, answer] of Object.entries(wanted)) {
      const { location, says } = await get(`/blog${path}`, { 'x-forwarded-route': '/blog' });
      expect(location ?? says, path).toBe(answer);
    }
  });

  it('applies headers with and without the prefix', async () => {
    const { get } = await site({ ...generated, ...rules('', '/b.js\n  One: 1\n/blog/*\n  Two: 2') });
    expect(await get('/blog/b.js', { 'x-forwarded-route': '/blog' })).toMatchObject({ one: '1', two: '2' });
  });
});
