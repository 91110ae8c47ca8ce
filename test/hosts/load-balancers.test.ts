/**
 * Counts lost requests behind all files of contrib/load-balancers at once, and prints them as a table.
 * Two services change together on the same three hosts. Only cart has `socket: true`, because a held port would hide
 * a drain that does not work.
 */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { type Balancer, readinessPort, readinessSetting, startBalancer } from './support/balancers.ts';
import { property, statusOf, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { deploy, expectCommitted, type Result, recoverAfterFailures, unitOf, writeApp } from './support/services.ts';
import { echoRoute, type Tally, underTraffic } from './support/traffic.ts';

const programs = ['haproxy', 'caddy', 'nginx'];
const { hosts, at, fleet, roles } = useHosts(4, { voters: 3, also: programs, defaults: readinessSetting });
const nodes = (): Host[] => hosts.slice(0, 3);
const front = (): Host => at(3);
recoverAfterFailures(hosts);

const shop = { name: 'shop', port: 3000 };
const cart = { name: 'cart', port: 3001, socket: true };
const services = [shop, cart];
const balancers: Balancer[] = [
  { file: 'haproxy.cfg', port: 8001, service: shop },
  { file: 'haproxy-agent.cfg', port: 8002, service: shop },
  { file: 'Caddyfile', port: 8003, service: shop },
  { file: 'nginx-ready.conf', port: 8004, service: shop },
  { file: 'nginx.conf', port: 8005, service: cart },
];

const variants = [
  { title: 'closes gracefully, with defaults', exitsAtOnce: false, settings: {}, build: 'good-1' },
  { title: 'exits at once, with `drain: 10s`', exitsAtOnce: true, settings: { drain: '10s' }, build: 'good-2' },
];

/** Nine combinations must lose nothing in six situations, which makes at least 108,000 requests. */
const atLeast = 2_000;
const timeoutMs = 400_000 * patience;
const rows = new Map<string, Tally[]>();

beforeAll(async () => {
  await Promise.all(hosts.map((host) => host.ok(['systemctl', 'stop', ...programs])));
  for (const balancer of balancers) await startBalancer(front(), balancer);
});

afterAll(() => {
  const lines = [...rows].map(([row, tallies]) => {
    const sum = (key: 'sent' | 'failed'): string =>
      tallies.reduce((all, one) => all + one[key], 0).toLocaleString('en');
    const longest = (key: 'longestMs' | 'longestSlowMs'): string =>
      `${(Math.max(...tallies.map((one) => one[key])) / 1_000).toFixed(1)} s`;
    return `| ${row} | ${sum('sent')} | ${sum('failed')} | ${longest('longestMs')} | ${longest('longestSlowMs')} |\n`;
  });
  const head = '| the application | file | requests | failed | longest response | longest of the 5 s requests |';
  process.stdout.write(`${head}\n${'|---'.repeat(6)}|\n${lines.join('')}`);
});

async function waitForFullRotation(): Promise<void> {
  for (const { file, port } of balancers) {
    const reachesAll = async (): Promise<boolean> => {
      const urls = Array.from({ length: 12 }, () => `http://127.0.0.1:${port}/echo/0`);
      const answers = await front().ok(['curl', '--silent', '--fail', '--fail-early', ...urls]);
      return nodes().every(({ name }) => answers.includes(name));
    };
    await waitFor(`${file} to reach all hosts`, reachesAll, { timeoutMs: 60_000, everyMs: 500 });
  }
}

async function waitForDrain(host: Host): Promise<void> {
  const argv = ['curl', '--silent', '--max-time', '5', `telnet://${host.address}:${readinessPort}`];
  const drains = async (): Promise<boolean> => (await front().ok(argv, { input: 'shop\n' })).startsWith('drain');
  await waitFor(`${host.name} to drain`, drains, { timeoutMs: 200_000, everyMs: 500 });
}

const invocations = (): Promise<string[]> =>
  Promise.all(nodes().flatMap((host) => services.map(({ name }) => property(host, unitOf(name), 'InvocationID'))));

describe.for(variants)('behind load balancers, an application $title', ({ title, exitsAtOnce, settings, build }) => {
  const last = `${echoRoute}\n${exitsAtOnce ? "process.removeAllListeners('SIGTERM');" : ''}`;

  function deployBoth({ by = at(0), first = '', manifest = {} } = {}): Promise<Result[]> {
    // An undefined `soak` replaces the short one of other tests with the default.
    const fields = { soak: undefined, ...settings, ...manifest };
    return Promise.all(
      services.map((service) => deploy(by, writeApp(by, { first, last, manifest: { ...service, ...fields } }))),
    );
  }

  function situation(name: string, work: () => Promise<void>): void {
    it(`during ${name}`, { timeout: timeoutMs }, async () => {
      await waitForFullRotation();
      const traffic = { address: front().address, ports: balancers.map(({ port }) => port), slowMs: 5_000, atLeast };
      const tallies = await underTraffic(fleet(), traffic, async () => {
        await work();
        await waitForFullRotation();
      });
      for (const [index, { file, service }] of balancers.entries()) {
        const tally = tallies[index] as Tally;
        const row = `${title} | \`${file}\``;
        rows.set(row, [...(rows.get(row) ?? []), tally]);
        process.stdout.write(`${file}: ${tally.failed} of ${tally.sent} failed, longest ${tally.longestMs} ms\n`);
        const seen = `${file}: ${JSON.stringify(tally)}`;
        expect.soft(tally.reused, seen).toBeGreaterThan(0);
        if (exitsAtOnce && service === cart) {
          // nginx.conf ignores the drain, so open requests die with the process. nginx repeats a GET, but never a POST.
          expect.soft(tally.failed - tally.failedPosts, seen).toBe(0);
          expect.soft(tally.failed / tally.sent, seen).toBeLessThan(0.02);
        } else {
          expect.soft(tally.failed, seen).toBe(0);
        }
      }
    });
  }

  beforeAll(async () => {
    (await deployBoth({ manifest: { soak: '0s', settle: '0s', atOnce: 3 } })).forEach(expectCommitted);
  }, timeoutMs);

  situation('a good deployment', async () => {
    (await deployBoth()).forEach(expectCommitted);
  });

  situation('a failed deployment', async () => {
    for (const { outcome, text } of await deployBoth({ first: "import 'pg';" })) {
      expect(outcome, text).toBe('rolled-back');
    }
  });

  situation('a revert', async () => {
    for (const { outcome, text } of await deployBoth({ first: "if (hostname() === 'host2') process.exit(1);" })) {
      expect(outcome, text).toBe('reverted');
    }
  });

  situation('a change of a secret', async () => {
    const before = await invocations();
    const set = ({ name }: typeof shop): Promise<string> =>
      at(0).ok(['claudecluster', 'secrets', 'set', name, 'API_KEY', '--yes'], { input: title, timeoutMs: 200_000 });
    await Promise.all(services.map(set));
    expect((await invocations()).filter((id) => before.includes(id))).toEqual([]);
  });

  situation('an update of claudecluster', async () => {
    const before = await invocations();
    // The default timeouts apply, because the traffic slows a daemon's start down.
    await at(0).ok(['claudecluster', 'update', `/packages/${build}.tar.gz`, '--yes'], { timeoutMs: 300_000 });
    await waitUntilHealthy(at(0), 3);
    expect(await invocations()).toEqual(before);
  });

  situation('a deployment whose leader is killed while a node drains', async () => {
    const { leads, victim, other } = await roles();
    const { epoch } = (await statusOf(other)).cluster;
    const deploying = deployBoth({ by: other }).then((results) => results.forEach(expectCommitted));
    // One variant kills the daemon of the draining host, the other that of another host.
    const draining = waitForDrain(exitsAtOnce ? leads : victim);
    // The race reports a deployment that fails to start.
    await Promise.race([draining, deploying.then(() => draining)]);
    await leads.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster']);
    await deploying;
    await waitUntilHealthy(other, 3);
    expect((await statusOf(other)).cluster.epoch).toBeGreaterThan(epoch);
  });
});
