/** Chromium for the tests of one file, and a visit to the real site with a fake cluster behind it. */
import { mkdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { type Browser, chromium, type Page } from 'playwright-core';
import { afterAll, beforeAll, onTestFinished } from 'vitest';
import { findProgram } from '../../scripts/lib/setup.js';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { within } from '../../src/base/within.ts';
import type { Session } from '../../src/client/session.ts';
import { serveUi, type Ui } from '../../src/web/ui/serve.ts';

export const screenshots = fileURLToPath(new URL('../../.cache/page/', import.meta.url));
const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

export interface Tab {
  page: Page;
  /** The browser's errors so far. */
  problems: string[];
}

export interface TestBrowser {
  /** Opens a URL in a fresh profile, which ends with the test. */
  open(url: string, zone?: string): Promise<Tab>;
  /** Opens the page at `path` as a logged-in user. */
  visit(session: Session, options?: { path?: string; steers?: boolean; zone?: string }): Promise<Tab & { ui: Ui }>;
}

export const chromiumPath = (): string => findProgram('chromium') ?? 'chromium';

export function launchChromium(args: string[] = [], executablePath = chromiumPath()): Promise<Browser> {
  return chromium.launch({
    executablePath,
    args: ['--disable-background-networking', '--disable-sync', '--disable-gpu', '--disable-quic', ...args],
  });
}

/** A profile normally closes in a fraction of a second. */
const closeMs = 10_000;

export function useBrowser(): TestBrowser {
  let browser: Browser;
  beforeAll(async () => {
    mkdirSync(screenshots, { recursive: true });
    browser = await launchChromium();
  });
  afterAll(() => browser?.close());
  const open: TestBrowser['open'] = async (url, zone = 'UTC') => {
    const context = await browser.newContext({ timezoneId: zone });
    onTestFinished(async () => {
      if ((await within(systemClock, closeMs, context.close())) !== null) return;
      // That says nothing about the page, and must not fail the next tests. Playwright kills a browser that hangs.
      console.warn('Chromium hangs while closing a profile; starting it again');
      await browser.close();
      browser = await launchChromium();
    });
    const page = await context.newPage();
    const problems: string[] = [];
    page.on('pageerror', ({ message }) => problems.push(message));
    page.on('console', (line) => void (line.type() === 'error' && problems.push(line.text())));
    await page.goto(url);
    return { page, problems };
  };
  return {
    open,
    async visit(session, { path = '/', steers = true, zone } = {}) {
      const ui = await serveUi(session, systemClock, { port: 0, who: 'operator/ann', mayControl: steers });
      onTestFinished(() => ui.close());
      const tab = await open(ui.url(), zone);
      await tab.page.getByRole('navigation').waitFor();
      if (path === '/') await tab.page.waitForLoadState();
      else await tab.page.goto(new URL(path, tab.page.url()).href);
      return { ...tab, ui };
    },
  };
}

export const everyLook = [
  ['light', 1_280],
  ['dark', 390],
  ['dark', 1_280],
  ['light', 390],
] as const;

/** Takes a picture in each look. Returns what axe finds, and whether the page is wider than its window. */
export async function flawsOf(
  page: Page,
  name: string,
  looks: readonly (typeof everyLook)[number][],
): Promise<string[]> {
  // The content security policy does not apply to evaluated code.
  await page.evaluate(axe);
  const found: string[] = [];
  for (const [colorScheme, width] of looks) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const flaws = await page.evaluate<string[]>(`axe.run({ resultTypes: ['violations'] }).then(({ violations }) => [
      ...violations.map(({ id, nodes }) => id + ': ' + nodes[0].html),
      ...(document.documentElement.scrollWidth > innerWidth ? ['it scrolls sideways'] : []),
    ])`);
    await page.screenshot({ path: `${screenshots}${name}-${colorScheme}-${width}.png`, fullPage: true });
    found.push(...flaws.map((flaw) => `${name}, ${colorScheme}, ${width}: ${flaw}`));
  }
  return found;
}
