/** No POST arrives twice, with the HAProxy of each Debian and with clients that repeat requests. It needs root. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { beforeAll, onTestFinished as defer, describe, expect, it } from 'vitest';
import { installPrograms } from '../../scripts/lib/setup.js';
import { hostAndPort } from '../../src/base/address.ts';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { reloadProxy } from '../../src/guard/proxy/store.ts';
import { launchChromium } from '../page/browser.ts';
import { isShortRun, longer } from '../support/longer.ts';
import { slotRoute, startProxy, type TestProxy } from '../support/proxy.ts';
import { tempDir } from '../support/temp.ts';
import { installHaproxy } from './support/debian-haproxy.ts';
import { addService, ca, counted, eventually, follow, keepAlive, logged, shop } from './support/proxies.ts';

type Request = [method: string, path: string];

/** Sends the requests in turn, on one connection for as long as that lasts. Returns their statuses. */
type Client = (proxy: TestProxy, isHttp2: boolean, requests: Request[]) => Promise<number[]>;

const portOf = ({ settings }: TestProxy): number => hostAndPort(settings.https ?? '').port;

const curl: Client = async (proxy, isHttp2, requests) => {
  const caFile = join(tempDir('curl'), 'ca.pem');
  writeFileSync(caFile, ca.ca);
  const args = requests.flatMap(([method, path]) => [
    ...['--next', '--silent', '--noproxy', '*', '--cacert', caFile, '--resolve', `${shop}:${portOf(proxy)}:127.0.0.1`],
    ...[isHttp2 ? '--http2' : '--http1.1', '--output', '/dev/null', '--write-out', '%{http_code}\n'],
    ...(method === 'POST' ? ['--data', 'amount=1'] : []),
    `https://${shop}:${portOf(proxy)}${path}`,
  ]);
  const { stdout } = await promisify(execFile)('curl', args.slice(1));
  return stdout.trim().split('\n').map(Number);
};

const chromium: Client = async (proxy, isHttp2, requests) => {
  const resolver = `--host-resolver-rules=MAP ${shop} 127.0.0.1, MAP * ~NOTFOUND`;
  const browser = await launchChromium([resolver, '--no-proxy-server', ...(isHttp2 ? [] : ['--disable-http2'])]);
  defer(() => browser.close());
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  await page.goto(`https://${shop}:${portOf(proxy)}/`);
  return page.evaluate(async (all) => {
    const statuses: number[] = [];
    for (const [method, path] of all) {
      const response = await fetch(path, { method, body: method === 'POST' ? 'amount=1' : null });
      await response.text();
      statuses.push(response.status);
    }
    return statuses;
  }, requests);
};

/** The words of a request's path say what happens while the application has it. */
async function startShop(program: string) {
  const proxy = await startProxy(defer, ca, {}, '127.0.0.1', program);
  const host = await addService(proxy, 'shop');
  const posts: string[] = [];
  for (const [other, { server }] of [['web.2', host.first] as const, ['web.1', host.second] as const])
    server.removeAllListeners('request').on('request', async (request: IncomingMessage, response: ServerResponse) => {
      const { method, url = '', socket } = request;
      if (method === 'POST') posts.push(url);
      await once(request.resume(), 'end');
      if (url.includes('switch')) await host.service.route(slotRoute(other, host.ports));
      if (url.includes('reload')) await reloadProxy(proxy.host);
      if (url.includes('close')) socket.destroy();
      else if (url.includes('reset')) socket.resetAndDestroy();
      else response.end(other === 'web.2' ? 'first' : 'second');
    });
  return { proxy, posts, ...host };
}

/** The requests of the current worker that have taken the hop. */
const hopsOf = async ({ host }: TestProxy): Promise<number> =>
  Number((await askWorker(host, 'show stat hop 2 -1')).split('\n')[1]?.split(',')[7]);

/** A GET leaves a pooled connection to the application, which the next POST must not take. */
const story = [
  'POST /close',
  ...['GET /', 'GET /', 'POST /close'],
  ...['GET /', 'POST /', 'POST /', 'POST /reset'],
  ...['GET /', 'POST /switch', 'GET /', 'POST /close'],
  ...['GET /', 'GET /', 'POST /switch-close'],
  ...['GET /', 'GET /', 'POST /reload-close'],
  ...['GET /', 'POST /reload', 'GET /', 'GET /', 'POST /close'],
].map((line, at) => `${line}?${at}`.split(' ') as Request);

describe.each(isShortRun ? ['13'] : ['13', '12'])('with the HAProxy of Debian %s', (debian) => {
  let program = '';
  beforeAll(async () => {
    const programs = ['curl', 'chromium', 'debootstrap'].map((name) => ({ program: name, package: name }));
    installPrograms(programs, { optional: false });
    program = await installHaproxy(debian);
  }, 900_000);

  for (const [name, client] of Object.entries({ curl, chromium }))
    for (const version of ['HTTP/1.1', 'HTTP/2'])
      (client === curl ? it : longer)(
        `a POST of ${name} over ${version} arrives once, and gets a 502 if the application closes its connection`,
        async () => {
          const { proxy, posts } = await startShop(program);
          const statuses = await client(proxy, version === 'HTTP/2', story);
          expect(posts).toEqual(story.filter(([method]) => method === 'POST').map(([, path]) => path));
          expect(statuses).toEqual(story.map(([, path]) => (/close|reset/.test(path) ? 502 : 200)));
          expect(await hopsOf(proxy)).toBe(debian === '13' ? 0 : 1);
        },
      );

  it('a POST whose connection is refused waits for the next process, and counts there', async () => {
    const { proxy, posts, first, service, ports } = await startShop(program);
    const [agent, entries] = [keepAlive(), follow(proxy)];
    await proxy.ask(shop, { agent });
    first.stop();
    const answer = proxy.ask(shop, { agent, method: 'POST', path: '/close', body: 'amount=1' });
    await eventually(() => askWorker(proxy.host, 'show stat shop.web.1 4 -1')).toMatch(/,again,0,0,1,/);
    await service.route(slotRoute('web.2', ports));
    expect([(await answer).status, posts]).toEqual([502, ['/close']]);
    await logged(entries).toEqual(['GET / 200 web.1', 'POST /close 502 web.2']);
    await counted(proxy).toEqual({ requests: 1, failures: 0 });
    await counted(proxy, 'web.2').toEqual({ requests: 1, failures: 1 });
  });

  it('a POST on a connection to the old worker reaches the new slot, once', async () => {
    const { proxy, posts, service, ports } = await startShop(program);
    const agents = [keepAlive(), keepAlive()];
    for (const agent of agents) await proxy.ask(shop, { agent });
    await reloadProxy(proxy.host);
    await service.route(slotRoute('web.2', ports));
    expect((await proxy.ask(shop, { agent: agents[0], method: 'POST' })).body).toBe('second');
    expect((await proxy.ask(shop, { agent: agents[1], method: 'POST', path: '/close' })).status).toBe(502);
    expect(posts).toEqual(['/', '/close']);
  });

  it('a POST gets the response of an application that refuses it unread, and an upload takes the hop', async () => {
    const { proxy, first } = await startShop(program);
    first.server.removeAllListeners('request').on('request', (_, response) => response.writeHead(413).end('too large'));
    const agent = keepAlive();
    for (const bytes of [1_000, 60_000, 70_000]) {
      const answer = await proxy.ask(shop, { agent, method: 'POST', body: Buffer.alloc(bytes) });
      expect(answer).toMatchObject({ status: 413, body: 'too large' });
    }
    expect(await hopsOf(proxy)).toBe(debian === '13' ? 1 : 3);
  });
});

longer(
  'a POST arrives once after a downgrade and an upgrade of HAProxy, with the same configuration',
  async () => {
    const program = await installHaproxy('13');
    const { proxy, posts } = await startShop(program);
    const requests = story.slice(0, 8);
    for (const debian of ['12', '13']) {
      await installHaproxy(debian, program);
      await reloadProxy(proxy.host);
      for (const isHttp2 of [false, true]) {
        expect(await curl(proxy, isHttp2, requests)).toEqual([502, 200, 200, 502, 200, 200, 200, 502]);
        expect(posts.splice(0)).toHaveLength(5);
      }
      expect(await hopsOf(proxy)).toBe(debian === '13' ? 0 : 10);
    }
  },
  900_000,
);
