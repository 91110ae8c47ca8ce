import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../../test/support/temp.ts';
import { specOf } from '../../../guard/service/files.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { PrivateFile } from '../../../ports/smoke.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import { privateFilesList } from '../../../services/private-files.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import type { PageRequest, PageResponse } from './page-request.ts';
import { pagesFor } from './served-secrets.ts';
import { createSmokeTests, type SmokeOrder } from './smoke.ts';

const root = tempDir('served-secrets');
const digestOf = (text: string): string => createHash('sha256').update(text).digest('hex');
const answer = (body: string, status = 200): PageResponse => ({
  status,
  end: 'whole',
  digest: digestOf(body),
  excerpt: [`body: ${body}`],
});
const closed: PageResponse = { status: null, end: 'cut' };
const secret = 'TOKEN=s3cret';
const files: PrivateFile[] = [{ path: '/srv/www/.env', kind: 'env', digest: digestOf(secret) }];
const leaks = ({ page }: PageRequest): PageResponse => (page === '/.env' ? answer(secret) : answer('missing', 404));
const leaked = 'GET /.env got a private file';
const proxied = { domain: ['shop.test'] };
const ownPort = { port: 8000, health: { kind: 'tcp' } } as const;

async function setUp(
  respond: (request: PageRequest, nowMs: number) => PageResponse,
  more: Partial<ServiceSpec> = proxied,
  ordered: Partial<SmokeOrder> = {},
) {
  const own = mkdtempSync(join(root, 'n'));
  const base = join(own, 'shop');
  mkdirSync(join(own, 'data'));
  createServiceBase(base);
  const release = addServiceRelease(base, { v: 2, ...more }, { [privateFilesList]: JSON.stringify(files) });
  const clock = steppedClock();
  const startedAtMs = clock.nowMs();
  const process = {
    state: 'running',
    why: '',
    startedAtMs,
    release,
    incarnation: 'a',
    port: 2,
    updateId: 'd1',
  } as const;
  const listener = { owner: 'service' };
  const host = { baseOf: () => base, process: () => process, listener: async () => listener, note: () => {} };
  const asked: string[] = [];
  const requestPage = async (request: PageRequest): Promise<PageResponse> => {
    asked.push(request.page);
    const got = respond(request, clock.nowMs() - startedAtMs);
    if (got.end === 'stalled') await clock.sleep(request.timeoutMs);
    return got;
  };
  const newDaemon = () =>
    createSmokeTests({ own, bootId: 'b', clock, host: host as unknown as ServiceHost, requestPage });
  const tests = newDaemon();
  const order = { updateId: 'd1', release, scope: undefined, checkPrivate: true, inPlace: true, ...ordered } as const;
  (await tests.prepare('shop', order))();
  /** Returns what a passed health check says 25 s after another one. */
  const check = async (daemon = tests, passed = true): Promise<string> => {
    const once = () => daemon.afterCheck('shop', process, specOf(base, release) as ServiceSpec, passed);
    await Promise.all([once(), clock.pass(25_000)]);
    return (await Promise.all([once(), clock.pass(1_000)]))[0]?.seen ?? '';
  };
  return { own, tests, check, asked, listener, newDaemon };
}

it.each<[string, PrivateFile['kind'], string]>([
  ['/usr/share/nginx/html/.env', 'env', '/.env'],
  ['/var/www/html/api/.env', 'env', '/api/.env'],
  ['/app/.git/HEAD', 'git', '/.git/HEAD'],
  ['staticfiles/js/a b.js', 'build-secret', '/static/js/a%20b.js'],
  ['.next/static/chunks/a.js', 'build-secret', '/_next/static/chunks/a.js'],
  ['dist/index.html', 'build-secret', '/'],
  ['dist/about.html', 'build-secret', '/about'],
])('the pages for %s (%s) include %s', (path, kind, page) => {
  expect(pagesFor({ path, kind })).toContain(page);
});

describe('a new process', () => {
  it.each<[string, Parameters<typeof setUp>]>([
    ['behind the proxy', [leaks]],
    ['with `smoke: off`', [leaks, { ...proxied, smoke: false }]],
    ['on its own port', [leaks, ownPort]],
    ['over its own TLS', [(request) => (request.tls ? leaks(request) : answer('use TLS', 400)), ownPort]],
    ['once it has warmed up', [(request, nowMs) => (nowMs < 8_000 ? answer('wait', 503) : leaks(request))]],
  ])('fails if it serves a private file %s', async (_, given) => {
    expect(await (await setUp(...given)).check()).toBe(leaked);
  });

  it.each<[string, Parameters<typeof setUp>]>([
    ['answers every path with its own page', [() => answer('<h1>shop</h1>')]],
    ['fails for unknown paths', [() => answer('oops', 500)]],
    ['always asks for a later attempt', [() => answer('later', 429)]],
    ['closes the connection', [() => closed]],
    ['never answers', [() => ({ status: null, end: 'stalled' })]],
    [
      'serves variables as its `health`',
      [leaks, { port: 80, health: { kind: 'http', host: '127.0.0.1', port: null, path: '/.env' } }],
    ],
    ['serves variables that `smoke` lists', [leaks, { ...proxied, smoke: ['/.env'] }]],
  ])('passes if it %s', async (_, given) => {
    const { check, tests } = await setUp(...given);
    expect([await check(), tests.note('shop')]).toEqual(['', { smoke: { updateId: 'd1', state: 'passed' } }]);
  });

  it('is not asked without the order, and only twice if it does not speak HTTP', async () => {
    const unordered = await setUp(leaks, proxied, { checkPrivate: undefined });
    expect([await unordered.check(), unordered.asked]).toEqual(['', []]);
    const { check, asked } = await setUp(() => closed, ownPort);
    expect([await check(), new Set(asked)]).toEqual(['', new Set(['/'])]);
  });

  it('is asked once it listens, and passes after half of `ready` if it never does', async () => {
    for (const [owner, seen] of [
      ['service', leaked],
      ['nobody', ''],
    ] as const) {
      const { check, listener } = await setUp(leaks, { port: 8000 });
      listener.owner = 'nobody';
      expect(await check()).toBe('checking that it serves no private file');
      listener.owner = owner;
      expect(await check()).toBe(seen);
    }
  });

  it('on its own port fails before it is healthy, but does not pass then', async () => {
    const leaking = await setUp(leaks, ownPort);
    expect(await leaking.check(leaking.tests, false)).toBe(leaked);
    const { check, tests } = await setUp(() => answer('starting', 404), ownPort);
    expect([await check(tests, false), tests.report('shop')?.state]).toEqual(['', 'due']);
  });

  it('keeps visitors waiting until the next daemon has asked, which stores neither content nor digest', async () => {
    const { check, tests, newDaemon, own } = await setUp(leaks);
    expect(tests.note('shop')).toEqual({ smoke: { updateId: 'd1', state: 'due', mayLeak: true } });
    expect(await check(newDaemon())).toBe(leaked);
    const served = { page: '/.env', path: '/srv/www/.env', kind: 'env' };
    expect(newDaemon().report('shop')).toEqual({ updateId: 'd1', state: 'failed', served });
    const stored = readFileSync(join(own, 'data/smoke-shop.json'), 'utf8');
    expect(stored).not.toMatch(new RegExp(`s3cret|${digestOf(secret)}`));
  });
});
