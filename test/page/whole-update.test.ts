/**
 * Monitors updates of a real cluster with the page in Chromium and with a real Prometheus that runs the alerts of
 * contrib/.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { makeBuild } from '../support/builds.ts';
import { repoRoot, spawnCli } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { freePorts } from '../support/ports.ts';
import { daemonOf, processesUsing } from '../support/processes.ts';
import { reconfigure } from '../support/reconfigure.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { launchChromium, screenshots } from './browser.ts';

const work = tempDir('page');
/** Alerts that fired at any time so far. */
const fired = new Set<string>();
let cluster: DevCluster;
let prometheus: ChildProcess | undefined;
let ui: ChildProcess | undefined;
let browser: Browser | undefined;
let page: Page;
let watching: NodeJS.Timeout | undefined;
let address: string;
/** The URL at which a voter serves the page with anonymous access. */
let wall: string;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3, heartbeatMs: 1000 });
  const [own = 0, forWall = 0, ...ports] = await freePorts(5);
  address = `127.0.0.1:${own}`;
  wall = `http://127.0.0.1:${forWall}/`;
  await reconfigure(cluster, (at) => {
    const page = at === 0 ? `http: { listen: "127.0.0.1:${forWall}", anonymous: true }` : '';
    return `metrics: { listen: "127.0.0.1:${ports[at]}" }\nprobe: { everyMs: 100 }\n${page}`;
  });
  prometheus = startPrometheus(ports);
  const leads = async (): Promise<boolean> =>
    (await ask('query?query=claudecluster_node_leads==1')).result?.length === 1;
  await waitFor('Prometheus to see the leader', leads, { timeoutMs: 60_000, everyMs: 500 });
  watching = setInterval(() => void alerts().catch(() => undefined), 1_000);
  ui = spawnCli(['ui', '--json'], { config: cluster.config });
  const [line] = (await once(ui.stdout as NodeJS.ReadableStream, 'data')) as [Buffer];
  browser = await launchChromium();
  page = await browser.newPage();
  await page.goto((JSON.parse(line.toString()) as { url: string }).url);
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
}, 240_000);

afterAll(async () => {
  clearInterval(watching);
  await browser?.close();
  ui?.kill('SIGINT');
  prometheus?.kill('SIGKILL');
  await cluster?.stop();
  removeDir(work);
}, 60_000);

/** Shortens the alerts' `for` periods to seconds that still outlast a restart. */
function startPrometheus(ports: number[]): ChildProcess {
  const rules = readFileSync(join(repoRoot, 'contrib/prometheus/alerts.yaml'), 'utf8');
  const sooner = rules.replace(/for: (\d+)(m|h)/g, (_, count: string) => `for: ${count === '1' ? 12 : 20}s`);
  const targets = ports.map((port) => `"127.0.0.1:${port}"`).join(', ');
  mkdirSync(join(work, 'prometheus'));
  writeFileSync(join(work, 'prometheus/alerts.yaml'), sooner);
  writeFileSync(
    join(work, 'prometheus/prometheus.yaml'),
    `global: { scrape_interval: 1s, evaluation_interval: 1s }
rule_files: [alerts.yaml]
scrape_configs: [{ job_name: claudecluster, static_configs: [{ targets: [${targets}] }] }]
`,
  );
  const at = join(work, 'prometheus');
  const flags = [`--config.file=${at}/prometheus.yaml`, `--storage.tsdb.path=${at}/data`];
  return spawn('prometheus', [...flags, `--web.listen-address=${address}`], { stdio: 'ignore' });
}

interface Answer {
  result?: unknown[];
  alerts?: { state: string; labels: { alertname: string } }[];
}

async function ask(what: string): Promise<Answer> {
  const answer = await fetch(`http://${address}/api/v1/${what}`);
  return ((await answer.json()) as { data: Answer }).data;
}

async function alerts(): Promise<string[]> {
  const firing = ((await ask('alerts')).alerts ?? []).filter(({ state }) => state === 'firing');
  const names = [...new Set(firing.map(({ labels }) => labels.alertname.replace('Claudecluster', '')))];
  for (const name of names) fired.add(name);
  return names.sort();
}

const press = async (action: string): Promise<void> => {
  page.once('dialog', (dialog) => void dialog.accept());
  await page.getByRole('button', { name: action }).click();
};

describe('monitoring a real cluster', () => {
  it("the page follows an update through the leader's restart, and resumes its canary", async () => {
    const { leader } = (await cluster.status()).cluster;
    const { dir } = await makeBuild({ to: join(work, 'good'), note: 'for the page' });
    const running = cluster.cli(['update', dir, '--yes', '--json', '--canary']);
    // The pattern is anchored because the status section and the timeline also mention the wait.
    await page.getByText(/^Waiting for an operator to resume/).waitFor({ timeout: 120_000 });
    await press('resume');
    await page.getByText(/^Waiting for an operator/).waitFor({ state: 'detached', timeout: 30_000 });
    await page.evaluate('document.body.dataset.since = "the canary"');
    await page.getByText(/^u-\S+ to [^:]*: committed$/).waitFor({ timeout: 180_000 });
    await page.getByText(/^Longest gap between store writes: .*, seen by n\d \(probes: 3\)/).waitFor();
    // The last cell of the history row is the write gap, or "-" if it is unknown.
    await page.getByRole('row', { name: /^u-.* committed .* [\d.]+m?s$/ }).waitFor({ timeout: 30_000 });
    // The page did not reload, although the leader restarted.
    expect(await page.evaluate('document.body.dataset.since')).toBe('the canary');
    await page.screenshot({ path: `${screenshots}whole-update.png`, fullPage: true });
    expect((await running).code).toBe(0);
    expect((await cluster.status()).cluster.leader).not.toBe(leader);
    expect([...fired], 'alerts of an update that went well').toEqual([]);
  }, 400_000);

  it("a login on a voter's page survives a restart of that voter", async () => {
    const { url } = JSON.parse((await cluster.cli(['ui', '--at', wall, '--json'])).stdout) as { url: string };
    const tab = await browser?.newPage();
    await tab?.goto(url);
    await tab?.getByText(/^deployer in /).waitFor();
    const [{ base, nodeId }] = cluster.nodes as [DevNode];
    const before = daemonOf(base)?.pid ?? 0;
    process.kill(before, 'SIGTERM');
    const isBack = async (): Promise<boolean> => {
      const node = (await cluster.status()).nodes.find((one) => one.nodeId === nodeId);
      return node?.healthy === true && daemonOf(base)?.pid !== before;
    };
    await waitFor('that voter to be back', isBack, { timeoutMs: 30_000 });
    await tab?.reload();
    await tab?.getByText(/^deployer in /).waitFor();
    await tab?.getByRole('heading', { name: 'No services yet' }).waitFor();
    await tab?.screenshot({ path: `${screenshots}voter.png`, fullPage: true });
    await tab?.getByRole('button', { name: 'Log out' }).click();
    await tab?.getByText('anonymous viewer').waitFor();
  }, 60_000);

  it('a failed update shows its last output and fires one alert', async () => {
    const { dir } = await makeBuild({ to: join(work, 'bad'), note: 'for the page', behaviour: 'crash' });
    const { code } = await cluster.cli(['update', dir, '--yes', '--json']);
    expect(code).toBe(4);
    await page.getByText('this build crashes at start').first().waitFor({ timeout: 30_000 });
    // Anonymous viewers see the outcome, but neither the release's output nor any buttons.
    const passerBy = await browser?.newPage();
    await passerBy?.goto(`${wall}cluster`);
    await passerBy?.getByText(/^u-\S+ to [^:]*: rolled-back$/).waitFor();
    expect(await passerBy?.getByRole('button').count()).toBe(0);
    expect(await passerBy?.getByText('this build crashes at start').count()).toBe(0);
    expect((await fetch(`${wall}steer`, { method: 'POST' })).status).toBe(403);
    const file = join(work, 'report.html');
    expect((await cluster.cli(['updates', 'report', '--html', file])).code).toBe(0);
    const report = await browser?.newPage({ viewport: { width: 1_000, height: 760 } });
    await report?.goto(`file://${file}`);
    await report?.getByText('this build crashes at start').first().waitFor();
    await report?.screenshot({ path: `${screenshots}report.png` });
    await waitFor('the alert', async () => (await alerts()).includes('UpdateFailed'), { timeoutMs: 60_000 });
    expect([...fired]).toEqual(['UpdateFailed']);
  }, 200_000);

  it('an offline voter fires exactly the expected alerts', async () => {
    const { leader } = (await cluster.status()).cluster;
    const { nodeId, base } = cluster.nodes.find((node) => node.nodeId !== leader) ?? { nodeId: '', base: '?' };
    for (let round = 0; round < 5; round += 1) {
      for (const { pid } of processesUsing(`${base}/`)) process.kill(pid, 'SIGKILL');
    }
    await page.getByText(`${nodeId} is offline`).first().waitFor({ timeout: 60_000 });
    const both = async () => {
      const names = await alerts();
      return names.length >= 3 && names;
    };
    const names = await waitFor('both alerts', both, { timeoutMs: 120_000, everyMs: 500 });
    expect(names).toEqual(['NoMargin', 'NodeAway', 'UpdateFailed']);
  }, 200_000);
});
