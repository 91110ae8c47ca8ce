/** Side-by-side trials of several services on one installed host. Each test continues from the one before. */
import { rmSync, writeFileSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { initCluster, useHosts } from './support/cluster.ts';
import { behindProxy, expectNoFailure, localSite, proxyPackages } from './support/domains.ts';
import {
  type App,
  change,
  dataOf,
  deploy,
  expectCommitted,
  isOnTrial,
  openGate,
  type Result,
  waitForResult,
  waitForStart,
  writeApp,
} from './support/services.ts';

const { at, fleet } = useHosts(1, { voters: 0, also: proxyPackages });
const timeout = 400_000;
const goodNames = ['blog', 'docs', 'mail', 'wiki'];

const onSignal = (code: string): string =>
  `setInterval(() => { if (fs.existsSync(process.env.STATE_DIRECTORY + '/fail')) ${code}; }, 20).unref();`;
const crashes = onSignal('process.exit(1)');
const leaks = onSignal('(globalThis.kept ??= []).push(Buffer.alloc(2 ** 24, 1))');
const signalFile = (): string => dataOf(at(0), 'shop', 'fail');

const appOf = (name: string, soak: string, last = ''): App =>
  writeApp(at(0), behindProxy(`${name}.localhost`, { manifest: { soak, ready: '3m' }, last, gated: true }));

/** The gates open together, so the trials meet however busy the machine is. */
async function beginTogether(apps: App[]): Promise<Promise<Result>[]> {
  const results = apps.map((app) => deploy(at(0), app));
  for (const app of apps) await waitForStart([at(0)], app);
  for (const app of apps) openGate(at(0), app);
  return results;
}

const waitForTrials = (...names: string[]): Promise<boolean> =>
  waitFor(`the trials of ${names}`, () => names.every((name) => isOnTrial(at(0), name)), { timeoutMs: 120_000 });

async function failTrial(result: () => Promise<Result>): Promise<Result> {
  writeFileSync(signalFile(), '');
  return result().finally(() => rmSync(signalFile()));
}

let failing: App;

beforeAll(async () => {
  await initCluster(at(0));
  const results = await beginTogether(['shop', ...goodNames].map((name) => appOf(name, '1s')));
  (await Promise.all(results)).forEach(expectCommitted);
}, 600_000);

it('five trials share the host, and one that crashes is not blocked although the daemon has restarted', {
  timeout,
}, async () => {
  failing = appOf('shop', '10m', crashes);
  await expectNoFailure(
    fleet(),
    { hosts: [at(0)], tls: await localSite(at(0), 'blog.localhost'), perSecond: 20 },
    async () => {
      const commands = await beginTogether([failing, ...goodNames.map((name) => appOf(name, '20s'))]);
      await waitForTrials('shop', ...goodNames);
      await at(0).ok(['systemctl', 'restart', 'claudecluster']);
      const failed = await failTrial(() => waitForResult(at(0), 'shop'));
      expect(failed, failed.text).toMatchObject({
        outcome: 'rolled-back',
        blocked: false,
        failure: { cause: 'shared-trial' },
      });
      await Promise.all(commands);
      for (const name of goodNames) expectCommitted(await waitForResult(at(0), name));
    },
  );
});

it('that release then runs alone, and is blocked', { timeout }, async () => {
  const result = deploy(at(0), failing);
  await waitForTrials('shop');
  const [other] = await beginTogether([appOf('blog', '1s')]);
  const waitsForHost = async (): Promise<boolean> =>
    JSON.parse(await at(0).ok(['claudecluster', 'deployments', 'show', 'blog', '--json'])).waiting?.code ===
    'host-hold';
  await waitFor('blog to wait', waitsForHost, { timeoutMs: 120_000, everyMs: 1_000 });
  const failed = await failTrial(() => result);
  expect(failed, failed.text).toMatchObject({ outcome: 'rolled-back', blocked: true });
  expectCommitted(await (other as Promise<Result>));
});

it('a release that fills a small host blocks no release in its shared trial', { timeout }, async () => {
  const [result, other] = await beginTogether([appOf('shop', '10m', leaks), appOf('blog', '20s')]);
  await waitForTrials('shop', 'blog');
  at(0).limitMemory(1_500);
  const failed = await failTrial(() => result as Promise<Result>).finally(() => at(0).limitMemory(null));
  expect(failed, failed.text).toMatchObject({
    blocked: false,
    failure: { cause: 'shared-trial', sharedWith: ['blog'] },
  });
  expect(await other).toMatchObject({ blocked: false });
  expectCommitted(await change(at(0), 'restart', 'shop'));
});
