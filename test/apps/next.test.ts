/** Next.js from its empty template, built on a host as a standalone server, with a revalidated page and an optimised image. */
import { expect } from 'vitest';
import { waitFor } from '../support/wait.ts';
import type { Client } from './support/client.ts';
import { describeLifecycle, type Version } from './support/lifecycle.ts';
import { npmProject } from './support/project.ts';

const redPixel = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAIAAACQd1PeAAAADElEQVR4nGP4z8AAAAMBAQDJ/pLvAAAAAElFTkSuQmCC';

const newsPage = `
import { cacheLife } from 'next/cache';

export default async function News() {
  'use cache';
  cacheLife({ stale: 300, revalidate: 2, expire: 3600 });
  return <p>{'news of 1.0.0, rendered at ' + Date.now()}</p>;
}`;

const startupCheck = `
export function register() {
  if (process.env.NEXT_RUNTIME === 'nodejs' && !process.env.API_URL) {
    console.error('Error: API_URL is not set');
    process.exit(1);
  }
}`;

/** Returns the time at which the page was rendered. No response may ever come from another version. */
async function renderedAtMs(request: Client, version: Version): Promise<number> {
  const { status, headers, body } = await request('/news');
  const [, seen, time] = /news of ([\d.]+), rendered at (\d+)/.exec(body) ?? [];
  expect([status, seen], body).toEqual([200, version]);
  expect(headers['x-nextjs-cache']?.[0]).toMatch(/HIT|STALE/);
  return Number(time);
}

/** When the page was last seen to be revalidated. */
let revalidatedAtMs = 0;

describeLifecycle({
  section: 'Next.js',
  mirror: { node: [26] },
  async create() {
    const project = await npmProject(`
      npx --yes create-next-app@16.4.3 . --empty --js --app --no-tailwind --no-eslint --use-npm --disable-git --skip-install --yes
      npm install --package-lock-only
      mkdir -p public
      echo ${redPixel} | base64 -d > public/logo.png`);
    project.replace('next.config.mjs', '/* config options here */', "output: 'standalone',");
    return project;
  },
  versions: {
    '1.0.0': (project) => project.write('app/news/page.js', newsPage),
    '2.0.0': (project) => project.replace('app/news/page.js', '1.0.0', '2.0.0'),
    '3.0.0': (project) => project.write('instrumentation.js', startupCheck),
  },
  cause: /API_URL is not set/,
  logLine: /Ready in/,
  async expectServing(request, version, step) {
    const first = await renderedAtMs(request, version);
    // A new process finds the revalidated page only on the disk.
    if (step === 'reboot') expect(first).toBeGreaterThanOrEqual(revalidatedAtMs);
    // `waitFor` would swallow the failure of a response from another version, so it is returned and thrown here.
    const next = () =>
      renderedAtMs(request, version).then(
        (time) => time > first && time,
        (error: Error) => error,
      );
    const revalidated = await waitFor('the page to be revalidated', next, { timeoutMs: 30_000, everyMs: 500 });
    if (revalidated instanceof Error) throw revalidated;
    revalidatedAtMs = revalidated;

    const home = await request('/');
    expect(home.body).toContain('Hello World!');
    const script = /src="(\/_next\/static\/[^"]+)"/.exec(home.body)?.[1] ?? '/no-script-in-the-page';
    expect((await request(script)).status).toBe(200);

    const image = () => request('/_next/image?url=/logo.png&w=64&q=75', { headers: { Accept: 'image/webp' } });
    expect((await image()).headers['content-type']).toEqual(['image/webp']);
    const isCached = async (): Promise<boolean> => (await image()).headers['x-nextjs-cache']?.[0] === 'HIT';
    await waitFor('the image to be cached', isCached, { timeoutMs: 10_000, everyMs: 500 });
  },
});
