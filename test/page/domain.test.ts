/** Loads the page of an application in Chromium, over HTTPS through the proxy of a real node. */
import { createHash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { application, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { exportCa, hostsOfDomain, proxyPort } from '../support/domains.ts';
import { longer } from '../support/longer.ts';
import { tempDir } from '../support/temp.ts';
import { launchChromium } from './browser.ts';

const domain = 'shop.localhost';
const script =
  "fetch('/api').then((r) => r.text()).then((text) => { document.querySelector('p').textContent = text; })";
const page = `<!doctype html><title>Shop</title><p></p><script>${script}</script>`;
const after = `server.removeAllListeners('request').on('request', ({ url, headers }, response) => {
  response.setHeader('content-type', 'text/html');
  response.end(url === '/api' ? 'via ' + headers['x-forwarded-proto'] : ${JSON.stringify(page)});
});`;

/** Chromium takes no CA as an argument. So the certificate is verified against the CA here, and its key is pinned. */
async function verifiedKeyHash(port: number, ca: string): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port, servername: domain, ca });
  await once(socket, 'secureConnect');
  const { publicKey } = new X509Certificate(socket.getPeerCertificate().raw);
  socket.destroy();
  return createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest('base64');
}

it("Chromium follows the redirect to HTTPS, and loads an application's page over HTTP/2", async () => {
  const cluster = await startDevCluster({ nodes: 1 });
  onTestFinished(() => cluster.stop(), 120_000);
  await clientOf(cluster).deploy(application('node', '1.0.0', { manifest: { port: undefined, domain }, after }));
  const [host] = await hostsOfDomain(cluster, domain);
  const base = cluster.nodes[0]?.base ?? '';
  const key = await verifiedKeyHash(proxyPort(base), await exportCa(cluster));
  const browser = await launchChromium([`--ignore-certificate-errors-spki-list=${key}`]);
  onTestFinished(() => browser.close());
  const tab = await browser.newPage();

  await tab.goto(`http://${domain}:${proxyPort(base, 'http')}/`);

  expect(tab.url()).toBe(`${host?.url}/`);
  await tab.getByText('via https').waitFor();
  expect(await tab.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol")).toBe('h2');
}, 240_000);

/** Returns the arguments that deploy these files as a static site. */
function staticSite(manifest: object, files: Record<string, string>): string[] {
  const dir = tempDir('site');
  mkdirSync(join(dir, 'dist', 'assets'), { recursive: true });
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify({ static: 'dist', soak: '0s', ...manifest }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, 'dist', name), text);
  return ['deploy', dir, '--yes'];
}

longer(
  'Chromium logs in to staging, and calls its API with a Bearer token on every host',
  async () => {
    const cluster = await startDevCluster({ nodes: 1, workers: 1 });
    onTestFinished(() => cluster.stop(), 120_000);
    const run = async (args: string[], stdin = ''): Promise<void> => {
      const { code, stdout, stderr } = await cluster.cli(args, { stdin });
      expect(code, stdout + stderr).toBe(0);
    };
    const setSecret = (name: string, value: string) => run(['secrets', 'set', 'site-staging', name, '--yes'], value);
    const internal = { internal: true, environments: { staging: {} } };
    const api = application('node', '1.0.0', {
      manifest: { name: 'api', port: undefined, ...internal },
      after: `server.removeAllListeners('request').on('request', ({ headers }, response) =>
      response.end(headers.authorization + ' with ' + headers.cookie));`,
    });
    const manual = staticSite(
      { name: 'manual', ...internal },
      {
        'index.html': '<body><script src="/blog/assets/a.js"></script>',
        'assets/a.js': "document.write('The manual')",
      },
    );
    const site = staticSite(
      {
        name: 'site',
        domain: 'www.localhost',
        routes: { '/api': 'api', '/blog': 'manual' },
        assets: { '/assets': 'dist/assets' },
        environments: { staging: { domain, access: { password: 'LOGIN' } } },
      },
      {
        'index.html': '<script src="/assets/main.js"></script>',
        'assets/main.js': `document.cookie = 'own=1';
        const call = (method) => fetch('/api/orders', { method, headers: { authorization: 'Bearer t0ken' } })
          .then((answer) => answer.ok ? answer.text() : answer.status);`,
      },
    );
    await setSecret('LOGIN', 'ann:one');
    for (const args of [deployArgs(api), manual, site]) await run([...args, '--env', 'staging']);
    const ports = cluster.nodes.map(({ base }) => proxyPort(base));
    expect(ports).toHaveLength(2);
    const ca = await exportCa(cluster);
    const keys = await Promise.all(ports.map((port) => eventually('the certificate', () => verifiedKeyHash(port, ca))));
    const browser = await launchChromium([`--ignore-certificate-errors-spki-list=${keys.join()}`]);
    onTestFinished(() => browser.close());
    // The browser has the password only for the first host. Cookies ignore the port.
    const origin = `https://${domain}:${ports[0]}`;
    const tab = await browser.newPage({ httpCredentials: { username: 'ann', password: 'one', origin } });
    const callApi = () => tab.evaluate("Promise.all(['GET', 'POST'].map(call))");
    const answers = ['Bearer t0ken with own=1', 'Bearer t0ken with own=1'];

    for (const port of [...ports, ports[0]]) {
      await tab.goto(`https://${domain}:${port}/blog`);
      await tab.getByText('The manual').waitFor();
      await tab.goto(`https://${domain}:${port}/`);
      expect(await callApi()).toEqual(answers);
    }
    expect(await tab.evaluate('document.cookie')).toBe('own=1');
    await setSecret('OTHER', 'value');
    expect(await callApi()).toEqual(answers);
    await setSecret('LOGIN', 'ann:two');
    expect(await callApi()).toEqual([401, 401]);
  },
  400_000,
);
