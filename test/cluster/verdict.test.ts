/** Releases whose health check and `/` work, judged by their visitors' other requests. */
import { connect, constants } from 'node:http2';
import * as https from 'node:https';
import { expect, it, onTestFinished } from 'vitest';
import { application, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';

const shop = (version: string, page = 'response.end()', more = {}) =>
  application('node', version, {
    manifest: { name: 'shop', port: undefined, health: '/', domain: 'shop.localhost', soak: '6s', stop: '1s', ...more },
    after: `server.removeAllListeners('request').on('request', (request, response) => {
      if (request.url === '/page') { ${page}; }
      else if (request.url === '/poll') setTimeout(() => response.end(), 3000);
      else if (request.url === '/events') response.write('data: 1\\n\\n');
      else request.resume().on('end', () => response.end());
    }).on('upgrade', (_, socket) => socket.on('error', () => {}).on('end', () => socket.end()).resume()
      .write('HTTP/1.1 101 OK\\r\\nConnection: Upgrade\\r\\nUpgrade: chat\\r\\n\\r\\n'));`,
  });

/** Version 1.0.0 has served 200 pages to steady visitors. */
async function visited(withLongRequests: boolean) {
  const cluster = await startDevCluster({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  const client = clientOf(cluster);
  await client.deploy(shop('1.0.0', undefined, { soak: '1s' }));
  let pages = 0;
  for (const { url, agent } of await hostsOfDomain(cluster, 'shop.localhost')) {
    const open = (path: string, options: https.RequestOptions = {}) =>
      https
        .request(url + path, { agent, ...options }, (response) => response.on('error', () => {}).resume())
        .on('error', () => {});
    const visitors = setInterval(() => {
      for (const path of ['/', '/page'])
        open(path)
          .end()
          .on('response', () => pages++);
      if (!withLongRequests) return;
      open('/poll').end();
      open('/poll', { signal: AbortSignal.timeout(500) }).end();
      open('/events', { signal: AbortSignal.timeout(3_000) }).end();
      open('/', { headers: { connection: 'upgrade', upgrade: 'chat' } })
        .end()
        .on('upgrade', (_, socket) => socket.on('error', () => {}).setTimeout(3_000, () => socket.destroy()));
      const upload = open('/', { method: 'POST' });
      upload.write('a');
      setTimeout(() => upload.end(), 3_000);
    }, 100);
    onTestFinished(() => clearInterval(visitors));
  }
  await eventually('the visitors', async () => pages >= 200);
  return (code: number, ...release: Parameters<typeof shop>) => client.run(deployArgs(shop(...release)), code);
}

it('a release that cuts a page or hangs on it is rolled back, and one that has lost it gets a warning', async () => {
  const deploy = await visited(false);
  for (const [version, page, code, text] of [
    ['2.0.0', "response.write('<html>', () => response.destroy())", 4, 'got a response that was cut off'],
    ['3.0.0', '', 4, 'got no response'],
    ['4.0.0', 'response.writeHead(404).end()', 0, 'got 404 or another 4xx'],
  ] as const)
    expect((await deploy(code, version, page)).stdout).toContain(text);
}, 300_000);

/** Version 1.0.0 runs, and one browser has an HTTP/2 connection. */
async function browsed() {
  const cluster = await startDevCluster({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  const client = clientOf(cluster);
  await client.deploy(shop('1.0.0', undefined, { soak: '1s' }));
  const [{ url = '', agent = undefined } = {}] = await hostsOfDomain(cluster, 'shop.localhost');
  const tls = { ca: (agent as https.Agent).options.ca, servername: 'shop.localhost' };
  const session = connect(`https://127.0.0.1:${new URL(url).port}`, tls).on('error', () => {});
  onTestFinished(() => session.destroy());
  const open = (path: string, method = 'GET') =>
    session
      .request({ ':method': method, ':path': path, ':authority': 'shop.localhost' })
      .on('error', () => {})
      .resume();
  const repeat = (work: () => void): (() => void) => {
    const timer = setInterval(work, 200);
    onTestFinished(() => clearInterval(timer));
    return () => clearInterval(timer);
  };
  const giveUp = (path: string, afterMs: number): void => {
    const request = open(path);
    request.setTimeout(afterMs, () => request.close(constants.NGHTTP2_CANCEL));
  };
  return { client, open, repeat, giveUp };
}

it('a release that hangs until its visitors give up fails its trial', async () => {
  const { client, repeat, giveUp } = await browsed();
  repeat(() => giveUp('/page', 3_000));
  expect((await client.run(deployArgs(shop('2.0.0', '')), 4)).stdout).toContain('got no response');
}, 300_000);

it('`watch` keeps a release whose visitor cancels and uploads, and rolls it back when a page hangs', async () => {
  const { client, open, repeat, giveUp } = await browsed();
  await client.deploy(shop('2.0.0', '', { soak: '1s', watch: '5m' }));
  const isRolledBack = async () => (await client.run(['deployments', '--json'], 0)).stdout.includes('got no response');
  const photos = Array.from({ length: 30 }, () => open('/', 'POST'));
  let keys = 0;
  const stop = repeat(() => {
    keys += 1;
    giveUp('/poll', 180);
    for (const photo of photos) photo.write('a');
  });
  await eventually('the visitor', async () => keys >= 110);
  stop();
  for (const photo of photos) photo.end();
  expect(await isRolledBack()).toBe(false);
  repeat(() => giveUp('/page', 3_000));
  await eventually('the rollback', isRolledBack);
}, 300_000);

it('long polls, event streams, WebSockets, slow uploads and impatient clients fail no release', async () => {
  const deploy = await visited(true);
  expect((await deploy(0, '2.0.0')).stdout).toContain('got no response');
  await deploy(0, '3.0.0', undefined, { overlap: false });
}, 300_000);
