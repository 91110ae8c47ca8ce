import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Header, type HeaderData } from 'tar';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createBuildProgram } from '../../../test/support/build-program.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { nodeDirectory } from '../../services/build-protocol.ts';
import { chooseVersion, parseIndex } from './node-versions.ts';

const platform = `${process.platform}-${process.arch}`;
const index = [
  { version: 'v25.1.0', lts: false, files: [platform] },
  { version: 'v24.12.0', lts: 'Krypton', files: ['src'] },
  { version: 'v24.9.0', lts: false, files: [platform] },
  { version: 'v24.11.1', lts: 'Krypton', files: [platform] },
  { version: 'v22.9.0', lts: false, files: [platform] },
  { version: 'v22.21.0', lts: 'Jod', files: [platform] },
  { version: 'v99.0.0/../..', lts: 'Evil', files: [platform] },
];

type Entry = HeaderData & { path: string; text?: string };

function archiveOf(version: string, more: Entry[]): Buffer {
  const entries: Entry[] = [
    { path: 'bin/node', text: `#!/bin/sh\necho ${version}\n` },
    { path: 'bin/npm', type: 'SymbolicLink', linkpath: '../lib/node_modules/npm/cli.js' },
    ...['lib/node_modules/npm/cli.js', 'lib/node_modules/npm/docs', 'include/node/node.h', 'share/a'].map((path) => ({
      path,
    })),
    ...more,
  ];
  const blocks = entries.map(({ path, text = '', ...rest }) => {
    const block = Buffer.alloc(text === '' ? 512 : 1024);
    const data = { type: 'File', mode: 0o755, size: text.length, path: `node/${path}`, ...rest } as const;
    new Header(data).encode(block);
    block.write(text, 512);
    return block;
  });
  return gzipSync(Buffer.concat([...blocks, Buffer.alloc(1024)]));
}

/** `intercept` returns true if it has answered. */
async function startMirror(more: Entry[] = []) {
  const mirror = {
    url: '',
    requests: [] as IncomingMessage[],
    intercept: (_path: string, _response: ServerResponse): unknown => false,
    stop: (): Promise<unknown> => {
      server.closeAllConnections();
      return new Promise((done) => server.close(done));
    },
  };
  const server = createServer((request, response) => {
    const path = new URL(request.url ?? '', mirror.url).pathname;
    mirror.requests.push(request);
    if (mirror.intercept(path, response)) return;
    const version = /v[\d.]+/.exec(path)?.[0] ?? '';
    const archive = archiveOf(version, more);
    const sum = createHash('sha256').update(archive).digest('hex');
    const sums = `${'0'.repeat(64)}  node-${version}.tar.gz\r\n${sum}  node-${version}-${platform}.tar.gz\r\n`;
    response.end(path.endsWith('.json') ? JSON.stringify(index) : path.endsWith('.txt') ? sums : archive);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void mirror.stop());
  mirror.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return mirror;
}

async function setUp(more: Entry[] = []) {
  const [mirror, program] = [await startMirror(more), createBuildProgram()];
  const build = (node: string, env: Record<string, string> = {}, script = 'node') =>
    program.build({ node, script, files: { a: '' }, env: { NODEJS_ORG_MIRROR: `${mirror.url}/dist`, ...env } });
  const archives = join(program.cacheDir, 'node');
  const takePaths = (): string[] => mirror.requests.splice(0).map(({ url = '' }) => url);
  return { mirror, program, build, archives, takePaths };
}

describe('the version of Node.js', () => {
  it.each([
    ['22', 'v22.21.0'],
    ['22.9', 'v22.9.0'],
    ['24.9.0', 'v24.9.0'],
    ['>=18', 'v24.11.1'],
    ['*', 'v24.11.1'],
    ['^22 || ^25', 'v22.21.0'],
    ['>=25', 'v25.1.0'],
    ['lts/*', 'v24.11.1'],
    ['lts/jod', 'v22.21.0'],
    ['latest', 'v25.1.0'],
    ['lts/iron', undefined],
    ['24.12.0', undefined],
  ])('for %s is %s', (wanted, version) => {
    expect(chooseVersion(wanted, parseIndex(JSON.stringify(index), platform) ?? [])?.version).toBe(version);
  });
});

describe('a build with Node.js', () => {
  it('has it with the headers, says why, and releases it without headers and documentation', async () => {
    const { build } = await setUp();
    const { log, dir } = await build('>=18', {}, 'node; ls "$XDG_CACHE_HOME/node-gyp/24.11.1/include/node"');
    expect(log).toMatch(
      /Node\.js 24\.11\.1: the newest LTS version for ">=18", from 127.0.0.1:\d+\nv24.11.1\nnode.h\n$/,
    );
    expect(readdirSync(join(dir, nodeDirectory))).toEqual(['bin', 'lib']);
    expect(readdirSync(join(dir, nodeDirectory, 'lib/node_modules/npm'))).toEqual(['cli.js']);
    expect(readlinkSync(join(dir, nodeDirectory, 'bin/npm'))).toBe('../lib/node_modules/npm/cli.js');
  });

  it('downloads it once, asks nothing for an exact version, and does not see what an earlier build changed', async () => {
    const { build, takePaths } = await setUp();
    await build('22', {}, 'echo damaged > "$(command -v node)"');
    expect(takePaths()).toHaveLength(3);
    expect((await build('22')).log).toMatch(/from the cache\nv22.21.0\n$/);
    expect(takePaths()).toEqual(['/dist/index.json']);
    expect((await build('22.21.0')).log).toContain('as requested, from the cache');
    expect(takePaths()).toEqual([]);
  });

  it('unpacks it once, keeps what `install` adds only with that result, and asks the mirror once a day', async () => {
    const { program, mirror, takePaths } = await setUp();
    const script = 'cd "$(dirname "$(command -v node)")"; echo "has" *; touch of-build; stat -c "stamp %i %z" node';
    const build = async (tool: string, more = {}): Promise<string> => {
      const install = { script: `touch "$(dirname "$(command -v node)")/${tool}"`, inputs: [] };
      return (await program.build({ node: '22', install, script, env: { NODEJS_ORG_MIRROR: mirror.url }, ...more }))
        .log;
    };
    const logs = [await build('one'), await build('one'), await build('two')];
    expect(logs.map((log) => /has node npm (.*)/.exec(log)?.[1])).toEqual(['one', 'one', 'two']);
    expect(new Set(logs.map((log) => /stamp .*/.exec(log)?.[0])).size).toBe(1);
    expect(takePaths()).toHaveLength(3);
    utimesSync(join(program.cacheDir, 'installed/node-choice.json'), 0, 0);
    expect([await build('two'), takePaths()]).toEqual([expect.stringContaining('reusing'), ['/index.json']]);
    await build('two', { rebuild: true });
    expect(takePaths()).toEqual(['/index.json']);
    expect(await build('two', { node: '24' })).toContain('running `install`: the runtime changed');
  });

  it('downloads a damaged archive again, and keeps only two', async () => {
    const { build, archives } = await setUp();
    await build('22', {}, 'rm "$(command -v node)"');
    writeFileSync(join(archives, readdirSync(archives)[0] ?? ''), archiveOf('altered', []));
    expect((await build('22.21.0')).log).toMatch(/downloading.*\nv22.21.0\n$/s);
    for (const version of ['24', '25']) await build(version);
    expect(readdirSync(archives).map((name) => name.split('_')[0])).toEqual(['v24.11.1', 'v25.1.0']);
  });

  it('refuses an archive with a wrong checksum', async () => {
    const { build, mirror, archives } = await setUp();
    mirror.intercept = (path, response) => path.endsWith('.gz') && response.end(archiveOf('altered', []));
    const { error, log } = await build('22');
    expect(error?.message).toMatch(/^node-v22.21.0-.* does not match its checksum$/);
    expect([log.includes('altered'), readdirSync(archives)]).toEqual([false, []]);
  });

  it('keeps nothing of a truncated download, and succeeds the next time', async () => {
    const { build, mirror, archives } = await setUp();
    mirror.intercept = (path, response) =>
      path.endsWith('.gz') && response.writeHead(200, { 'content-length': 999, connection: 'close' }).end('a');
    expect((await build('22')).error?.message).toMatch(/^cannot download v22.21.0\/node-.* from 127.0.0.1/);
    expect(readdirSync(archives)).toEqual([]);
    mirror.intercept = () => false;
    expect((await build('22')).error).toBeUndefined();
  });

  it('names the newest version when the mirror does not have the requested one', async () => {
    const { error } = await (await setUp()).build('42');
    expect(error?.message).toContain('has no Node.js "42"');
    expect(error?.detail.seen).toBe('its newest version is 25.1.0');
  });

  it.each([
    ['/dist/index.json', 200, 'the answer is not a list of versions'],
    ['/dist/index.json', 401, 'HTTP 401'],
    ['/dist/v22.21.0/SHASUMS256.txt', 200, 'it has no checksum'],
  ])('reports a page of HTML for %s with status %i', async (at, status, seen) => {
    const { build, mirror } = await setUp();
    mirror.intercept = (path, response) => path === at && response.writeHead(status).end('<html>');
    expect((await build('22')).error?.detail.seen).toContain(seen);
  });

  it('unpacks no path that leaves the archive, directly or through a link', async () => {
    const outside = tempDir('outside');
    const attempts: Entry[][] = [
      [{ path: `../../../../../..${outside}/file` }],
      [{ path: 'link', type: 'SymbolicLink', linkpath: outside }, { path: 'link/file' }],
    ];
    for (const entries of attempts) {
      const { error } = await (await setUp(entries)).build('22');
      expect(error?.message).toBe('cannot unpack the archive of Node.js 22.21.0');
      expect(error?.detail.seen).toMatch(/leads (out of|through)/);
    }
    expect(existsSync(join(outside, 'file'))).toBe(false);
  });

  it('uses a cached version that fits when the mirror is unreachable, and says so', async () => {
    const { build, mirror } = await setUp();
    await build('22');
    await mirror.stop();
    for (const wanted of ['>=20', 'lts/jod'])
      expect((await build(wanted)).log).toMatch(/Node\.js 22\.21\.0: .* in the cache\. .* failed: .*ECONNREFUSED/);
    const { error } = await build('24');
    expect(error?.message).toMatch(/^cannot download index.json of Node.js from 127.0.0.1/);
    expect(error?.detail.next).toContain('NODEJS_ORG_MIRROR');
  });

  it('logs in to the mirror, but not to the target of its redirect, and shows no password', async () => {
    const [{ build, mirror }, other] = [await setUp(), await startMirror()];
    mirror.intercept = (path, response) =>
      path.endsWith('.gz') && response.writeHead(302, { location: other.url + path }).end();
    const env = { NODEJS_ORG_MIRROR: `${mirror.url.replace('//', '//me:p%40ssword@')}/dist/` };
    const built = await build('22', env);
    const logins = [...mirror.requests, ...other.requests].map(({ headers }) => headers.authorization);
    expect(logins).toEqual([...Array(3).fill(`Basic ${btoa('me:p@ssword')}`), undefined]);
    await mirror.stop();
    const failures = [await build('24', env), await build('24', { NODEJS_ORG_MIRROR: 'me:password@127.0.0.1' })];
    expect(failures.map(({ error }) => error?.code)).toEqual(['transfer-failed', 'config']);
    expect(JSON.stringify([built.log, failures])).not.toContain('ssword');
  });

  it('goes through the proxy, unless NO_PROXY names the mirror', async () => {
    const [{ build, mirror, takePaths }, proxy] = [await setUp(), await startMirror()];
    await build('22', { HTTP_PROXY: proxy.url });
    expect([takePaths(), proxy.requests[0]?.url]).toEqual([[], `${mirror.url}/dist/index.json`]);
    await build('22', { HTTP_PROXY: proxy.url, NO_PROXY: '127.0.0.1' });
    expect(takePaths()).toEqual(['/dist/index.json']);
  });
});
