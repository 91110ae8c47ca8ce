/** Services with a domain: their applications, a client that trusts their CA, and pebble as the ACME CA. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { DomainsView } from '../../../src/deploy/domains/certificates/api.ts';
import { waitFor } from '../../support/wait.ts';
import type { Fleet } from './fleet.ts';
import type { Host } from './host.ts';
import { type App, type AppOptions, dataOf, greetingOf } from './services.ts';
import { echoRoute, type Tally, type Traffic, underTraffic, webSocketRoute } from './traffic.ts';

/** Every file of these tests uses the same tree. */
export const proxyPackages = ['haproxy', 'pebble'];
export const proxyUnit = 'claudecluster-proxy.service';

export interface Site {
  domain: string;
  /** PEM. */
  ca: string;
}

/** The Node.js example behind the proxy, on 127.0.0.1 and without a port of its own. */
export function behindProxy(domain: string, { manifest, last = '', ...options }: AppOptions = {}): AppOptions {
  const fields = { name: domain.split('.')[0], domain, port: undefined, env: { HOST: '127.0.0.1' }, ...manifest };
  return { ...options, manifest: fields, last: [echoRoute, webSocketRoute, last].join('\n') };
}

/** Makes the example listen and fail its check. It records every other request, for `strayRequests`. */
export const neverHealthy = `
  server.removeAllListeners('request').on('request', (request, response) => {
    if (request.url !== '/healthz') fs.appendFileSync(process.env.STATE_DIRECTORY + '/stray', request.url + '\\n');
    response.writeHead(500).end();
  });`;

export function strayRequests(host: Host, name: string): string {
  return existsSync(dataOf(host, name, 'stray')) ? readFileSync(dataOf(host, name, 'stray'), 'utf8') : '';
}

export async function listDomains(host: Host): Promise<Pick<DomainsView, 'domains'>> {
  return JSON.parse(await host.ok(['claudecluster', 'domains', '--json'])) as DomainsView;
}

/** A domain whose certificate comes from the cluster's local CA. */
export async function localSite(host: Host, domain: string): Promise<Site> {
  const exportCa = (): Promise<string> => host.ok(['claudecluster', 'domains', 'export-ca']);
  return { domain, ca: await waitFor('the local CA', exportCa, { timeoutMs: 60_000, everyMs: 1_000 }) };
}

/** Fetches a path from the host's own proxy over HTTPS. Returns the body, or curl's error. */
export async function fetchFrom(host: Host, { domain, ca }: Site, path = '/', ...flags: string[]): Promise<string> {
  const target = ['--cacert', '/root/site-ca.pem', '--resolve', `${domain}:443:127.0.0.1`, `https://${domain}${path}`];
  writeFileSync(join(host.root, 'root/site-ca.pem'), ca);
  const { stdout, stderr } = await host.run(['curl', '-sS', '--max-time', '20', ...flags, ...target]);
  return `${stdout}${stderr}`.trim();
}

export async function waitForSite(host: Host, site: Site, app: App): Promise<void> {
  const answers = async (): Promise<boolean> => {
    const seen = await fetchFrom(host, site);
    if (seen !== greetingOf(app)) throw new Error(seen);
    return true;
  };
  await waitFor(`${greetingOf(app)} at ${site.domain} on ${host.name}`, answers, { timeoutMs: 90_000, everyMs: 500 });
}

/** The serial number of the certificate that the host's proxy presents, or ''. */
export async function servedSerial(host: Host, domain: string): Promise<string> {
  const script = 'openssl s_client -connect 127.0.0.1:443 -servername "$0" | openssl x509 -noout -serial';
  return (await host.run(['sh', '-c', script, domain], { timeoutMs: 10_000 })).stdout.trim();
}

/** Renews the certificate, and waits until all hosts present the new one. */
export async function renewCertificate(hosts: Host[], domain: string): Promise<void> {
  const first = hosts[0] as Host;
  const before = await servedSerial(first, domain);
  await first.ok(['claudecluster', 'domains', 'renew', domain]);
  for (const host of hosts) {
    const isNew = async (): Promise<boolean> => !['', before].includes(await servedSerial(host, domain));
    await waitFor(`a new certificate on ${host.name}`, isNew, { timeoutMs: 90_000, everyMs: 500 });
  }
}

/** Runs `work` while a client that never retries sends requests to these hosts, and expects that none fails. */
export async function expectNoFailure(
  fleet: Fleet,
  traffic: { hosts: Host[]; tls: Site } & Pick<Traffic, 'atLeast' | 'webSocket' | 'perSecond' | 'files'>,
  work: () => Promise<unknown>,
): Promise<Tally> {
  const { hosts, ...options } = traffic;
  const address = hosts.map((host) => host.address);
  const [tally] = (await underTraffic(fleet, { ...options, address, ports: [443], slowMs: 2_000 }, work)) as [Tally];
  process.stdout.write(`${tally.failed} of ${tally.sent} requests failed, longest ${tally.longestMs} ms\n`);
  expect(tally.failures, JSON.stringify(tally)).toEqual([]);
  expect(tally.reused).toBeGreaterThan(0);
  return tally;
}

/** The versions that answered. */
export const versionsIn = ({ answers }: Tally): string[] =>
  [...new Set(Object.keys(answers).map((one) => one.split(' ')[1] ?? ''))].sort();

/** The TCP ports of the proxy on which something listens. */
export async function heldPorts(host: Host): Promise<number[]> {
  const rows = await host.ok(['ss', '--listening', '--tcp', '--numeric', '--no-header']);
  return [80, 443, 7443, 8080].filter((port) => rows.includes(`:${port} `));
}

/** The slots of the service whose units run. */
export async function runningSlots(host: Host, name: string): Promise<string[]> {
  const units = await host.ok([
    'systemctl',
    'list-units',
    '--plain',
    '--state=active',
    `claudecluster-process-*@${name}.*`,
  ]);
  return units.match(/(?<=claudecluster-process-)web\.\d(?=@)/g) ?? [];
}

export interface TestCa {
  /** The root of the certificates that it issues, PEM. */
  root: string;
  /** Points the domain to these hosts. */
  point(domain: string, hosts: Host[]): Promise<void>;
  /** Its log, which has a line for each validation. */
  log(): Promise<string>;
}

/** Starts pebble and its DNS server on `host`, and makes them those of the cluster of `node`. */
export async function startTestCa(host: Host, node: Host): Promise<TestCa> {
  const { address } = host;
  const [certificate, privateKey] = ['/root/pebble.pem', '/root/pebble.key'];
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', privateKey];
  const names = ['-subj', '/CN=pebble', '-addext', `subjectAltName=IP:${address}`];
  await host.ok(['openssl', 'req', '-x509', ...key, ...names, '-out', certificate]);
  const listen = { listenAddress: `${address}:14000`, managementListenAddress: `${address}:15000` };
  const pebble = { ...listen, certificate, privateKey, httpPort: 80, tlsPort: 443 };
  writeFileSync(join(host.root, 'root/pebble.json'), JSON.stringify({ pebble }));
  const onlyDns = ['defaultIPv4', 'defaultIPv6', 'http01', 'https01', 'tlsalpn01'].map((flag) => `-${flag}=`);
  // The DNS-over-HTTPS server of newer versions is off without its certificate.
  await host.ok(['systemd-run', '--unit=test-dns', 'pebble-challtestsrv', ...onlyDns]);
  const settings = ['PEBBLE_VA_NOSLEEP=1', 'PEBBLE_AUTHZREUSE=0'].map((one) => `--setenv=${one}`);
  const flags = ['-config', '/root/pebble.json', '-dnsserver', `${address}:8053`];
  await host.ok(['systemd-run', '--unit=pebble', ...settings, 'pebble', ...flags]);
  const curl = (...words: string[]): Promise<string> =>
    waitFor('pebble', () => host.ok(['curl', '-fsS', '--cacert', certificate, ...words]), { timeoutMs: 30_000 });
  const root = await curl(`https://${address}:15000/roots/0`);
  writeFileSync(join(node.root, certificate), readFileSync(join(host.root, certificate)));
  const acme = ['--directory', `https://${address}:14000/dir`, '--ca-bundle', certificate];
  await node.ok(['claudecluster', 'domains', 'settings', ...acme, '--resolver', `${address}:8053`]);
  return {
    root,
    async point(domain, hosts) {
      const record = JSON.stringify({ host: `${domain}.`, addresses: hosts.map((one) => one.address) });
      for (const verb of ['clear-a', 'add-a']) await curl('--data', record, `http://${address}:8055/${verb}`);
    },
    log: () => host.ok(['journalctl', '--no-pager', '--output=cat', '--unit=pebble']),
  };
}
