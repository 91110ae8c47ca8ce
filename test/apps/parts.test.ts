/** contrib/examples/parts and its staging on one host, by the commands of its guide. Each case builds on the ones before. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { fetchFrom, localSite, type Site } from '../hosts/support/domains.ts';
import { type Mirror, startMirror } from '../hosts/support/mirror.ts';
import { waitForState } from '../hosts/support/services.ts';
import { withClient } from '../hosts/support/traffic.ts';
import { repoRoot } from '../support/cli.ts';
import { readDocument } from '../support/manual.ts';
import { patience } from '../support/patience.ts';
import { generateOnce, type Project, projectOn, typeIn } from './support/project.ts';
import { browserAt, openTab } from './support/tabs.ts';

vi.setConfig({ testTimeout: 900_000 * patience });
const { at, fleet } = useHosts(1, { also: ['haproxy', 'postgresql', 'redis-server'] });
const example = 'contrib/examples/parts';
const login = { username: 'ann', password: 'pässword: 1' };
const auth = `${login.username}:${login.password}`;
let mirror: Mirror;
let project: Project;
let production: Site;
let staging: Site;
/** The items of all orders that the API has confirmed. Each begins with its domain. */
const accepted: string[] = [];

const type = (line: string) => typeIn(at(0), project, ['sh', '-c', `${line} --yes`]);
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 120_000 * patience, interval: 1_000 });
const statusOf = (site: Site, path: string, ...flags: string[]) =>
  fetchFrom(at(0), site, path, '--output', '/dev/null', '--write-out', '%{http_code}', ...flags);
const inside = async (service: string, ...argv: string[]): Promise<string> =>
  (await at(0).ok(['claudecluster', 'run', service, '--', ...argv])).trim();
const onQueue = (service: string, call: string): Promise<string> =>
  inside(
    service,
    'node',
    '-e',
    `const queue = new (require('bullmq').Queue)('shipping', { connection: { url: process.env.REDIS_URL } });
    queue.${call}.then(console.log).then(() => queue.close())`,
  );

/** Runs `work` while visitors order in both environments. Returns their failures. */
async function withShoppers(work: () => Promise<unknown>): Promise<string[]> {
  const options = { address: at(0).address, ca: production.ca, sites: [production, { ...staging, auth }] };
  const program = new URL('support/shoppers-main.js', import.meta.url);
  const result = await withClient<Record<'accepted' | 'failures', string[]>>(fleet(), program, options, work);
  console.log(`${result.accepted.length} visitors ordered, ${result.failures.length} failed`);
  expect(result.accepted).not.toEqual([]);
  accepted.push(...result.accepted);
  return result.failures;
}

/** Each environment has shipped all of its orders, and knows no others. */
async function expectShipped(): Promise<void> {
  for (const [service, { domain }] of Object.entries({ api: production, 'api-staging': staging })) {
    const itemsWhere = (condition: string) =>
      inside(service, 'psql', '-Atc', `SELECT item FROM orders WHERE ${condition}`);
    await eventually(async () => {
      const shipped = new Set((await itemsWhere('shipped')).split('\n'));
      return accepted.filter((item) => item.startsWith(`${domain}/`) && !shipped.has(item));
    }).toEqual([]);
    expect(await itemsWhere(`item NOT LIKE '${domain}/%'`)).toBe('');
  }
}

beforeAll(async () => {
  mirror = await startMirror({ fleet: fleet() });
  await mirror.configure(at(0));
  project = projectOn(at(0), '/root/parts');
  cpSync(join(repoRoot, example), project.dir, { recursive: true });
  for (const part of ['api', 'site']) {
    const packageJson = readDocument(`${example}/${part}/package.json`);
    const locked = await generateOnce(`cat > package.json <<'END'\n${packageJson}END\nnpm install --package-lock-only`);
    await mirror.addProject(locked);
    cpSync(locked, join(project.dir, part), { recursive: true });
  }
  project.replace('site/claudecluster.yaml', /example\.com/g, 'shop.test');
});
afterAll(() => mirror?.stop());

it("the guide's commands deploy both parts, and their staging", async () => {
  const guide = readDocument('docs/guides/parts.md');
  for (const part of ['api', 'site']) expect(guide).toContain(readDocument(`${example}/${part}/claudecluster.yaml`));
  for (const [line] of guide.matchAll(/^claudecluster (deploy|secrets) [^#\n]+/gm))
    await type(line.includes('secrets') ? `echo '${auth}' | ${line}` : line);
  production = await localSite(at(0), 'shop.test');
  staging = { ...production, domain: 'staging.shop.test' };
  await eventually(() => fetchFrom(at(0), production, '/api/orders')).toBe('[]');
  await eventually(() => statusOf(staging, '/api/orders')).toBe('401');
  expect(await statusOf(staging, '/api/webhooks/payment', '--data', '')).toBe('204');
});

it('Chromium logs in to staging, and sees its order shipped', async () => {
  const browser = await browserAt(fleet(), at(0), staging, '--user', auth);
  onTestFinished(() => browser.close());
  const url = `https://${staging.domain}/`;
  const stranger = await openTab(browser, url, { ...login, password: 'wrong' });
  expect(stranger.responses[0]?.status()).toBe(401);

  const { page, problems, responses } = await openTab(browser, url, login);
  await page.getByLabel('Item').fill(`${staging.domain}/apples`);
  await page.getByRole('button', { name: 'Order' }).click();
  await page.getByText('apples: shipped').waitFor();
  expect(problems).toEqual([]);
  for (const response of responses) expect(response.headers()['cache-control'], response.url()).toMatch(/^private/);
  const script = responses.find((one) => one.request().resourceType() === 'script') ?? expect.unreachable();
  expect(await statusOf(staging, new URL(script.url()).pathname)).toBe('401');
  expect(await fetchFrom(at(0), production, '/api/orders')).toBe('[]');
});

it('no request fails and no job is lost while each part deploys and the API rolls back', async () => {
  const health = () =>
    Promise.all([production, staging].map((site) => fetchFrom(at(0), site, '/api/health', '-u', auth)));
  for (const part of ['api', 'site']) project.replace(`${part}/package.json`, '1.0.0', '2.0.0');
  project.replace('api/src/server.ts', "'ok'", "'fine'");
  project.replace('site/main.js', 'waiting', 'queued');
  const failures = await withShoppers(async () => {
    for (const words of ['api --env staging', 'site --env staging', 'api', 'site'])
      await type(`claudecluster deploy ${words}`);
    expect(await health()).toEqual(['fine', 'fine']);
    await type('claudecluster rollback api');
    expect(await health()).toEqual(['ok', 'fine']);
  });
  expect(failures).toEqual([]);
  await expectShipped();
});

it('queued jobs survive a reboot, and staging neither sees them nor loses its password', async () => {
  const waiting = async (): Promise<number> => Number(await onQueue('api', 'count()'));
  await withShoppers(async () => {
    await onQueue('api', 'pause()');
    await eventually(waiting).toBeGreaterThan(20);
    await at(0).reboot();
    for (const service of ['api', 'api-staging', 'site', 'site-staging']) await waitForState(at(0), service, 'healthy');
  });
  expect(await statusOf(staging, '/')).toBe('401');
  await eventually(() => onQueue('api-staging', 'count()')).toBe('0');
  expect(await waiting()).toBeGreaterThan(20);
  expect(await withShoppers(() => onQueue('api', 'resume()'))).toEqual([]);
  await expectShipped();
  await typeIn(at(0), project, ['claudecluster', 'services']);
});
