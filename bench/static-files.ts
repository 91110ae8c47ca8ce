/** Compares the processor time of the proxy plus the file server with that of Caddy's `file_server` and `encode gzip`. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildRelease } from '../scripts/build.js';
import { staticCommand } from '../src/ports/services.ts';
import { siteCommand } from '../src/sandbox/files/command.ts';
import { freePorts } from '../test/support/ports.ts';
import { createTestCa, sealCertificate, send, slotRoute, startProxy } from '../test/support/proxy.ts';
import { waitFor } from '../test/support/wait.ts';
import { clients, domain, measure, startCaddy, startProcess } from './beside-caddy.ts';
import type { BenchContext, Benchmark, Figure } from './harness.ts';

const cases = [
  { what: 'a static page of 2 kB', path: '/', requests: 4_000, encoding: 'identity' },
  { what: 'a script of 200 kB', path: '/app.js', requests: 800, encoding: 'identity' },
  { what: 'a script of 200 kB with gzip', path: '/app.js', requests: 400, encoding: 'gzip' },
  { what: 'a file of 20 MB', path: '/film.mp4', requests: 16, encoding: 'identity' },
];

const figuresOf = (what: string): [string, Figure][] => [
  [`proxy ${what}`, { what: `the proxy's processor time for ${what}`, unit: 'µs' }],
  [`server ${what}`, { what: `the file server's processor time for ${what}`, unit: 'µs' }],
  [`caddy ${what}`, { what: `Caddy's processor time for ${what}`, unit: 'µs' }],
  [`ratio ${what}`, { what: `processor time for ${what} over HTTPS, as a multiple of Caddy's`, unit: 'x' }],
];

export const staticFiles: Benchmark = {
  name: 'static',
  title: `processor time for a static file: HTTP/1.1 over TLS, ${clients} keep-alive clients`,
  runs: 5,
  figures: {
    ...Object.fromEntries(cases.flatMap(({ what }) => figuresOf(what))),
    memory: { what: "the file server's anonymous memory after these requests", unit: 'MB' },
  },
  async open(bench) {
    const ca = createTestCa();
    const pair = ca.issue(domain);
    const site = await startSite(bench);
    const ours = await startProxy(bench.defer, ca);
    await ours.service('shop').route(slotRoute('web.1', [site.port]));
    const certificates = [sealCertificate('shop', domain, pair, [ours.host.publicKey])];
    await ours.site('shop', { domains: [domain], certificates });
    const pids = [await ours.workerPid(), site.pid];
    const other = await startCaddy(bench, pair, [
      { handler: 'encode', encodings: { gzip: {} } },
      { handler: 'file_server', root: site.root },
    ]);
    for (const at of [{}, { port: other.port }]) {
      const asked = ours.options(domain, { ...at, path: '/app.js', headers: { 'accept-encoding': 'gzip' } });
      await waitFor('a compressed script', async () => (await send(asked)).headers['content-encoding'] === 'gzip', {
        timeoutMs: 30_000,
      });
    }
    return async () => {
      const figures: Record<string, number> = {};
      for (const { what, path, requests, encoding } of cases) {
        const request = ours.options(domain, { path, headers: { 'accept-encoding': encoding } });
        const [proxy = 0, server = 0] = await measure(pids, requests, request);
        const [caddy = 0] = await measure([other.pid], requests, { ...request, port: other.port });
        for (const [name, value] of Object.entries({ proxy, server, caddy, ratio: (proxy + server) / caddy }))
          figures[`${name} ${what}`] = value;
      }
      const kilobytes = /RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${site.pid}/status`, 'utf8'))?.[1];
      return { ...figures, memory: Number(kilobytes) / 1024 };
    };
  },
};

/** Starts the package's program as the launcher does. */
async function startSite(bench: BenchContext): Promise<{ root: string; port: number; pid: number }> {
  const [root, out] = [join(bench.dir, 'site'), join(bench.dir, 'program')];
  await buildRelease({ out, entries: [{ entry: 'src/sandbox/programs/service-files.ts', outfile: 'files.js' }] });
  const code = readFileSync(new URL('../node_modules/axe-core/axe.min.js', import.meta.url)).subarray(0, 200_000);
  const files = { healthz: '', 'index.html': code.subarray(-2_000), 'app.js': code, 'film.mp4': randomBytes(20e6) };
  mkdirSync(root);
  for (const [name, content] of Object.entries(files)) writeFileSync(join(root, name), content);
  const [port = 0] = await freePorts(1);
  const spec = { static: { dir: 'site' }, run: [staticCommand], domain: [domain] };
  const { argv = [], env = {} } =
    siteCommand(spec, { PORT: String(port) }, [process.execPath, join(out, 'files.js')]) ?? {};
  const pid = startProcess(bench, argv, env);
  await waitFor('the file server', () => send({ plain: true, host: '127.0.0.1', port }), { timeoutMs: 30_000 });
  return { root, port, pid };
}
