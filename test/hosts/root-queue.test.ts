/** What a deployment costs on a host, and what root's queue does when its records and systemd disagree. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { property, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, localSite, proxyPackages, runningSlots, type Site, waitForSite } from './support/domains.ts';
import {
  type App,
  type AppOptions,
  dataOf,
  deploy,
  deployGood,
  expectCommitted,
  unitOf,
  writeApp,
} from './support/services.ts';

const { at } = useHosts(1, { also: proxyPackages });
const queueUnit = 'claudecluster-queue@shop.service';
const slotUnit = (slot = 'web.*'): string => `claudecluster-process-${slot}@shop.service`;
const callsFile = (): string => join(at(0).root, 'root/systemctl-calls');
const soon = { timeoutMs: 30_000, everyMs: 200 };
let site: Site;

const succeeds = async (...argv: string[]): Promise<boolean> => (await at(0).run(argv)).code === 0;
const unitsIn = async (state: string, ...patterns: string[]): Promise<string[]> =>
  (await at(0).ok(['systemctl', 'list-units', '--plain', '--no-legend', `--state=${state}`, ...patterns])).match(
    /^\S+/gm,
  ) ?? [];

/** It reads the control groups, because a call of systemctl would be counted. */
async function waitUntilIdle(): Promise<void> {
  const search = "cat /proc/[0-9]*/cgroup | grep -E 'claudecluster-(queue|receive|send|watch|start)@'";
  await waitFor("root's programs and the sandboxes to end", async () => !(await succeeds('sh', '-c', search)), soon);
}

async function expectToServeAlone(app: App): Promise<void> {
  await waitForSite(at(0), site, app);
  await waitUntilIdle();
  expect(await unitsIn('active,activating,deactivating', slotUnit())).toHaveLength(1);
  expect(await unitsIn('failed', slotUnit())).toEqual([]);
}

const deployShop = async (options?: AppOptions): Promise<void> =>
  expectToServeAlone(await deployGood(at(0), behindProxy('shop.test', options)));

/** Returns the arguments of each call of systemctl, from a deployment's start until the host is idle. */
async function callsDuring(options: AppOptions): Promise<string[]> {
  await waitUntilIdle();
  writeFileSync(callsFile(), '');
  await deployGood(at(0), options);
  await waitUntilIdle();
  return readFileSync(callsFile(), 'utf8').match(/.+/g) ?? [];
}

/** A named pipe is writable even in the read-only file system of a sandbox. */
async function recordCalls(): Promise<void> {
  const host = at(0);
  await host.ok(['mkfifo', '--mode=666', '/run/calls']);
  await host.ok(['systemd-run', 'sh', '-c', 'cat <> /run/calls >> /root/systemctl-calls']);
  const wrapper = '#!/bin/sh\n[ ! -p /run/calls ] || echo "$*" 1<> /run/calls\nexec /opt/systemctl "$@"\n';
  const install =
    'cp /usr/bin/systemctl /opt/ && cat > /usr/bin/new && chmod 755 /usr/bin/new && mv /usr/bin/new /usr/bin/systemctl';
  await host.ok(['sh', '-c', install], { input: wrapper });
}

beforeAll(async () => {
  await deployGood(at(0), behindProxy('shop.test'));
  site = await localSite(at(0), 'shop.test');
  await recordCalls();
});

it('an everyday deployment calls systemctl at most five times, side by side and in place', async () => {
  const inPlace = { manifest: { name: 'blog' } };
  await deployGood(at(0), inPlace);
  // The unit of a release with `writable` names that release, like that of a built one.
  for (const options of [behindProxy('shop.test', { manifest: { writable: ['cache'] } }), inPlace]) {
    const all = await callsDuring(options);
    process.stdout.write(`${all.join('\n')}\n\n`);
    // Only a start that is slow to begin makes the queue ask for its job.
    const calls = all.filter((call) => !call.endsWith('--property=Job'));
    expect(calls).toContainEqual(expect.stringMatching(/^restart /));
    expect(calls).not.toContain('daemon-reload');
    expect(calls.length, calls.join('\n')).toBeLessThanOrEqual(5);
  }
});

it('an admission starts the queue and a receiver only for a caller with the right, and both end when idle', async () => {
  const host = at(0);
  const programs = (): Promise<string[]> => unitsIn('active,activating', queueUnit, 'claudecluster-receive@*');
  const app = writeApp(host, behindProxy('shop.test', { manifest: { install: 'true', requires: ['MISSING'] } }));
  await host.ok([
    'sh',
    '-c',
    'umask 077; claudecluster operator create ci --role app-deployer --service blog > /root/ci.yaml',
  ]);
  expect((await deploy(host, app, '--config', '/root/ci.yaml')).text).toMatch(/may not/);
  expect(await programs()).toEqual([]);
  // The admission refuses it, so nothing else can have started them.
  expect((await deploy(host, app)).text).toMatch(/MISSING/);
  await waitFor('the queue and the receiver', async () => (await programs()).length === 2, soon);
  await waitUntilIdle();
});

it.for([
  ['has crashed', ['kill', '--kill-whom=main', '--signal=KILL']],
  ['was stopped manually', ['stop']],
] as const)('both slots take a deployment after the one that serves %s', async ([, words]) => {
  await at(0).ok(['systemctl', ...words, slotUnit()]);
  await deployShop();
  await deployShop();
});

it('a slot takes a deployment after a manual start while it was idle', async () => {
  await at(0).ok(['systemctl', 'start', slotUnit('web.1'), slotUnit('web.2')]);
  await deployShop();
});

it("the guard's unit records the end of the old slot if the queue is killed during its stop, without the daemon", async () => {
  const host = at(0);
  const last = `process.removeAllListeners('SIGTERM').on('SIGTERM', () =>
    setInterval(() => fs.existsSync(process.env.STATE_DIRECTORY + '/may-end') && process.exit(0), 50));`;
  await deployShop({ last });
  const [old] = await runningSlots(host, 'shop');
  const app = writeApp(host, behindProxy('shop.test'));
  expectCommitted(await deploy(host, app));
  await host.ok(['systemctl', 'stop', 'claudecluster']);
  try {
    const hasRecord = (): Promise<boolean> =>
      succeeds('test', '-e', `/run/claudecluster/services/shop.state/replica-${old}.json`);
    expect([await property(host, slotUnit(old), 'ActiveState'), await hasRecord()]).toEqual(['deactivating', true]);
    await host.ok(['systemctl', 'kill', '--kill-whom=main', '--signal=KILL', queueUnit]);
    writeFileSync(dataOf(host, 'shop', 'may-end'), '');
    await waitFor(`the record of ${old} to go`, async () => !(await hasRecord()), soon);
    await expectToServeAlone(app);
  } finally {
    await host.ok(['systemctl', 'start', 'claudecluster']);
    await waitUntilHealthy(host, 1);
  }
  await deployShop();
});

it("the next deployment follows an operator's new, changed and removed drop-in", async () => {
  const host = at(0);
  const dir = `/etc/systemd/system/${unitOf('shop')}.d`;
  mkdirSync(join(host.root, dir));
  for (const nice of ['3', '5', '0']) {
    if (nice === '0') await host.ok(['rm', '-r', dir]);
    else writeFileSync(join(host.root, dir, 'nice.conf'), `[Service]\nNice=${nice}\n`);
    await host.ok(['systemctl', 'daemon-reload']);
    await deployShop();
    const pid = await property(host, slotUnit(), 'MainPID');
    expect((await host.ok(['ps', '-o', 'nice=', '-p', pid])).trim()).toBe(nice);
  }
});

it('after a power cut right after a deployment, its release serves and both slots take a deployment', async () => {
  const host = at(0);
  const app = await deployGood(host, behindProxy('shop.test'));
  await host.cutPower();
  await host.boot();
  await waitUntilHealthy(host, 1);
  await expectToServeAlone(app);
  await deployShop();
  await deployShop();
});
