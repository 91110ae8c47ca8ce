/** Compares the processor time of the proxy and of Debian's Caddy, in front of the same application on loopback. */
import { createTestCa, sealCertificate, send, slotRoute, startApp, startProxy } from '../test/support/proxy.ts';
import { waitFor } from '../test/support/wait.ts';
import { clients, domain, measure, startCaddy } from './beside-caddy.ts';
import type { Benchmark } from './harness.ts';

const requests = 4_000;

export const proxy: Benchmark = {
  name: 'proxy',
  title: `processor time for a request: HTTP/1.1 over TLS, ${clients} keep-alive clients, ${requests} requests`,
  runs: 5,
  figures: {
    GET: { what: "the proxy's processor time for a GET", unit: 'µs' },
    POST: { what: "the proxy's processor time for a POST of 1 kB", unit: 'µs' },
    caddyGET: { what: "Caddy's processor time for a GET", unit: 'µs' },
    caddyPOST: { what: "Caddy's processor time for a POST of 1 kB", unit: 'µs' },
    ratioGET: {
      what: "the proxy's processor time for a GET, as a multiple of Caddy's",
      published: true,
      unit: 'x',
    },
    ratioPOST: {
      what: "the proxy's processor time for a POST of 1 kB, as a multiple of Caddy's",
      published: true,
      unit: 'x',
    },
  },
  async open(bench) {
    const ca = createTestCa();
    const pair = ca.issue(domain);
    const app = await startApp(bench.defer, 'shop');
    const ours = await startProxy(bench.defer, ca);
    await ours.service('shop').route(slotRoute('web.1', [app.port]));
    const certificates = [sealCertificate('shop', domain, pair, [ours.host.publicKey])];
    await ours.site('shop', { domains: [domain], certificates });
    const worker = await ours.workerPid();
    const other = await startCaddy(bench, pair, [
      { handler: 'reverse_proxy', upstreams: [{ dial: `127.0.0.1:${app.port}` }] },
    ]);
    const ofCaddy = ours.options(domain, { port: other.port });
    await waitFor('Caddy', () => send(ofCaddy), { timeoutMs: 30_000 });
    return async () => {
      const figures: Record<string, number> = {};
      for (const method of ['GET', 'POST']) {
        const request = { method, body: method === 'POST' ? 'x'.repeat(1_000) : '' };
        const [own = 0] = await measure([worker], requests, { ...ours.options(domain), ...request });
        const [theirs = 0] = await measure([other.pid], requests, { ...ofCaddy, ...request });
        Object.assign(figures, { [method]: own, [`caddy${method}`]: theirs, [`ratio${method}`]: own / theirs });
        app.requests.length = 0;
      }
      return figures;
    };
  },
};
