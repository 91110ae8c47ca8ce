/** What the page and the command line say about a real service on one server. Each test continues from the one before. */

import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  instanceProcesses,
} from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { killHard } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';
import { everyLook, flawsOf, useBrowser } from './browser.ts';
import { badgeSays, buttonsOf, historyOf, openUi } from './real-page.ts';

const browser = useBrowser();
const timeout = 300_000;
const looks = everyLook.slice(0, 2);
let cluster: DevCluster;
let client: Client;

const dir = tempDir('page');
/** While it exists, a new process does not listen. */
const hold = join(dir, 'hold');
const shop = (version: string, code = ''): Application =>
  application('node', version, {
    manifest: { data: ['uploads'], domain: 'shop.localhost', port: undefined },
    before: `import * as fs from 'node:fs'; ${code}
      fs.writeFileSync('uploads/a.png', '');
      while (fs.existsSync('${hold}')) await new Promise((resolve) => setTimeout(resolve, 100));`,
  });
const open = () => openUi(browser, cluster, '/services/shop');

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  client = clientOf(cluster);
  await client.deploy(shop('1.0.0'));
}, timeout);
afterAll(() => cluster?.stop());

it('neither the page nor the command offers a pause while the last host is on trial', { timeout }, async () => {
  const blog = application('node', '1.0.0', { manifest: { name: 'blog' } });
  await client.deploy(blog);
  const { page } = await openUi(browser, cluster, '/services/blog');
  await client.run([
    ...deployArgs(application('node', '2.0.0', { manifest: { name: 'blog', soak: '10m' } })),
    '--detach',
  ]);
  await page.getByText('Hosts: 1 on trial').waitFor();
  expect(await buttonsOf(page)).toEqual(['Abort', 'Revert']);
  const { stderr } = await client.run(['deployments', 'pause', 'blog'], 3);
  expect(stderr).toMatch(/cannot be paused.*last host has begun.*abort/s);
  expect(await flawsOf(page, 'last-host', looks)).toEqual([]);
  await client.run(['deployments', 'abort', 'blog']);
  await page.getByRole('heading', { name: 'Deployment of 2.0.0 was aborted' }).waitFor();
  await client.runsOn(blog, ['n1']);
});

it('the card of a release that crashes has the line of its error, as the command has', { timeout }, async () => {
  const { page } = await open();
  const { stdout, stderr } = await client.run(deployArgs(shop('1.1.0', "await import('left-pad');")), 4);
  const [, said = 'a failure'] = /failed: (.*Cannot find package 'left-pad'.*)/.exec(stdout + stderr) ?? [];
  await page.getByRole('heading', { name: 'Deployment of 1.1.0 was rolled back' }).waitFor();
  expect(await page.locator('#deployment .failure p').first().innerText()).toContain(said);
  expect(await flawsOf(page, 'crash', looks)).toEqual([]);
});

it.each([
  ['a restart', () => ['restart', 'shop', '--yes']],
  ['a deployment', () => deployArgs(shop('1.2.0'))],
])(
  'a service without its data is down, and the advice after %s ends when it is back',
  { timeout },
  async (_, words) => {
    const { page } = await open();
    const uploads = join(cluster.dir, 'n1/service-state/shop/.claudecluster-data/uploads');
    renameSync(uploads, join(dir, 'away'));
    for (const { pid } of instanceProcesses(cluster, 'n1', 'shop')) killHard(pid);
    await badgeSays(page, 'Down');
    await client.run(words(), 4);
    await page.locator('#service').getByText('--accept-empty-data').waitFor();
    await badgeSays(page, 'Down');
    expect((await client.run(['services', 'show', 'shop'])).stdout).toMatch(/^shop 1.0.0 +down/);
    expect(await page.locator('main').innerText()).not.toContain('`');
    expect(await flawsOf(page, 'data-missing', looks)).toEqual([]);

    expect(existsSync(uploads)).toBe(false);
    renameSync(join(dir, 'away'), uploads);
    await badgeSays(page, 'Healthy');
    const outsideLog = page.locator('main section:not(#logs)');
    await expect
      .poll(async () => (await outsideLog.allTextContents()).join(), { timeout: 30_000 })
      .not.toMatch(/empty data|restore a snap/);
    expect(await page.locator('.card.bad').count()).toBe(0);
    expect(await flawsOf(page, 'data-back', looks)).toEqual([]);
  },
);

it('a restore is one entry of the history, and offers no button while it runs', { timeout }, async () => {
  const repository = ['--repository', join(dir, 'all'), '--restore-file', join(dir, 'file')];
  await client.deploy(shop('2.0.0'));
  await client.run(['snapshots', 'setup', 'shop', ...repository, '--yes']);
  await client.run(['snapshots', 'save', 'shop', '--yes']);
  const { page } = await open();
  expect(await buttonsOf(page)).toEqual(['Roll back to 1.0.0']);
  writeFileSync(hold, '');
  const restoring = client.run(['snapshots', 'restore', 'shop', '--yes']);
  await page.locator('#hosts').getByText('starting').waitFor();
  await badgeSays(page, 'Restoring');
  expect(await buttonsOf(page)).toEqual([]);
  expect((await client.run(['deployments', 'abort', 'shop'], 3)).stderr).toMatch(/step of a restore.*--undo/s);
  expect(await flawsOf(page, 'restoring', looks)).toEqual([]);
  rmSync(hold);
  await restoring;
  await page.getByRole('link', { name: /^Restored snapshot/ }).waitFor();
  expect((await historyOf(page)).slice(0, 2)).toEqual([expect.stringMatching(/^Restored snapshot/), 'Deployed 2.0.0']);
  const { stdout } = await client.run(['deployments', 'list', 'shop', '--limit', '2']);
  expect(stdout).toMatch(/\n\S+ +restore \w{8} +done .*\n\S+ +deploy +committed/);
});

it('an open page says that its service has been removed, and shows it again when it returns', { timeout }, async () => {
  const { page } = await open();
  await client.run(['services', 'remove', 'shop', '--yes']);
  await page.getByRole('heading', { name: 'shop has been removed' }).waitFor();
  expect((await page.locator('main').innerText()).replace(/\s+/g, ' ')).toBe(
    'shop has been removed Back to the services',
  );
  expect(await flawsOf(page, 'removed', looks)).toEqual([]);
  await client.deploy(shop('3.0.0'));
  await badgeSays(page, 'Healthy');
  await page.getByRole('log').waitFor();
});
