/** Tests texts and buttons that are easy to get wrong, in Chromium against a fake cluster. */
import { expect, it } from 'vitest';
import { fakeDeployPlan, fakeServiceDetail } from '../../src/client/testing/services.ts';
import type { ServiceDetail } from '../../src/deploy/service-api.ts';
import { everyLook, flawsOf, useBrowser } from './browser.ts';
import { buttonsOf } from './real-page.ts';
import { scene } from './scenes.ts';

const { open, visit } = useBrowser();

/** Opens `path` for a cluster whose only service is the shop of the scenes, with these changes. */
async function visitShop(path: string, change: (shop: ServiceDetail) => Partial<ServiceDetail>) {
  const session = scene(1);
  const before = await session.services.show('shop');
  const shop = { ...before, ...change(before) };
  Object.assign(session.services, { list: async () => [shop], show: async () => shop });
  return { session, shop, ...(await visit(session, { path })) };
}

const withVersion =
  (version: string) =>
  ({ release, releases, deployments }: ServiceDetail): Partial<ServiceDetail> => ({
    release: release && { ...release, version },
    releases: releases.map((one) => ({ ...one, version })),
    deployments: deployments.map((one) => ({ ...one, target: { ...one.target, version } })),
  });

it('"Cluster" names a service that is down, and asks for action', async () => {
  const nodes = fakeServiceDetail().nodes.map((node) => ({ ...node, healthy: false, state: 'unhealthy' as const }));
  const { page } = await visitShop('/cluster', () => ({ nodes }));
  await page.getByText('shop: unhealthy on n1, n2, n3').waitFor();
  expect(await page.locator('main').innerText()).not.toContain('No action required');
  expect(await flawsOf(page, 'cluster-service-down', everyLook.slice(0, 2))).toEqual([]);
});

it('releases of one version have different buttons', async () => {
  const { page } = await visitShop('/services/shop', withVersion('1.0.0'));
  expect(await buttonsOf(page)).toEqual(['Roll back to 1.0.0 (7777777777)', 'Roll back to 1.0.0 (6666666666)']);
});

it("a long version leaves its button on a phone's screen", async () => {
  const version = `1.0.0+${'0123456789abcdef'.repeat(4)}`;
  const { page, session, shop } = await visitShop('/services/shop', withVersion(version));
  const target = shop.releases[1] ?? fakeDeployPlan().target;
  session.services.plan = async () => fakeDeployPlan({ action: 'rollback', target });
  const rightEdge = async (selector: string): Promise<number> => {
    const { x = 0, width = Number.NaN } = (await page.locator(selector).first().boundingBox()) ?? {};
    return x + width;
  };
  const looks = everyLook.slice(0, 2);
  expect(await flawsOf(page, 'long-version', looks)).toEqual([]);
  expect(await rightEdge('#deployments .button')).toBeLessThan(390);
  await page.locator('#deployments .button').first().click();
  await page.getByRole('link', { name: 'Cancel' }).waitFor();
  expect(await flawsOf(page, 'long-version-question', looks)).toEqual([]);
  expect(await rightEdge('button.primary')).toBeLessThan(390);
  await page.getByRole('link', { name: 'Services', exact: true }).click();
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  expect(await flawsOf(page, 'long-version-list', looks)).toEqual([]);
});

it("commands in our texts are code, also after a live change, and a user's backticks stay", async () => {
  const maintenance = { message: 'back `soon`', by: 'ann', since: new Date().toISOString() };
  const { page, shop, problems } = await visitShop('/services/shop', () => ({ maintenance, notes: ['run `first`'] }));
  await page.locator('code').getByText('first', { exact: true }).waitFor();
  shop.notes = ['run `second` now'];
  await page.locator('code').getByText('second', { exact: true }).waitFor();
  expect((await page.locator('main').innerText()).match(/`.*`/g)).toEqual(['`soon`']);
  expect(problems).toEqual([]);
});

it('a fresh login link works in a tab that shows the login form', async () => {
  const { ui } = await visit(scene(1));
  const { page } = await open(new URL('/', ui.url()).href);
  await page.locator('code').getByText('claudecluster ui').waitFor();
  await page.goto(ui.url());
  await page.getByRole('link', { name: 'shop', exact: true }).waitFor();
});
