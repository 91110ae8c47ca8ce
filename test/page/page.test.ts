/** Tests the cluster's page, the login and live updates in Chromium, against a fake cluster. */
import { gzipSync } from 'node:zlib';
import type { Response } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import type { AuditLine } from '../../src/agent/audit/line.ts';
import {
  fakeEvent,
  fakeRecord,
  fakeStatus,
  fakeTask,
  newVersion,
  planHash,
} from '../../src/client/testing/documents.ts';
import { fakeSession } from '../../src/client/testing/world.ts';
import type { Control } from '../../src/cluster/control/control-api.ts';
import type { ClusterStatus } from '../../src/cluster/control/status.ts';
import { everyLook, flawsOf, screenshots, useBrowser } from './browser.ts';

const browser = useBrowser();
const visit = (control: Partial<Control>, { changes = [] as AuditLine[], steers = true, zone = 'UTC' } = {}) =>
  browser.visit(fakeSession(control, { lastChanges: async () => changes }), { path: '/cluster', steers, zone });

const began = '2026-02-17T15:00:00.000Z';
const running = fakeRecord({
  state: 'running',
  outcome: null,
  startedAt: began,
  endedAt: '',
  lastEvent: 2,
  tasks: [fakeTask('n2', { phase: 'trial' }), fakeTask('n1', { phase: 'staged' })],
  waiting: { nodeId: 'n2', what: 'n2 to be stable', seen: 'heartbeat 1 of 3', waitedMs: 5_000, atMostMs: 45_000 },
});
const timeline = [
  fakeEvent(1, { at: began, kind: 'step', step: { kind: 'activate' } as never }),
  fakeEvent(2, { at: '2026-02-17T15:00:20.000Z', kind: 'step', step: { kind: 'trial' } as never }),
];
const updating: Partial<Control> = {
  status: async () => fakeStatus({ update: running }),
  listUpdates: async () => [{ ...running, nodes: 2 }] as never,
  getUpdate: async () => running,
  watch: async function* (_id, after) {
    yield* timeline.filter(({ number }) => number > after);
  },
};

describe('the page', () => {
  it('shows an update live, counts down, and pauses it after confirmation', async () => {
    const asked: string[] = [];
    const { page, problems } = await visit({
      ...updating,
      controlUpdate: async (id, action, by) => {
        asked.push(`${id} ${action} ${by}`);
        return running;
      },
    });
    const wait = page.getByText('Waiting for n2 to be stable');
    const before = await wait.textContent();
    await expect.poll(() => wait.textContent(), { timeout: 10_000 }).not.toBe(before);
    await page.getByRole('img', { name: /Timeline of u-1 by node/ }).waitFor();
    await page.screenshot({ path: `${screenshots}update.png`, fullPage: true });
    page.once('dialog', (dialog) => void dialog.dismiss());
    await page.getByRole('button', { name: 'pause' }).click();
    page.once('dialog', (dialog) => void dialog.accept());
    await page.getByRole('button', { name: 'pause' }).click();
    await expect.poll(() => asked, { timeout: 10_000 }).toEqual(['u-1 pause operator/ann']);
    expect(problems).toEqual([]);
  });

  it('shows an update plan and starts exactly that plan', async () => {
    const began: unknown[] = [];
    const row = { ...newVersion, onNodes: ['n1'], runningOn: [], committed: false, quarantine: null };
    const { page } = await visit({
      listReleases: async () => [row],
      start: async (request) => {
        began.push(request);
        return running;
      },
    });
    await page.getByRole('link', { name: 'show plan' }).click();
    await page.getByRole('heading', { name: 'Update plan' }).waitFor();
    await page.screenshot({ path: `${screenshots}plan.png`, fullPage: true });
    const begin = page.getByRole('button', { name: 'Start this update' });
    const dialogShown = page.waitForEvent('dialog');
    const clicked = begin.click();
    await (await dialogShown).dismiss();
    await clicked;
    expect(began).toEqual([]);
    page.once('dialog', (dialog) => void dialog.accept());
    await begin.click();
    await page.getByRole('heading', { name: 'Status' }).waitFor();
    expect(began).toEqual([{ buildHash: newVersion.buildHash, planHash, by: 'operator/ann' }]);
  });

  it('shows the audit log, and the reason and last output of a quarantined release', async () => {
    const evidence = { kind: 'crash', evidence: ['panic: <b>no</b> heart'] };
    const quarantine = { why: 'crash failed on n2', at: began, by: 'u-1', evidence };
    const changes = [{ at: began, who: 'operator/ann', what: 'pause u-1', outcome: 'refused', why: 'it has ended' }];
    const { page, problems } = await visit(
      { listReleases: async () => [{ ...newVersion, onNodes: [], runningOn: [], committed: false, quarantine }] },
      { changes: changes as AuditLine[] },
    );
    await page.getByText('Last output', { exact: true }).click();
    await page.getByText('panic: <b>no</b> heart').waitFor();
    await page.getByRole('link', { name: 'Audit log' }).click();
    await page.getByRole('cell', { name: 'refused, it has ended' }).first().waitFor();
    expect(problems).toEqual([]);
  });

  it('shows update durations as a table and a chart, and lists backups', async () => {
    const updates = Array.from({ length: 12 }, (_, at) => ({
      ...fakeRecord({
        id: `u-${at}`,
        startedAt: `2026-02-${String(20 - at).padStart(2, '0')}T15:00:00.000Z`,
        endedAt: `2026-02-${String(20 - at).padStart(2, '0')}T15:0${at % 3}:40.000Z`,
      }),
      nodes: 3,
      writeGapMs: 200 + 90 * (at % 5),
    }));
    const backup = { nodeId: 'n2', revision: 7 };
    const { page, problems } = await visit({
      listUpdates: async () => updates as never,
      getUpdate: async () => updates[0] as never,
      status: async () =>
        fakeStatus({
          backup: {
            last: { ...backup, id: 'b2', at: '2026-02-20T15:00:00.000Z' },
            earlier: [{ ...backup, id: 'b1', at: '2026-02-19T15:00:00.000Z' }],
            problem: null,
          },
        }),
    });
    await page.locator('figure canvas').waitFor();
    expect(await page.getByRole('cell', { name: '1m 40s' }).count()).toBe(4);
    await page.getByText('Earlier backups').click();
    await page.getByText('2026-02-19 15:00 UTC on n2').waitFor();
    // A live update redraws the existing chart.
    updates.unshift({ ...(updates[0] as (typeof updates)[0]), id: 'u-new' });
    await page.getByRole('link', { name: 'u-new' }).waitFor({ timeout: 40_000 });
    expect(await page.locator('figure canvas').count()).toBe(1);
    await page.screenshot({ path: `${screenshots}history.png`, fullPage: true });
    expect(problems).toEqual([]);
  });

  it('shows local times beside UTC, including in live updates', async () => {
    let rows = [{ ...running, nodes: 2 }];
    let runs = 'u-1';
    const { page } = await visit(
      {
        ...updating,
        status: async () => fakeStatus({ update: { ...running, id: runs } }),
        listUpdates: async () => rows as never,
      },
      { zone: 'Asia/Tokyo' },
    );
    const times = page.locator('#history time');
    // The page's script converts the times shortly after loading.
    const shown = () => times.allTextContents();
    await expect.poll(shown, { timeout: 10_000 }).toEqual(['2026-02-18 00:00 (15:00 UTC)']);
    rows = [{ ...running, id: 'u-2', nodes: 2 }, ...rows];
    runs = 'u-2';
    await page.getByRole('link', { name: 'u-2' }).waitFor();
    expect(await shown()).toEqual(Array(2).fill('2026-02-18 00:00 (15:00 UTC)'));
  });

  it('reports an offline node without a reload', async () => {
    let status: ClusterStatus = fakeStatus();
    const { page } = await visit({ status: async () => status });
    await page.getByText('All healthy. No action required').waitFor();
    const nodes = status.nodes.map((node) => (node.nodeId === 'n3' ? { ...node, status: 'offline' as const } : node));
    status = fakeStatus({ nodes, cluster: { ...status.cluster, healthyVoters: 2 } });
    await page.getByText('n3 is offline').waitFor();
    await page.getByText('The cluster loses quorum if one more voter fails').waitFor();
  });

  it('accepts a login code once, and rejects forged forms and Host headers', async () => {
    const { ui, page } = await visit(updating);
    const url = new URL(ui.url());
    const { page: stranger } = await browser.open(url.origin);
    await stranger.getByRole('heading', { name: 'claudecluster' }).waitFor();
    expect(await stranger.getByRole('navigation').count()).toBe(0);
    const post = (path: string, form: Record<string, string>) =>
      stranger.request.post(`${url.origin}${path}`, { form, maxRedirects: 0 });
    const code = url.hash.slice(1);
    expect((await post('/login', { code })).status()).toBe(303);
    expect((await post('/login', { code })).status()).toBe(403);
    // The request has the user's cookie but not the form token.
    const forged = await page.request.post(`${url.origin}/steer`, {
      form: { action: 'abort', update: 'u-1', token: 'x' },
    });
    expect(forged.status()).toBe(403);
    const rebound = await page.request.get(url.origin, { headers: { host: 'evil.example' } });
    expect(rebound.status()).toBe(421);
  });

  it('keeps two tabs updated with one login', async () => {
    let status: ClusterStatus = fakeStatus();
    const { page, ui } = await visit({ status: async () => status });
    const other = await page.context().newPage();
    await other.goto(new URL(ui.url()).origin);
    await other.getByText('No services yet').waitFor();
    status = fakeStatus({ cluster: { ...status.cluster, leader: null } });
    for (const tab of [page, other]) await tab.getByText('The cluster has no leader').waitFor();
  });

  it('loads less than 60 kB', async () => {
    const { page } = await visit(updating);
    const asked: Response[] = [];
    page.on('response', (response) => void asked.push(response));
    await page.reload({ waitUntil: 'load' });
    const sizes = asked
      .filter((response) => !response.url().includes('/live/'))
      .map(async (response) => gzipSync(await response.body()).length);
    expect(sizes.length).toBeGreaterThanOrEqual(3);
    expect((await Promise.all(sizes)).reduce((sum, size) => sum + size, 0)).toBeLessThan(60_000);
  });

  it('shows no controls to a read-only user', async () => {
    const { page } = await visit(updating, { steers: false });
    await page.getByText('Waiting for n2').waitFor();
    expect(await page.getByRole('button').count()).toBe(0);
  });

  it('escapes text from nodes, releases and operators', async () => {
    const evil = '<img src=x onerror="document.title=1"><script>document.title=2</script>';
    const [node] = fakeStatus().nodes;
    const nodes = [{ ...node, nodeId: evil, healthy: false, reasons: [evil] }] as ClusterStatus['nodes'];
    const failure = {
      nodeId: evil,
      kind: 'start',
      phase: 'trial',
      seen: evil,
      wanted: '',
      next: evil,
      evidence: [evil],
    } as never;
    const record = { ...running, failure, target: { ...running.target, version: evil } };
    const { page } = await visit({
      ...updating,
      status: async () => fakeStatus({ nodes, update: record }),
      getUpdate: async () => record,
    });
    await page.getByText('onerror').first().waitFor();
    expect(await page.title()).toBe('Cluster · dev-1');
    expect(await page.locator('main img, main script').count()).toBe(0);
  });

  it('passes axe during an update, light and wide as well as dark and narrow', async () => {
    const { page } = await visit(updating);
    expect(await flawsOf(page, 'cluster', everyLook.slice(0, 2))).toEqual([]);
  });

  it('shows a thousand nodes', async () => {
    const [node] = fakeStatus().nodes;
    const nodes = Array.from({ length: 1_000 }, (_, at) => ({ ...node, nodeId: `w${at}` })) as ClusterStatus['nodes'];
    let lastSeenMsAgo = 0;
    const { page } = await visit({
      status: async () => fakeStatus({ nodes: nodes.map((one) => ({ ...one, lastSeenMsAgo })) }),
    });
    // Every live update keeps the existing elements, including the first one, which may arrive at once.
    await page.addInitScript(`addEventListener('DOMContentLoaded', () => {
      window.rows = [...document.querySelectorAll('#now tbody tr')];
    })`);
    await page.reload();
    lastSeenMsAgo = 20_000;
    await page.locator('#now tbody tr:last-child').getByText('s ago').waitFor();
    expect(await page.evaluate('rows.filter((row) => row.isConnected).length')).toBe(1_000);
  });
});
