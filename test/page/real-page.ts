/** The page of `claudecluster ui` for a real cluster. */
import { once } from 'node:events';
import type { Page } from 'playwright-core';
import { onTestFinished } from 'vitest';
import { spawnCli } from '../support/cli.ts';
import type { DevCluster } from '../support/dev-cluster.ts';
import type { Tab, TestBrowser } from './browser.ts';

/** Logs in, and opens `path`. The command and the tab end with the test. */
export async function openUi(browser: TestBrowser, cluster: DevCluster, path = '/'): Promise<Tab> {
  const ui = spawnCli(['ui', '--json'], { config: cluster.config });
  onTestFinished(() => void ui.kill('SIGINT'));
  const [line] = (await once(ui.stdout as NodeJS.ReadableStream, 'data')) as [Buffer];
  const tab = await browser.open((JSON.parse(line.toString()) as { url: string }).url);
  tab.page.setDefaultTimeout(90_000);
  await tab.page.getByRole('navigation').waitFor();
  if (path !== '/') await tab.page.goto(new URL(path, tab.page.url()).href);
  return tab;
}

/** Waits until the badge beside the name of the service says this. */
export const badgeSays = (page: Page, label: string): Promise<void> =>
  page.locator('.title .badge').getByText(label, { exact: true }).waitFor();

/** Presses a button that asks first. */
export async function press(page: Page, name: string): Promise<void> {
  page.once('dialog', (dialog) => void dialog.accept());
  await page.getByRole('button', { name, exact: true }).click();
}

export const buttonsOf = (page: Page): Promise<string[]> =>
  page.locator('main :is(button, .button):visible').allInnerTexts();

/** The first cell of each row of the history, newest first. */
export const historyOf = (page: Page): Promise<string[]> =>
  page.locator('#deployments > .card > .scroll').getByRole('rowheader').allInnerTexts();
