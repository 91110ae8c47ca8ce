/** Damage to a service's files that only a hash can see: the file keeps its size and its time. */
import { readFileSync, readlinkSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { state, useHosts } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  type AppOptions,
  deploy,
  expectCommitted,
  listServices,
  openGate,
  waitForAnswer,
  waitForStart,
  writeApp,
} from './support/services.ts';

const { at } = useHosts(2);

const [intact, broken] = ['// The library.\n', 'throw 1;       \n'];
const installedOn = (host: Host): string => basename(readlinkSync(state(host, 'services/shop/dist')));
const libraryOf = (host: Host, release: string): string => state(host, `services/shop/releases/${release}/library.js`);

/** All versions have the same library, so their releases share that file. */
function appWithLibrary(options: AppOptions = {}): App {
  const app = writeApp(at(0), { ...options, first: "import './library.js';" });
  writeFileSync(join(at(0).root, app.dir, 'library.js'), intact);
  return app;
}

function damageLibrary(host: Host): void {
  const file = libraryOf(host, installedOn(host));
  const { atime, mtime } = statSync(file);
  writeFileSync(file, broken);
  utimesSync(file, atime, mtime);
}

async function waitForRepair(host: Host): Promise<void> {
  const isRepaired = async (): Promise<boolean> =>
    readFileSync(libraryOf(host, installedOn(host)), 'utf8') === intact &&
    (await listServices(host))[0]?.notes === undefined;
  await waitFor(`the repair on ${host.name}`, isRepaired, { timeoutMs: 90_000, everyMs: 1_000 });
}

async function hashAndWaitFor(hosts: Host[], note: RegExp): Promise<void> {
  for (const host of hosts) await host.ok(['systemctl', 'start', 'claudecluster-verify@shop.service']);
  const isShown = async (): Promise<boolean> => note.test(await at(0).ok(['claudecluster', 'services']));
  await waitFor(`the note ${note}`, isShown, { timeoutMs: 30_000, everyMs: 1_000 });
}

it('a damaged file that a trial shares with its rollback target blocks no release, and is repaired', async () => {
  const first = appWithLibrary();
  expectCommitted(await deploy(at(0), first));
  const second = appWithLibrary({ gated: true });
  const deployment = deploy(at(0), second);
  // The other host has staged the release by now.
  const early = await waitForStart([at(0), at(1)], second);
  const late = early === at(0) ? at(1) : at(0);
  damageLibrary(late);
  for (const host of [early, late]) openGate(host, second);
  const failed = await deployment;
  expect([failed.code, failed.outcome], failed.text).toEqual([4, 'reverted']);
  expect(failed.text).toContain("this host's copy of the release was damaged: library.js has different content");
  await waitForRepair(late);
  await waitForAnswer(late, first);
  expectCommitted(await deploy(at(0), second));
});

it('the hourly hash finds damage, which another host or a new upload repairs', async () => {
  const app = appWithLibrary();
  expectCommitted(await deploy(at(0), app));
  expect(await at(1).ok(['systemctl', 'is-active', 'claudecluster-verify@shop.timer'])).toContain('active');
  damageLibrary(at(1));
  await hashAndWaitFor([at(1)], /is damaged on host2 \(library\.js has different content/);
  await waitForRepair(at(1));

  for (const host of [at(0), at(1)]) damageLibrary(host);
  await hashAndWaitFor([at(0), at(1)], new RegExp(`has an intact copy: deploy ${app.version} again`));
  expect((await deploy(at(0), app)).code).toBe(0);
  for (const host of [at(0), at(1)]) await waitForRepair(host);
});

it('a build that links a damaged file on all hosts is not blocked, and deploying it again repairs the file', async () => {
  const manifest = { build: 'echo built', runtime: 'none' };
  expectCommitted(await deploy(at(0), appWithLibrary({ manifest })));
  for (const host of [at(0), at(1)]) damageLibrary(host);
  const next = appWithLibrary({ manifest });
  const failed = await deploy(at(0), next);
  expect(failed.text).toContain("this host's copy of the release was damaged: library.js has different content");
  await hashAndWaitFor([at(0), at(1)], /has an intact copy: deploy/);
  expectCommitted(await deploy(at(0), next));
  for (const host of [at(0), at(1)]) await waitForRepair(host);
});
