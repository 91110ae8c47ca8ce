/** One installed host serves an application and a static site twice: through claudecluster, and through Caddy. */
import { randomBytes } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { fetchFrom, localSite, proxyPackages, proxyUnit } from '../../../test/hosts/support/domains.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { deploy } from '../../../test/hosts/support/services.ts';
import { hostTree } from '../../../test/hosts/support/tree.ts';
import { repoRoot } from '../../../test/support/cli.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { findUnit } from '../network/units.ts';

/** `plain` and `compress` run the same application. */
const services = ['plain', 'compress', 'static'] as const;
export type Service = (typeof services)[number];
export const domainOf = (service: Service): string => `${service}.test`;

export interface Server {
  port: number;
  /** The cgroups whose processor time counts, by name. */
  units: Record<string, string>;
}
export type Servers = Record<'ours' | 'caddy', Server>;

const caddyPort = 8443;
const caddyDir = '/root/caddy';

const application = `import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
const answers = {
  '/': ['application/json', Buffer.from(JSON.stringify({ text: 'a'.repeat(500) }))],
  '/page.html': ['text/html', readFileSync('page.html')],
  '/1mb.jpg': ['image/jpeg', readFileSync('1mb.jpg')],
};
createServer({ keepAliveTimeout: 125_000 }, (request, response) => {
  const [type, body] = answers[request.url] ?? answers['/'];
  request.resume().on('end', () => response.writeHead(200, { 'content-type': type, 'content-length': body.length }).end(body));
}).listen(process.env.PORT, '127.0.0.1');`;

function writeProject(host: Host, service: Service): string {
  const dir = `/root/${service}`;
  const isStatic = service === 'static';
  const runs = isStatic ? { static: '.' } : { run: 'node server.mjs', health: '/', compress: service === 'compress' };
  const files = {
    'claudecluster.yaml': stringify({ name: service, domain: domainOf(service), soak: '0s', ...runs }),
    'page.html': readFileSync(join(repoRoot, 'docs/internals/architecture.md')).subarray(0, 20_000),
    '1mb.jpg': randomBytes(1e6),
    ...(isStatic
      ? { 'index.html': 'home', '20kb.jpg': randomBytes(20e3), '20mb.mp4': randomBytes(20e6) }
      : { 'server.mjs': application }),
  };
  mkdirSync(join(host.root, dir));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(host.root, dir, name), content);
  return dir;
}

async function deployService(host: Host, service: Service): Promise<void> {
  const { outcome, text } = await deploy(host, { name: service, version: '1', dir: writeProject(host, service) });
  if (outcome !== 'committed') throw new Error(`${service} was not committed\n${text}`);
  const site = await localSite(host, domainOf(service));
  const answers = async (): Promise<boolean> => (await fetchFrom(host, site, '/', '--head')).startsWith('HTTP/2 200');
  await waitFor(`${site.domain} to answer`, answers, { timeoutMs: 90_000, everyMs: 500 });
}

/** Caddy gets the proxy's certificates and applications. It has no admin API, automatic HTTPS, OCSP or access log. */
async function caddyConfig(host: Host): Promise<object> {
  const inProxyDir = (script: string): Promise<string> =>
    host.ok(['sh', '-c', `cd /run/claudecluster-proxy; ${script}`]);
  const pems = await Promise.all(
    (await inProxyDir('cat certificates.list')).match(/\w+\.pem/g)?.map((file) => inProxyDir(`cat ${file}`)) ?? [],
  );
  const routes = await inProxyDir('cat routes.map');
  const forward = (service: Service): object => {
    const backend = new RegExp(`^${service} (.*)`, 'm').exec(routes)?.[1];
    const port = new RegExp(`^${backend}/listener (\\d+)`, 'm').exec(routes)?.[1];
    return { handler: 'reverse_proxy', upstreams: [{ dial: `127.0.0.1:${port}` }] };
  };
  const gzip = { handler: 'encode', encodings: { gzip: {} }, minimum_length: 1024 };
  const handlers: Record<Service, object[]> = {
    plain: [forward('plain')],
    compress: [gzip, forward('compress')],
    static: [gzip, { handler: 'file_server', root: '/root/static' }],
  };
  const server = {
    listen: [`${host.address}:${caddyPort}`],
    protocols: ['h1', 'h2'],
    automatic_https: { disable: true },
    tls_connection_policies: [{}],
    routes: services.map((service) => ({ match: [{ host: [domainOf(service)] }], handle: handlers[service] })),
  };
  const certificates = { load_pem: pems.map((pem) => ({ certificate: pem, key: pem })) };
  return {
    admin: { disabled: true },
    apps: { tls: { certificates, disable_ocsp_stapling: true }, http: { servers: { server } } },
  };
}

/** The host gets only the program, because the package's unit would start with the admin API. */
async function startCaddy(host: Host): Promise<void> {
  mkdirSync(join(host.root, caddyDir));
  copyFileSync(join(await hostTree([...proxyPackages, 'caddy']), 'usr/bin/caddy'), join(host.root, caddyDir, 'caddy'));
  writeFileSync(join(host.root, caddyDir, 'config.json'), JSON.stringify(await caddyConfig(host)));
  const unit = ['--unit=bench-caddy', '--service-type=notify', `--setenv=HOME=${caddyDir}`];
  await host.ok(['systemd-run', ...unit, `${caddyDir}/caddy`, 'run', '--config', `${caddyDir}/config.json`]);
}

/** The host must be a node of a cluster. */
export async function startServers(host: Host): Promise<Servers> {
  for (const service of services) await deployService(host, service);
  await startCaddy(host);
  const units = {
    proxy: findUnit(host, new RegExp(`^${proxyUnit}$`)),
    daemon: findUnit(host, /^claudecluster\.service$/),
    'file server': findUnit(host, /^claudecluster-process-web\.\d@static\./),
  };
  return {
    ours: { port: 443, units },
    caddy: { port: caddyPort, units: { caddy: findUnit(host, /^bench-caddy\./) } },
  };
}

/** As in "Debian 13 with HAProxy 3.0.11 and Caddy 2.6.2". */
export async function describeServers(host: Host): Promise<string> {
  const debian = Number.parseInt(readFileSync(join(host.root, 'etc/debian_version'), 'utf8'), 10);
  const versionOf = async (...argv: string[]): Promise<string | undefined> => /\d[\d.]+/.exec(await host.ok(argv))?.[0];
  const [haproxy, caddy] = [await versionOf('haproxy', '-v'), await versionOf(`${caddyDir}/caddy`, 'version')];
  return `Debian ${debian} with HAProxy ${haproxy} and Caddy ${caddy}`;
}
