/**
 * A service with all kinds of data moves between two installed hosts, under writes that the test counts. host1 is the only
 * voter. Each test continues from the one before.
 */
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type { ServiceView } from '../../src/deploy/service-api.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { journal, waitUntilHealthy } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { fetchFrom, renewCertificate, type Site, startTestCa, type TestCa } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { findWrongEntries, ledgerPackages, ledgerPath, writeLedger } from './support/ledger.ts';
import { dataOf, listServices } from './support/services.ts';
import { underWrites, type Writes } from './support/writer.ts';

const timeoutMs = 600_000;
const limits = { timeout: timeoutMs * patience };
const slowly = { timeoutMs: 240_000, everyMs: 2_000 };
const domain = 'ledger.example.com';

let fleet: Fleet;
let laptop: Laptop;
let one: Host;
let two: Host;
let ca: TestCa;
const acknowledged: string[] = [];
const site = (): Site => ({ domain, ca: ca.root });

/** Runs a line in the project's directory, and returns both outputs as one line. */
async function type(line: string, exitCode: number | 'any' = 0): Promise<string> {
  const { code, stdout } = await laptop.run(['sh', '-c', `exec 2>&1; ${line}`], { cwd: 'ledger', timeoutMs });
  console.log(`$ ${line}\n${stdout.slice(-4_000)}`);
  if (exitCode !== 'any') expect(code, stdout).toBe(exitCode);
  return stdout.replace(/\s+/g, ' ');
}

async function writeProject(fields: object = {}): Promise<void> {
  writeLedger(join(laptop.home, 'ledger'), { domain, soak: '2s', ...fields });
  await laptop.own();
}

async function whileWriting(hosts: Host[], work: () => Promise<unknown>): Promise<Writes> {
  const addresses = hosts.map(({ address }) => address);
  const writes = await underWrites(fleet, { addresses, site: site(), path: ledgerPath }, work);
  acknowledged.push(...writes.acknowledged);
  console.log(
    `${writes.acknowledged.length} writes, ${writes.failures.length} failed, longest ${writes.longestMs} ms`,
    writes.failures.slice(0, 3),
  );
  return writes;
}

const viewOf = async (): Promise<ServiceView> => (await listServices(one))[0] as ServiceView;
const answersFrom = (proxy: Host, host: Host): Promise<unknown> =>
  waitFor(
    `${host.name} to answer through ${proxy.name}`,
    async () => (await fetchFrom(proxy, site())) === host.name,
    slowly,
  );

/** What is running on the host of the service's processes and databases. */
async function programsOn(host: Host): Promise<string> {
  return (await host.run(['pgrep', '--list-full', '--full', 'server.mjs|bin/postgres|redis-server'])).stdout;
}

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(2, { privateNetworks: true }));
  [one, two] = fleet.hosts as [Host, Host];
  for (const host of fleet.hosts) await offerPackages(host, [...ledgerPackages, 'pebble']);
  await writeProject({ hosts: ['host1'] });
  await type(
    'claudecluster setup root@host1 --name prod --yes && cd .. && claudecluster setup root@host2 --name prod --yes',
  );
  await two.ok(['sh', '-ec', 'apt-get -qq update; apt-get -qq install pebble']);
  ca = await startTestCa(two, one);
  await ca.point(domain, [one]);
  await type('claudecluster deploy --yes --version 1.0.0');
  await type('claudecluster snapshots setup ledger --repository /srv/snapshots --restore-file ../ledger.restore --yes');
  await answersFrom(one, one);
}, 2 * limits.timeout);
afterAll(() => fleet?.stop());
beforeEach(({ onTestFailed }) =>
  onTestFailed(async () => {
    for (const host of fleet.hosts) console.log(await journal(host));
  }),
);

it('moves to a bare host, and no request fails', limits, async () => {
  let output = '';
  const writes = await whileWriting([one], async () => {
    output = await type('claudecluster services move ledger --to host2 --yes');
  });

  expect(writes.failures).toEqual([]);
  expect(output).toMatch(/Requests waited \S+, and none failed/);
  expect(output).toContain(`Point ${domain} at`);
  expect(output).toContain('claudecluster snapshots setup ledger');
  for (const proxy of fleet.hosts) expect(await fetchFrom(proxy, site())).toBe('host2');
  expect(await findWrongEntries(one, site(), acknowledged)).toEqual([]);
});

it('the worker and the schedule continue on the new host', limits, async () => {
  for (const log of ['worker.log', 'report.log']) {
    const file = dataOf(two, 'ledger', log);
    await waitFor(`host2 in ${log}`, () => existsSync(file) && readFileSync(file, 'utf8').endsWith('host2\n'), slowly);
    expect(readFileSync(file, 'utf8')).not.toContain('host2\nhost1');
  }
});

it('nothing starts on the old host, whoever asks', limits, async () => {
  await one.reboot();
  for (const kind of ['service', 'postgres', 'redis'])
    await one.run(['systemctl', 'start', `claudecluster-${kind}@ledger`]);
  await waitUntilHealthy(one, 2);
  await type('claudecluster run ledger --host host1 -- true', 'any');

  expect(await programsOn(one)).toBe('');
  await answersFrom(one, two);
});

it('certificates renew before and after DNS changes', limits, async () => {
  await renewCertificate([one, two], domain);
  await ca.point(domain, [two]);
  await renewCertificate([one, two], domain);
});

it('refuses the manifest that names the old host, with the line to change', limits, async () => {
  expect(await type('claudecluster deploy --yes --version 1.0.1', 3)).toContain('set `hosts: [host2]`');

  await writeProject();
  await type('claudecluster deploy --yes --version 1.0.1');
  expect(await programsOn(one)).toBe('');
  await type('claudecluster rollback --yes');
});

it('saves snapshots on the new host after the command that the plan has named', limits, async () => {
  await type('claudecluster snapshots setup ledger --yes');
  await type('claudecluster snapshots save ledger --yes');

  expect(await type('claudecluster snapshots list ledger')).toContain('host2');
});

it('moves back with the newer data, while visitors use both hosts', limits, async () => {
  const writes = await whileWriting([one, two], () => type('claudecluster services move ledger --to host1 --yes'));

  expect(writes.failures).toEqual([]);
  expect(await fetchFrom(two, site())).toBe('host1');
  expect(await findWrongEntries(two, site(), acknowledged)).toEqual([]);
});

it('keeps the old data until `snapshots discard`', limits, async () => {
  const copies = (host: Host): Promise<string> => host.ok(['find', '/var/lib/private', '-name', 'ledger.db']);
  await waitFor('the old data to be set aside', async () => !existsSync(dataOf(two, 'ledger', 'ledger.db')), slowly);
  expect([await copies(one), await copies(two)].map((paths) => paths.trim().split('\n').length)).toEqual([2, 1]);
  expect(await copies(two)).not.toBe('');

  await type('claudecluster snapshots discard ledger --yes');

  expect([(await copies(one)).trim().split('\n').length, await copies(two)]).toEqual([1, '']);
  expect(await findWrongEntries(two, site(), acknowledged)).toEqual([]);
});

describe('a power cut', () => {
  /** Resolves when the leader has recorded the phase. */
  function recorded(phase: string): Promise<void> {
    const [file, ...args] = one.command([
      'journalctl',
      '--follow',
      '--lines=0',
      '--output=cat',
      '--unit=claudecluster',
    ]);
    const follower = spawn(file, args, { stdio: ['ignore', 'pipe', 'ignore'] });
    const sign = phase === 'copying' ? /move has begun/ : new RegExp(`"phase":"${phase}".*move has advanced`);
    return new Promise((resolve) =>
      createInterface({ input: follower.stdout }).on('line', (line) => {
        if (!sign.test(line)) return;
        follower.kill();
        follower.stdout.destroy();
        resolve();
      }),
    );
  }

  /** It looks from outside, because a pass is short. */
  function runsRsync(cgroup: string): boolean {
    const pids = readFileSync(join(cgroup, 'cgroup.procs'), 'utf8').split('\n').filter(Boolean);
    const children = readdirSync(cgroup, { withFileTypes: true }).filter((entry) => entry.isDirectory());
    return (
      pids.some((pid) => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'rsync\n') ||
      children.some(({ name }) => runsRsync(join(cgroup, name)))
    );
  }

  /** Until the switch, either host may end up with the service. After it, only the target may. */
  const steps = [
    { step: 'a hot pass', phase: 'copying', isInPass: true },
    { step: 'the stop', phase: 'stopping' },
    { step: 'the seal', phase: 'sealing' },
    { step: 'the last pass', phase: 'sealing', isInPass: true },
    { step: 'the swap', phase: 'swapping', isSwitched: true },
    { step: 'the start', phase: 'starting', isSwitched: true },
  ];
  const cases = steps.flatMap((step) => ['source', 'target'].map((side) => ({ ...step, side })));

  it.each(cases)('of the $side during $step loses no write', limits, async ({ side, phase, isInPass, isSwitched }) => {
    const [source, target] = (await fetchFrom(one, site())) === 'host1' ? [one, two] : [two, one];
    const victim = side === 'source' ? source : target;
    let home = source;

    await whileWriting([one, two], async () => {
      const reached = recorded(phase);
      const command = type(`claudecluster services move ledger --to ${target.name} --yes`, 'any');
      await Promise.race([reached, command.then((output) => Promise.reject(new Error(output)))]);
      if (isInPass) await waitFor('a pass', () => runsRsync(target.cgroup), { timeoutMs: 60_000, everyMs: 10 });
      await victim.cutPower();
      await victim.boot();
      await command;
      const { move } = await waitFor(
        'the end of the move',
        () => viewOf().then((view) => !view.move?.isRunning && view),
        slowly,
      );
      expect(isSwitched ? ['moved'] : ['moved', 'failed']).toContain(move?.phase);
      home = move?.phase === 'moved' ? target : source;
      for (const proxy of fleet.hosts) await answersFrom(proxy, home);
    });

    console.log(`${victim.name} was cut, and ${home.name} serves`);
    expect(await findWrongEntries(home, site(), acknowledged)).toEqual([]);
    expect(await programsOn(home === one ? two : one)).toBe('');
    await waitUntilHealthy(one, 2);
  });
});

it('the old host asks for the password of `access` too', limits, async () => {
  const [source, target] = (await fetchFrom(one, site())) === 'host1' ? [one, two] : [two, one];
  await type('printf ann:only-a-test | claudecluster secrets set ledger LOGIN --yes');
  await writeProject({ access: { password: 'LOGIN' } });
  await type('claudecluster deploy --yes --version 1.0.2');

  await type(`claudecluster services move ledger --to ${target.name} --yes`);
  await type('printf ann:another-test | claudecluster secrets set ledger LOGIN --yes');

  const isAdmitted = async () => (await fetchFrom(source, site(), '/', '--user', 'ann:another-test')) === target.name;
  await waitFor('the new password on the old host', isAdmitted, slowly);
  expect(await fetchFrom(source, site(), '/', '--fail')).toContain('401');
});

it('starts on the old copy after the loss of the new host, only with consent', limits, async () => {
  await writeProject();
  await type('claudecluster deploy --yes --version 1.0.3');
  await waitFor('the public site', async () => /^host\d$/.test(await fetchFrom(one, site())), slowly);
  if ((await fetchFrom(one, site())) === 'host1') await type('claudecluster services move ledger --to host2 --yes');
  await two.cutPower();
  await waitFor('its removal', () => type('claudecluster nodes remove host2 --dead --yes'), slowly);

  expect(await type('claudecluster services move ledger --to host1 --yes', 3)).toContain('--accept-loss');
  expect(await programsOn(one)).toBe('');
  await type('claudecluster services move ledger --to host1 --accept-loss --yes');

  await answersFrom(one, one);
  expect(await findWrongEntries(one, site(), acknowledged.slice(0, 10))).toEqual([]);
});
