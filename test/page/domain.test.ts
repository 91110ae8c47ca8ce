/** Loads the page of an application in Chromium, over HTTPS through the proxy of a real node. */
import { createHash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { application, clientOf } from '../support/applications.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { exportCa, hostsOfDomain, proxyPort } from '../support/domains.ts';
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
