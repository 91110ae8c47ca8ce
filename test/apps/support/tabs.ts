/** Chromium in the network of a fleet, where it reaches nothing else. Its tabs record what a visitor would suffer. */
import { createHash, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Browser, HTTPCredentials, Page, Response } from 'playwright-core';
import { expect } from 'vitest';
import { fetchFrom, type Site } from '../../hosts/support/domains.ts';
import type { Fleet } from '../../hosts/support/fleet.ts';
import type { Host } from '../../hosts/support/host.ts';
import { chromiumPath, launchChromium } from '../../page/browser.ts';
import { patience } from '../../support/patience.ts';

export interface Tab {
  page: Page;
  responses: Response[];
  /** Failed requests and uncaught errors. */
  problems: string[];
}

/** Starts a browser for which the site's domain resolves to this host. */
export async function browserAt(fleet: Fleet, host: Host, site: Site, ...curlFlags: string[]): Promise<Browser> {
  const wrapper = join(dirname(fleet.nodeInLan), 'chromium-in-lan');
  writeFileSync(wrapper, `#!/bin/sh\nexec ${fleet.inLan.join(' ')} ${chromiumPath()} "$@"\n`, { mode: 0o755 });
  const args = [
    '--no-proxy-server',
    `--host-resolver-rules=MAP ${site.domain} ${host.address}, MAP * ~NOTFOUND`,
    `--ignore-certificate-errors-spki-list=${await verifiedKeyHash(host, site, curlFlags)}`,
  ];
  return launchChromium(args, wrapper);
}

/** Chromium takes no CA as an argument. So curl verifies the certificate, and Chromium pins its key. */
async function verifiedKeyHash(host: Host, site: Site, flags: string[]): Promise<string> {
  const chain = () =>
    fetchFrom(host, site, '/', ...flags, '--output', '/dev/null', '--write-out', '%{http_code}\n%{certs}');
  await expect.poll(chain, { timeout: 60_000 * patience, interval: 1_000 }).toMatch(/^200/);
  const key = new X509Certificate(await chain()).publicKey.export({ type: 'spki', format: 'der' });
  return createHash('sha256').update(key).digest('base64');
}

/** Each tab has its own profile, so no other tab fills its cache. */
export async function openTab(browser: Browser, url: string, httpCredentials?: HTTPCredentials): Promise<Tab> {
  const page = await browser.newPage({
    viewport: { width: 400, height: 300 },
    ...(httpCredentials && { httpCredentials }),
  });
  const tab: Tab = { page, responses: [], problems: [] };
  page.setDefaultTimeout(60_000 * patience);
  page.on('pageerror', ({ message }) => tab.problems.push(message));
  page.on('requestfailed', (request) => tab.problems.push(`${request.failure()?.errorText} ${request.url()}`));
  page.on('response', (response) => {
    tab.responses.push(response);
    if (response.status() >= 400) tab.problems.push(`${response.status()} ${response.url()}`);
  });
  await page.goto(url);
  return tab;
}
