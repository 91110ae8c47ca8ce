/** What the page and the command line say about a real cluster of three voters. Each test continues from the one before. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createFaultInjector } from '../faults/support/fault-injector.ts';
import { application, type Client, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';
import { everyLook, flawsOf, useBrowser } from './browser.ts';
import { badgeSays, buttonsOf, historyOf, openUi, press } from './real-page.ts';

const browser = useBrowser();
const timeout = 300_000;
const looks = everyLook.slice(0, 2);
const all = ['n1', 'n2', 'n3'];
let cluster: DevCluster;
let client: Client;

/** While it exists, a new process does not listen. */
const hold = join(tempDir('page'), 'hold');
const before = `import * as fs from 'node:fs';
  while (fs.existsSync('${hold}')) await new Promise((resolve) => setTimeout(resolve, 100));`;

beforeAll(async () => {
  cluster = await startDevCluster({ startMs: 180_000 });
  client = clientOf(cluster);
}, timeout);
afterAll(() => cluster?.stop());

it('a pause holds the next host, an abort is called aborted, and a button returns the first', { timeout }, async () => {
  const shop = (version: string) => application('node', version, { before });
  await client.deploy(shop('1.0.0'));
  const { page } = await openUi(browser, cluster, '/services/shop');
  writeFileSync(hold, '');
  await client.run([...deployArgs(shop('2.0.0')), '--detach']);
  await page.getByText(/Hosts: .*1 switching/).waitFor();
  await press(page, 'Pause');
  await badgeSays(page, 'Pausing');
  rmSync(hold);
  await badgeSays(page, 'Paused');
  const ahead = (await client.show('shop')).nodes.filter(({ release }) => release?.version === '2.0.0');
  expect(ahead).toHaveLength(1);

  writeFileSync(hold, '');
  await press(page, 'Resume');
  await page.getByText(/Hosts: .*1 switching/).waitFor();
  await press(page, 'Abort');
  await page
    .getByText('interrupted')
    .first()
    .waitFor()
    .finally(() => rmSync(hold));
  await page.getByRole('heading', { name: 'Deployment of 2.0.0 was aborted' }).waitFor();
  const left = `2.0.0 still runs on ${ahead[0]?.nodeId}.`;
  const card = page.locator('#deployment');
  await card.getByText(left).waitFor();
  expect(await card.innerText()).not.toMatch(/failed|was rolled back/);
  const shown = (await client.run(['deployments', 'show', 'shop'])).stdout;
  expect(shown).toContain(`${left}\nTo return to the previous release, run \`claudecluster rollback shop\`.`);
  expect(shown).not.toMatch(/n\d failed/);
  expect((await client.run(['services', 'show', 'shop'])).stdout).toMatch(/2.0.0 was aborted.* deploy +aborted /s);
  expect(await flawsOf(page, 'aborted', looks)).toEqual([]);

  await card.getByRole('link', { name: 'Roll back to 1.0.0' }).click();
  await page.getByRole('button', { name: 'Roll back to 1.0.0' }).click();
  await page.getByRole('link', { name: 'Rolled back to 1.0.0' }).waitFor();
  await client.runsOn({ name: 'shop', version: '1.0.0' }, all);
  await badgeSays(page, 'Healthy');
  expect(await buttonsOf(page)).toEqual([]);
});

it('a move is one entry of the history, and offers no button in its last step', { timeout }, async () => {
  const manifest = { name: 'wiki', domain: 'wiki.localhost', port: undefined, hosts: ['n1'], data: ['db'] };
  await client.deploy(application('node', '1.0.0', { before, manifest }));
  const { page } = await openUi(browser, cluster, '/services/wiki');
  writeFileSync(hold, '');
  const moving = client.run(['services', 'move', 'wiki', '--to', 'n2', '--yes']);
  await page.locator('#hosts').getByText('starting, on trial').waitFor();
  await badgeSays(page, 'Moving to n2');
  expect(await buttonsOf(page)).toEqual([]);
  expect((await client.run(['deployments', 'abort', 'wiki'], 3)).stderr).toContain('is a step of a move of wiki');
  expect(await flawsOf(page, 'moving', looks)).toEqual([]);
  rmSync(hold);
  await moving;
  await eventually('the source to retire', async () => {
    const { deployment } = await client.show('wiki');
    return deployment?.kind === 'straggler' && deployment.outcome === 'committed';
  });
  await page.reload();
  expect(await historyOf(page)).toEqual(['Moved from n1 to n2', 'Deployed 1.0.0']);
  expect((await client.run(['deployments', 'list', 'wiki'])).stdout).toMatch(
    /^.*\n.* move to n2 +done .*\n.* deploy .*\n$/,
  );
  expect(await flawsOf(page, 'moved', looks)).toEqual([]);
  await page.getByRole('link', { name: 'Services', exact: true }).click();
  await page.getByRole('row', { name: /wiki.*Healthy.*Moved from n1 to n2/ }).waitFor();
});

it('the page names a lost quorum, marks its figures as old, and recovers by itself', { timeout }, async () => {
  const { page } = await openUi(browser, cluster, '/cluster');
  await page.getByText('3 of 3 voters healthy').waitFor();
  const faults = createFaultInjector(cluster.nodes);
  faults.powerOff('n2', 'n3');
  const outage = { hasText: /^Quorum lost: 1 of 3 voters responds.*start claudecluster on 1 of n2, n3/s };
  await page.getByRole('alert').filter(outage).waitFor();
  expect((await client.run(['status'], 1)).stderr).toContain('quorum lost: 1 of 3 voters responds');
  const mark = () => page.evaluate("getComputedStyle(document.querySelector('#now h2'), '::after').content");
  expect(await mark()).toContain('out of date');
  expect(await page.locator('main').innerText()).not.toContain('No action required');
  expect(await flawsOf(page, 'no-quorum', looks)).toEqual([]);
  const late = await page.context().newPage();
  late.setDefaultTimeout(90_000);
  await late.goto(new URL('/services/shop', page.url()).href);
  await late.getByRole('alert').filter(outage).waitFor();

  faults.powerOn('n2', 'n3');
  await page.getByRole('alert').filter(outage).waitFor({ state: 'hidden' });
  await page.getByText('3 of 3 voters healthy').waitFor();
  expect(await mark()).toBe('none');
  await badgeSays(late, 'Healthy');
});
