/** Uses the page of `claudecluster ui` in Chromium, with a real node, its proxy and real requests. */
import { expect, it, onTestFinished } from 'vitest';
import { startWebClient } from '../../scripts/lib/web-client.ts';
import { application, clientOf } from '../support/applications.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';
import { everyLook, flawsOf, useBrowser } from './browser.ts';
import { openUi } from './real-page.ts';

const browser = useBrowser();
const domain = 'shop.localhost';
const after = "server.on('request', ({ url }) => url === '/' && console.log('<b>served</b> by ' + version));";
const shop = (version: string) => application('node', version, { manifest: { port: undefined, domain }, after });

it('the page shows the requests and the log of a real service, and its button rolls the service back', async () => {
  const cluster = await startDevCluster({ nodes: 1 });
  onTestFinished(() => cluster.stop(), 120_000);
  const client = clientOf(cluster);
  await client.deploy(shop('1.0.0'));
  const requests = startWebClient(await hostsOfDomain(cluster, domain, { keepAlive: true }), 100);
  onTestFinished(async () => void (await requests.stop()));
  const { page, problems } = await openUi(browser, cluster);

  await page.getByRole('img', { name: /^Last hour: [1-9]\d* requests, 0 failed/ }).waitFor();
  await page
    .getByRole('row', { name: /Healthy.*Deployed 1.0.0/ })
    .getByRole('link', { name: 'shop', exact: true })
    .click();
  const log = page.getByRole('log');
  await log.getByText('<b>served</b> by 1.0.0').first().waitFor();

  await client.deploy(shop('2.0.0'));
  await log.getByText('served</b> by 2.0.0').first().waitFor();
  await page.getByRole('img', { name: /Deployments: 2.0.0/ }).waitFor();
  const button = page.getByRole('link', { name: 'Roll back to 1.0.0' });
  await button.waitFor();
  expect(await flawsOf(page, 'real', everyLook.slice(0, 1))).toEqual([]);

  await button.click();
  await page.getByText('shop will roll back from 2.0.0 to 1.0.0 on n1').waitFor();
  expect((await client.show('shop')).deployment).toMatchObject({ action: 'deploy' });
  await page.getByRole('button', { name: 'Roll back to 1.0.0' }).click();
  await page.getByRole('row', { name: /^Rolled back to 1.0.0.*current/ }).waitFor();
  await client.runsOn({ name: 'shop', version: '1.0.0' }, ['n1']);
  expect((await requests.stop()).failures).toEqual([]);
  expect(problems).toEqual([]);
}, 400_000);
