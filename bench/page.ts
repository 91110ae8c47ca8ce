import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Browser, chromium } from 'playwright-core';
import { findProgram } from '../scripts/lib/setup.js';
import { livePath } from '../src/web/ui/live-path.ts';
import { makeBuild } from '../test/support/builds.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { freePorts } from '../test/support/ports.ts';
import { reconfigure } from '../test/support/reconfigure.ts';
import { nowMs } from '../test/support/wait.ts';
import { answer } from './fork.ts';
import { type BenchContext, type Benchmark, benchCluster, median } from './harness.ts';
import { admitWorkers, startLoad } from './streams.ts';
import type { Counts } from './streams-main.ts';
import { eventsOf, mustUpdate } from './updates.ts';
import { untilIdle, voterCosts } from './voters.ts';

const heartbeatMs = 1_000;
const measureMs = 60_000;
const workers = Array.from({ length: 97 }, (_, at) => `s${at + 1}`);
const viewersCount = 50;
/** Enough samples to outweigh the slow first responses after a start. */
const scrapes = 100;
const paints = 5;

/** Measures the web page and the metrics endpoint with a hundred nodes. */
export const page: Benchmark = {
  name: 'page',
  title: `three voters and ${workers.length} workers on a page, with ${viewersCount} viewers at one voter`,
  runs: 1,
  figures: {
    paint: {
      what: 'first paint of the page for 100 nodes, with a cold cache',
      unit: 'ms',
    },
    event: {
      what: 'delay from recording an update event until a viewer receives it, median',
      unit: 'ms',
    },
    viewers: {
      what: `${viewersCount} viewers of a quiet cluster: CPU of the voter that serves them, above idle`,
      unit: '% of one core',
    },
    people: {
      what: `the same for ${viewersCount} logged-in users`,
      unit: '% of one core',
    },
    late: { what: 'late worker heartbeats with those viewers', unit: 'heartbeats' },
    scrape: { what: '/metrics response time on the leader of 100 nodes, median', unit: 'ms' },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, heartbeatMs);
    const ports = await freePorts(6);
    await reconfigure(
      cluster,
      (at) =>
        `http: { listen: "127.0.0.1:${ports[at]}", anonymous: true }\nmetrics: { listen: "127.0.0.1:${ports[at + 3]}" }`,
    );
    await untilIdle(cluster, bench.signal);
    // Measure this first, because the synthetic workers cannot be updated.
    const event = await eventDelay(
      bench,
      cluster,
      `http://127.0.0.1:${ports[await leaderOf(cluster)]}${livePath}/cluster`,
    );
    admitWorkers(cluster, workers);
    const load = await startLoad(bench, cluster, workers, { heartbeatMs, leaseMs: 5_000 });
    const executablePath = findProgram('chromium') ?? 'chromium';
    const browser = await chromium.launch({ executablePath, args: ['--disable-background-networking'] });
    bench.defer(() => browser.close());
    return async () => {
      const at = await leaderOf(cluster);
      const [wall, metrics] = [ports[at], ports[at + 3]].map((port) => `http://127.0.0.1:${port}`);
      const paint = await firstPaint(browser, `${wall}/cluster`);
      const scrape = await medianOf(scrapes, () => fetch(`${metrics}/metrics`).then((reply) => reply.text()));
      const idle = await voterCosts(cluster, measureMs, bench.signal);
      const stop = new AbortController();
      for (let count = 0; count < viewersCount; count += 1) void follow(`${wall}${livePath}/cluster`, stop.signal);
      load.send('count');
      const busy = await voterCosts(cluster, measureMs, bench.signal);
      load.send('tell');
      const { late } = (await answer(load)) as Counts;
      stop.abort();
      const cookies: string[] = [];
      for (let count = 0; count < viewersCount; count += 1) cookies.push(await logIn(cluster, `${wall}`));
      const leave = new AbortController();
      for (const cookie of cookies) void follow(`${wall}${livePath}/cluster`, leave.signal, cookie);
      const crowded = await voterCosts(cluster, measureMs, bench.signal);
      leave.abort();
      const above = (costs: typeof idle): number => costs.leader - idle.leader;
      return { paint, event, viewers: above(busy), people: above(crowded), late, scrape };
    };
  },
};

async function leaderOf(cluster: DevCluster): Promise<number> {
  const { leader } = (await cluster.status()).cluster;
  return cluster.nodes.findIndex(({ nodeId }) => nodeId === leader);
}

async function medianOf(times: number, work: () => Promise<unknown>): Promise<number> {
  const took: number[] = [];
  for (let time = 0; time < times; time += 1) {
    const began = nowMs();
    await work();
    took.push(nowMs() - began);
  }
  return median(took);
}

async function firstPaint(browser: Browser, url: string): Promise<number> {
  const took: number[] = [];
  for (let time = 0; time < paints; time += 1) {
    const context = await browser.newContext();
    const tab = await context.newPage();
    await tab.goto(url);
    await tab.getByRole('heading', { name: 'Status' }).waitFor();
    const painted = await tab.evaluate('performance.getEntriesByName("first-contentful-paint")[0]?.startTime');
    took.push(Number(painted));
    await context.close();
  }
  return median(took);
}

/** Logs in with the link that `claudecluster ui` prints. Returns the session cookie. */
async function logIn(cluster: DevCluster, page: string): Promise<string> {
  const reply = await cluster.cli(['ui', '--at', page, '--json']);
  const { url } = JSON.parse(reply.stdout) as { url: string };
  const body = new URLSearchParams({ code: new URL(url).hash.slice(1) });
  const opened = await fetch(`${page}/login`, { method: 'POST', body, redirect: 'manual' });
  return opened.headers.get('set-cookie')?.split(';')[0] ?? '';
}

/** Reads the live stream as a viewer. Returns the arrival time (Unix ms) of each update event, by event number. */
async function follow(url: string, signal: AbortSignal, cookie = ''): Promise<Map<number, number>> {
  const seen = new Map<number, number>();
  let last = 0;
  try {
    const { body } = await fetch(url, { signal, headers: { cookie } });
    let text = '';
    for await (const chunk of body ?? []) {
      text += Buffer.from(chunk).toString();
      for (const [, number] of text.matchAll(/data-event":"?(\d+)/g)) {
        for (last += 1; last <= Number(number); last += 1) seen.set(last, Date.now());
        last -= 1;
      }
      text = text.slice(-40);
    }
  } catch {
    // The viewer has left, or the serving node is restarting.
  }
  return seen;
}

/** Returns the median event delay during an update, up to the restart of the node that serves the page. */
async function eventDelay(bench: BenchContext, cluster: DevCluster, url: string): Promise<number> {
  const build = await makeBuild({ to: join(bench.dir, 'page'), note: 'page' });
  const stop = new AbortController();
  const following = follow(url, stop.signal);
  await sleep(1_000);
  const record = await mustUpdate(cluster, build, bench.signal);
  stop.abort();
  const seen = await following;
  const delays = (await eventsOf(cluster, record.id)).flatMap(({ number, at }) => {
    const shownMs = seen.get(number);
    return shownMs === undefined ? [] : [shownMs - Date.parse(at)];
  });
  return median(delays);
}
