/** What a deployment transfers and stores on installed hosts, and power cuts in between. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readlinkSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, it } from 'vitest';
import { hashServiceTreeSync } from '../../src/release/tree-hash.js';
import { waitFor } from '../support/wait.ts';
import { state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  change,
  deploy,
  expectCommitted,
  isOnTrial,
  listServices,
  recoverAfterFailures,
  waitForAnswer,
  writeApp,
} from './support/services.ts';

const { hosts, at, roles } = useHosts(2);
recoverAfterFailures(hosts);

const MB = 1_000_000;
const library = Array.from({ length: 1_500 }, () => randomBytes(2_000));

function appWithLibrary(host: Host, binaryBytes = 0): App {
  const app = writeApp(host);
  mkdirSync(join(host.root, app.dir, 'lib'));
  for (const [n, content] of library.entries()) writeFileSync(join(host.root, app.dir, `lib/${n}.bin`), content);
  writeFileSync(join(host.root, app.dir, 'binary'), randomBytes(binaryBytes));
  return app;
}

const namesIn = (dir: string): string[] => (existsSync(dir) ? readdirSync(dir) : []);
const running = (host: Host, path: string) => statSync(state(host, `services/shop/dist/${path}`));

it('a second release shares its unchanged files, which have one time on all hosts', async () => {
  expectCommitted(await deploy(at(0), appWithLibrary(at(0))));
  const before = hosts.map((host) => [running(host, 'lib/7.bin'), running(host, 'package.json')] as const);
  const second = await deploy(at(0), appWithLibrary(at(0)));
  expectCommitted(second);
  expect(second.bytesTransferred).toBeLessThan(0.2 * MB);
  for (const [index, host] of hosts.entries()) {
    const [kept, changed] = before[index] ?? expect.unreachable();
    expect(running(host, 'lib/7.bin')).toMatchObject({ ino: kept.ino, uid: 0, mtimeMs: before[0]?.[0].mtimeMs });
    expect(running(host, 'package.json').mtimeMs).toBe(running(at(0), 'package.json').mtimeMs);
    expect(running(host, 'package.json').mtimeMs).toBeGreaterThan(changed.mtimeMs);
    expect(namesIn(state(host, 'node/services/shop/releases'))).toEqual([]);
  }
  expectCommitted(await change(at(0), 'services', 'remove', 'shop'));
  const isDeleted = (host: Host): boolean =>
    [...namesIn(state(host, 'services/shop')), ...namesIn(state(host, 'services/.trash'))].length === 0;
  await waitFor('the deletion of the releases', () => hosts.every(isDeleted), { timeoutMs: 60_000 });
});

/** The largest file of this name in the directories with this suffix. */
function sizeIn(releases: string, suffix: string, file: string): number {
  const paths = namesIn(releases).flatMap((name) => (name.endsWith(suffix) ? join(releases, name, file) : []));
  return Math.max(0, ...paths.map((path) => statSync(path, { throwIfNoEntry: false })?.size ?? 0));
}

const moments: [string, (host: Host) => boolean][] = [
  ['upload', (host) => sizeIn(state(host, 'node/services/shop/releases'), '.incoming', 'contents') > 60 * MB],
  ['import', (host) => sizeIn(state(host, 'services/shop/releases'), '.partial', 'binary') > 0],
  ['switch', (host) => isOnTrial(host, 'shop')],
];

it.each(moments)('a power cut during the %s leaves intact releases, and the upload resumes', async (_, isDue) => {
  const { leads: host } = await roles();
  expectCommitted(await deploy(host, appWithLibrary(host)));
  const app = appWithLibrary(host, 200 * MB);
  const interrupted = deploy(host, app).catch(() => null);
  await waitFor('the moment', () => isDue(host), { timeoutMs: 120_000, everyMs: 5 });
  await host.cutPower();
  await interrupted;
  const releases = state(host, 'services/shop/releases');
  const named = namesIn(releases).filter((name) => !name.includes('.'));
  expect(named.map((name) => hashServiceTreeSync(join(releases, name)).hash)).toEqual(named);
  expect(named).toContain(basename(readlinkSync(state(host, 'services/shop/dist'))));

  await host.boot();
  await waitUntilHealthy(host, hosts.length);
  const hasEnded = async (): Promise<boolean> => Boolean((await listServices(host))[0]?.deployment?.outcome);
  await waitFor('the end of the deployment', hasEnded, { timeoutMs: 120_000, everyMs: 1_000 });
  const { leads } = await roles();
  const again = await deploy(host, app);
  expect(again.code, again.text).toBe(0);
  // Another leader has not received the beginning.
  const fetchedBytes = again.nodes.reduce((sum, node) => sum + node.bytesTransferred, 0);
  if (leads === host) expect(again.bytesTransferred - fetchedBytes).toBeLessThan(150 * MB);
  for (const one of hosts) await waitForAnswer(one, app);
});
