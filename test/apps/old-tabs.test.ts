/**
 * Tabs stay open in Chromium while three hosts deploy and roll back, and then load a lazy route. The projects come from
 * their generators, and `deploy` proposes their manifests. Each case builds on the ones before it.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Browser, Response } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { joinCluster, useHosts } from '../hosts/support/cluster.ts';
import { fetchFrom, localSite, type Site } from '../hosts/support/domains.ts';
import type { Host } from '../hosts/support/host.ts';
import { withSsh } from '../hosts/support/laptop.ts';
import { type Mirror, startMirror } from '../hosts/support/mirror.ts';
import { listServices } from '../hosts/support/services.ts';
import { patience } from '../support/patience.ts';
import { nextJs, scriptOf, vite } from './support/generators.ts';
import { generateOnce, type Project, projectOn, typeIn } from './support/project.ts';
import { browserAt, openTab, type Tab } from './support/tabs.ts';

/** The page shows `page of vN` once its scripts run. Its route #orders imports a chunk, which shows `orders of vN`. */
const vitePage = `
document.body.insertAdjacentHTML('afterbegin', '<p id="version">page of v0</p><a href="#orders">Orders</a>');
addEventListener('hashchange', async () => (await import('./orders.js')).show());`;

const nextPage = `'use client';
import dynamic from 'next/dynamic';
import Link from 'next/link';
import { useEffect, useState } from 'react';

const Orders = dynamic(() => import('./orders.js'));

export default function Home() {
  const [route, setRoute] = useState(null);
  useEffect(() => {
    setRoute(location.hash);
    addEventListener('hashchange', () => setRoute(location.hash));
  }, []);
  return route !== null && <main>
    <p id="version">page of v0</p>
    <a href="#orders">Orders</a> <Link href="/about" prefetch={false}>About</Link>
    {route === '#orders' && <Orders />}
  </main>;
}`;

/** Makes a chunk large enough for gzip. */
const orders = `<p id="orders" title="${'apples '.repeat(500)}">orders of v0</p>`;

const { at, fleet } = useHosts(4, { voters: 3, also: withSsh });
const voters = (): Host[] => [0, 1, 2].map(at);
let mirror: Mirror;

beforeAll(async () => {
  mirror = await startMirror({ fleet: fleet() });
  for (const host of fleet().hosts) await mirror.configure(host);
});

afterAll(() => mirror?.stop());

describe('Next.js', { timeout: 900_000 * patience }, () => {
  const app = useApplication(nextJs, () => ({
    'app/page.js': nextPage,
    'app/orders.js': `export default function Orders() { return ${orders}; }`,
    'app/about/page.js': 'export default function About() { return <p id="about">about of v0</p>; }',
  }));
  let tabs: OldTab[];

  it('serves the lazy route of every old tab after two deployments and a rollback', async () => {
    tabs = await deployTwiceAndRollBack(app);
    for (const tab of tabs) await expectLazyRoute(tab);
  });

  it('takes every old tab to the current version with a link to a page that the server renders', async () => {
    for (const { page, problems } of tabs) {
      await page.getByRole('link', { name: 'About' }).click();
      expect(await page.textContent('#about')).toBe('about of v2');
      // Next.js sees the response of another build, cancels it, and loads the whole page.
      expect(problems.filter((problem) => !/^net::ERR_ABORTED .*_rsc=/.test(problem))).toEqual([]);
    }
  });

  afterAll(() => app.claudecluster('services remove web --yes'));
});

describe('Vite', { timeout: 600_000 * patience }, () => {
  const app = useApplication(vite, (project) => ({
    'src/main.js': project.read('src/main.js') + vitePage,
    'src/orders.js': `export const show = () => document.body.insertAdjacentHTML('afterbegin', '${orders}');`,
  }));
  /** The path of the lazy chunk, by version. */
  const chunks = new Map<number, string>();
  const chunkFrom = (host: Host, version: number) => app.fetch(host, chunks.get(version) ?? expect.unreachable());
  let tabs: OldTab[];

  /** The versions of the voters' pages, sorted. Their scripts come from `scriptHost`, or else from the page's host. */
  async function versionsServed(scriptHost?: Host): Promise<number[]> {
    const versionOn = async (host: Host): Promise<number> => {
      const [script = '/'] = /\/assets\/[^"]+\.js/.exec(await app.fetch(host, '/')) ?? [];
      return Number(/page of v(\d)/.exec(await app.fetch(scriptHost ?? host, script))?.[1]);
    };
    const versions: number[] = [];
    for (const host of voters()) versions.push(await versionOn(host));
    return versions.sort();
  }

  it('serves the lazy route of every old tab after two deployments and a rollback', async () => {
    tabs = await deployTwiceAndRollBack(app);
    for (const tab of tabs) chunks.set(tab.version, await expectLazyRoute(tab));
  });

  it('shows the version of the rollback after a reload, whichever page the tab has cached', async () => {
    for (const { page, problems } of tabs) {
      await page.reload();
      expect(await page.textContent('#version')).toBe('page of v2');
      expect(problems).toEqual([]);
      await page.close();
    }
  });

  it('answers a script that no release has with 404', async () => {
    for (const host of voters()) expect(await app.fetch(host, '/assets/orders-B4dH4sh0.js')).toMatch(/^HTTP\S+ 404/);
  });

  it('serves no assets during maintenance, and the old ones again after it', async () => {
    await app.claudecluster('maintenance on spa --message Stocktaking');
    for (const host of voters())
      for (const version of [1, 2]) expect.soft(await chunkFrom(host, version)).toMatch(/^HTTP\S+ 503.*Stocktaking/s);
    await app.claudecluster('maintenance off spa');
    for (const host of voters()) expect(await chunkFrom(host, 1)).toContain('orders of v1');
  });

  it("serves an old tab whose client joins a canary's share, and the canary's tab after an abort", async () => {
    const old = await app.openTabs(2);
    // This share includes the addresses of the browsers and of curl.
    await app.deploy(4, '--canary-share 99% --detach');
    await eventually(() => versionsServed()).toEqual([4, 4, 4]);
    const ofCanary = await app.openTabs(4);
    for (const tab of old) await expectLazyRoute(tab);
    await app.claudecluster('deployments abort spa');
    await app.waitUntilEnded();
    await app.openTabs(2);
    for (const tab of ofCanary) await expectLazyRoute(tab);
  });

  it('has the new scripts on all hosts while only the first one has switched', async () => {
    app.changeManifest({ redirect: ['www.spa.test'] });
    await app.deploy(5, '--canary --detach');
    const record = async () => JSON.parse(await at(0).ok(['claudecluster', 'deployments', 'show', 'spa', '--json']));
    await eventually(record).toHaveProperty('tasks.0.phase', 'committed');
    for (const host of voters()) expect.soft(await versionsServed(host), host.name).toEqual([2, 2, 5]);
    await app.claudecluster('deployments resume spa');
    await app.waitUntilEnded();
  });

  it('redirects www on every host, with a certificate of its own', async () => {
    const www = await localSite(at(0), 'www.spa.test');
    const flags = ['--output', '/dev/null', '--write-out', '%{http_code} %{redirect_url}'];
    for (const host of voters())
      for (const path of ['/a%20b?c=d&e', chunks.get(1)])
        await eventually(() => fetchFrom(host, www, path, ...flags)).toBe(`308 https://spa.test${path}`);
  });

  it("has only the current release's assets on a host that joins later", async () => {
    for (const tab of await app.openTabs(5)) chunks.set(5, await expectLazyRoute(tab));
    const token = await at(0).ok(['claudecluster', 'token', 'create']);
    expect(await joinCluster(at(3), at(0), token)).toMatchObject({ code: 0 });
    await eventually(app.view).toMatchObject({ nodes: Array(4).fill({ state: 'healthy' }) });
    await app.waitUntilEnded();
    await eventually(() => chunkFrom(at(3), 5)).toContain('orders of v5');
    for (const version of [1, 2]) expect(await chunkFrom(at(3), version)).toMatch(/^HTTP\S+ 404/);
  });

  it('fails the lazy route of an old tab without `assets`', async () => {
    app.changeManifest({ assets: undefined });
    await app.deploy(6);
    const unprotected = await app.openTabs(6);
    await app.deploy(7);
    for (const { page, problems } of unprotected) {
      await page.getByRole('link', { name: 'Orders' }).click();
      await eventually(async () => problems.join('\n')).toMatch(/^404 \S+\/orders-.*dynamically imported module/ms);
    }
    for (const host of voters()) expect(await chunkFrom(host, 1)).toContain('orders of v1');
  });
});

interface OldTab extends Tab {
  host: Host;
  version: number;
}

/** Sets up a project for the cases of one suite. In the files of `sourcesOf`, `of v0` names the version. */
function useApplication(generated: typeof vite, sourcesOf: (project: Project) => Record<string, string>) {
  const { name } = generated;
  const browsers = new Map<Host, Browser>();
  let project: Project;
  let sources: Record<string, string>;
  let site: Site;

  beforeAll(async () => {
    const dir = await generateOnce(scriptOf(generated));
    for (const part of ['.tools', name]) await mirror.addProject(join(dir, part));
    project = projectOn(at(0), `/root/${name}`);
    await promisify(execFile)('cp', ['-a', join(dir, name), project.dir]);
    sources = sourcesOf(project);
  });
  afterAll(() => Promise.all([...browsers.values()].map((browser) => browser.close())));

  const claudecluster = (words: string) => typeIn(at(0), project, ['claudecluster', ...words.trim().split(' ')]);
  const view = async () => (await listServices(at(0))).find((service) => service.name === name);
  return {
    name,
    claudecluster,
    view,
    waitUntilEnded: () => eventually(view).toMatchObject({ deployment: { outcome: expect.any(String) } }),
    fetch: (host: Host, path: string) => fetchFrom(host, site, path, '--include'),
    changeManifest: (fields: object) =>
      project.write('claudecluster.yaml', stringify({ ...parse(project.read('claudecluster.yaml')), ...fields })),
    async deploy(version: number, flags = ''): Promise<void> {
      for (const [path, text] of Object.entries(sources)) project.write(path, text.replace('of v0', `of v${version}`));
      await claudecluster(`deploy --yes ${flags}`);
      site ??= await localSite(at(0), `${name}.test`);
    },
    /** Opens a tab on each voter, and expects this version in it. */
    async openTabs(version: number): Promise<OldTab[]> {
      const tabs: OldTab[] = [];
      for (const host of voters()) {
        const browser = browsers.get(host) ?? (await browserAt(fleet(), host, site));
        browsers.set(host, browser);
        const tab = await openTab(browser, `https://${site.domain}/`);
        expect(await tab.page.textContent('#version'), host.name).toBe(`page of v${version}`);
        tabs.push({ ...tab, host, version });
      }
      return tabs;
    },
  };
}

/** Ends on version 2. Returns a tab for each of the three versions on each voter. */
async function deployTwiceAndRollBack(app: ReturnType<typeof useApplication>): Promise<OldTab[]> {
  await app.deploy(1, `--domain ${app.name}.test`);
  const tabs = await app.openTabs(1);
  app.changeManifest({ soak: '1s' });
  for (const version of [2, 3]) {
    await app.deploy(version);
    tabs.push(...(await app.openTabs(version)));
  }
  await app.claudecluster(`rollback ${app.name} --yes`);
  return tabs;
}

/** Expects that the tab downloads its own version's chunk only now, from its host. Returns the chunk's path. */
async function expectLazyRoute({ page, responses, problems, host, version }: OldTab): Promise<string> {
  const [label, text] = [`v${version} on ${host.name}`, `orders of v${version}`];
  const ofType = (type: string): Response[] => responses.filter((one) => one.request().resourceType() === type);
  const loaded = ofType('script').length;

  await page.getByRole('link', { name: 'Orders' }).click();

  const shown = async () => [...problems, ...(await page.locator('#orders').allTextContents())];
  await eventually(shown, 100).not.toEqual([]);
  expect(await shown(), label).toEqual([text]);
  expect(ofType('document'), label).toHaveLength(1);
  const chunk = ofType('script')[loaded] ?? expect.unreachable(`${label} requested no script`);
  expect(await chunk.text(), label).toContain(text);
  expect(await chunk.serverAddr(), label).toEqual({ ipAddress: host.address, port: 443 });
  expect(chunk.headers()['content-encoding'], label).toBe('gzip');
  // A prefetch would be a second entry, and a cached response transfers no body.
  const downloads = `performance.getEntriesByName('${chunk.url()}').map((one) => one.transferSize > one.encodedBodySize)`;
  expect(await page.evaluate(downloads), label).toEqual([true]);
  return new URL(chunk.url()).pathname;
}

function eventually<T>(read: () => Promise<T>, everyMs = 2_000) {
  return expect.poll(read, { timeout: 120_000 * patience, interval: everyMs });
}
