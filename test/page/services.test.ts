/** Tests the first screen and the page of a service in Chromium, against a fake cluster. */
import { expect, it, vi } from 'vitest';
import { fakeServiceView } from '../../src/client/testing/services.ts';
import { fakeSession } from '../../src/client/testing/world.ts';
import { everyLook, flawsOf, useBrowser } from './browser.ts';
import { type Moment, scene } from './scenes.ts';

const { visit } = useBrowser();
const patiently = { timeout: 15_000 };

it('a new service appears without a reload, and its page pauses its deployment', async () => {
  const session = fakeSession();
  const { page, problems } = await visit(session);
  await page.getByText('No services yet').waitFor();
  const deploying = scene(1, 'failing');
  Object.assign(session.services, deploying.services);
  session.control.getUpdate = deploying.control.getUpdate;
  const steer = vi.spyOn(session.control, 'controlUpdate');
  await page
    .getByRole('row', { name: /shop.*Deploying.*ann, \d min ago.*1 on trial/ })
    .getByRole('link', { name: 'shop', exact: true })
    .click();
  page.once('dialog', (dialog) => void dialog.accept());
  await page.getByRole('button', { name: 'Pause' }).click();
  await expect
    .poll(() => steer.mock.calls[0]?.slice(0, 2), patiently)
    .toEqual([expect.stringMatching(/^d-shop/), 'pause']);
  expect(problems).toEqual([]);
});

it('an address is a link unless the application would get the login cookie', async () => {
  const session = fakeSession();
  const urls = ['https://shop.example.com', 'http://127.0.0.1:3000', 'javascript:alert(1)'];
  session.services.list = async () => urls.map((url, at) => fakeServiceView({ name: `app${at}`, urls: [url] }));
  const { page } = await visit(session);
  await page.getByRole('link', { name: 'shop.example.com' }).waitFor();
  expect([await page.locator('.url').count(), await page.locator('a.url').count()]).toEqual([3, 1]);
});

it('a hidden tab closes its stream, and follows again when it is shown', async () => {
  const { page } = await visit(scene(1));
  const setHidden = (value: boolean) =>
    page.evaluate(`Object.defineProperty(document, 'hidden', { value: ${value}, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'))`);
  const isStream = (request: { url(): string }): boolean => request.url().includes('/live/');
  const [reopened] = await Promise.all([page.waitForResponse(isStream), setHidden(false)]);
  await Promise.all([page.waitForEvent('requestfailed', (one) => one === reopened.request()), setHidden(true)]);
  expect(reopened.status()).toBe(200);
});

async function flawsOfScene(count: number, moment: Moment, looks: Parameters<typeof flawsOf>[2]): Promise<string[]> {
  const { page, problems } = await visit(scene(count, moment));
  expect(await page.getByRole('rowheader').count()).toBe(count);
  const flaws = await flawsOf(page, `${count}-${moment}`, looks);
  if (count !== 5) return [...flaws, ...problems];
  await page.getByRole('link', { name: 'shop', exact: true }).click();
  await page.getByText('order 1843 paid').waitFor();
  await page.locator('#traffic canvas').first().waitFor();
  return [...flaws, ...(await flawsOf(page, `shop-${moment}`, looks)), ...problems];
}

it('five services and the page of one pass axe during a bad deployment', async () => {
  expect(await flawsOfScene(5, 'failing', everyLook.slice(0, 2))).toEqual([]);
});

const moments = ['calm', 'canary', 'failing', 'failed'] as const;
it.each([1, 5, 50].flatMap((count) => moments.map((moment) => [count, moment] as const)))(
  '%i services pass axe in every look: %s',
  async (count, moment) => expect(await flawsOfScene(count, moment, everyLook)).toEqual([]),
  180_000,
);

it('the empty page, the question of a rollback and a report pass axe in every look', async () => {
  const flaws = await flawsOf((await visit(fakeSession())).page, 'empty', everyLook);
  const { page } = await visit(scene(1, 'failed'), { path: '/services/shop' });
  await page.getByRole('link', { name: 'Roll back to 1.7.0' }).click();
  await page.getByRole('link', { name: 'Cancel' }).waitFor();
  flaws.push(...(await flawsOf(page, 'rollback', everyLook)));
  await page.getByRole('link', { name: 'Cancel' }).click();
  await page.getByRole('link', { name: 'Report' }).click();
  await page.getByRole('heading', { name: 'Timeline' }).waitFor();
  expect([...flaws, ...(await flawsOf(page, 'deployment', everyLook))]).toEqual([]);
}, 180_000);
