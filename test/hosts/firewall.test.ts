/** What another machine reaches of a server that `setup` has made, and the order in which that server shuts down. */
import { spawn } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Condition } from '../../src/ports/conditions.ts';
import { patience } from '../support/patience.ts';
import { property, state } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { behindProxy } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import {
  type AppOptions,
  answerOf,
  change,
  dataOf,
  deployWords,
  expectCommitted,
  writeApp,
} from './support/services.ts';

const unit = 'claudecluster-firewall.service';
const addresses = ['10.77.0.1', 'fd77::1'];
let fleet: Fleet;
let laptop: Laptop;
let host: Host;

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(1, { privateNetworks: true }));
  [host] = fleet.hosts as [Host];
  await offerPackages(host, ['nftables', 'ufw']);
  await shell('dpkg --purge nftables; apt-get update -qq; apt-get install -qq -y ufw');
  // ufw admits the whole range, so only our table can close a port.
  await shell('ufw allow 22,11000:19999/tcp; ufw logging off; ufw --force enable');
}, 400_000 * patience);
afterAll(() => fleet?.stop());

const shell = (script: string): Promise<string> => host.ok(['sh', '-ec', script]);
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 30_000 * patience, interval: 1_000 });
const claims = (): string => state(host, 'services/.ports');
const assigned = (): string[] => readdirSync(claims()).sort();
const closed = async (): Promise<string[]> =>
  (await shell('nft list chain inet claudecluster_ports requests')).match(/\d{5}/g) ?? [];
const listening = async (): Promise<string[]> => (await shell('ss -Hltn')).match(/(?<=\*:)1\d{4}/g) ?? [];

/** An internal service that listens on all addresses. */
const api = (more = {}): AppOptions =>
  behindProxy('api', { manifest: { domain: undefined, internal: true, env: undefined, ...more } });
const deploy = (app: AppOptions): Promise<string> =>
  host.ok(['claudecluster', ...deployWords(writeApp(host, app)), '--yes']);

async function failedDeploy(app: AppOptions): Promise<string> {
  const { code, text } = await change(host, ...deployWords(writeApp(host, app)));
  expect(code, text).toBe(4);
  return text;
}

async function setup(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await laptop.run(['claudecluster', 'setup', ...words, '--yes']);
  expect(code, stdout + stderr).toBe(0);
  return stdout + stderr;
}

async function conditions(): Promise<string[]> {
  const status: { conditions: Condition[] } = JSON.parse(await shell('claudecluster status --json'));
  return status.conditions
    .filter(({ code }) => code === 'service.exposed')
    .map((one) => `${one.service} ${one.severity}`);
}

/** Another machine keeps connecting to the assigned ports and to `more` during `work`. Returns those that accepted. */
async function reachedDuring(work: () => Promise<unknown>, more: string[] = []): Promise<string[]> {
  const script = `
    import fs from 'node:fs'; import net from 'node:net'; import { once } from 'node:events';
    const [claims, ...more] = process.argv.slice(1);
    process.stdin.resume();
    do {
      for (const port of [...(fs.existsSync(claims) ? fs.readdirSync(claims) : []), ...more])
        for (const host of ${JSON.stringify(addresses)}) {
          const socket = net.connect({ host, port, signal: AbortSignal.timeout(5000) });
          await once(socket, 'connect').then(() => console.log(host + ' ' + port), () => {});
          socket.destroy();
        }
      await new Promise((go) => setTimeout(go, 25));
    } while (!process.stdin.readableEnded);`;
  const visitor = spawn(fleet.nodeInLan, ['--input-type=module', '-e', script, claims(), ...more]);
  const output = Promise.all([text(visitor.stdout), text(visitor.stderr)]);
  await work().finally(() => visitor.stdin.end());
  const [lines, errors] = await output;
  expect(errors).toBe('');
  return [...new Set(lines.split('\n').filter(Boolean))];
}
const reached = (...more: string[]): Promise<string[]> => reachedDuring(async () => {}, more);
const onBothAddresses = (port: string | undefined): string[] => addresses.map((address) => `${address} ${port}`);

it("setup installs nftables and the table on a new host, and leaves ufw's rules alone", async () => {
  const before = await shell('iptables -S; ip6tables -S');
  expect(await setup('root@host1')).toMatch(/Install nftables on host1.*Close the ports of services/s);
  expect(await closed()).toEqual([]);
  expect(await shell('iptables -S; ip6tables -S')).toBe(before);
  expect(await property(host, 'nftables.service', 'UnitFileState')).toBe('disabled');
  process.stdout.write(await shell(`grep RssAnon /proc/${await property(host, unit, 'MainPID')}/status`));
  await shell(`systemd-analyze security --threshold=20 ${unit}`);
});

it('no assigned port answers during deployments, a rollback and a reload of ufw', async () => {
  const work = async (): Promise<void> => {
    for (const app of [api(), api()]) expect(await deploy(app)).not.toContain('around the proxy');
    expectCommitted(await change(host, 'rollback', 'api'));
    await shell(`ufw reload; systemctl restart ${unit}`);
  };
  expect(await reachedDuring(work)).toEqual([]);
  expect(assigned()).toHaveLength(2);
  expect(await closed()).toEqual(assigned());
  await eventually(listening).toHaveLength(1);
  expect(await answerOf(host, Number((await listening())[0]))).toMatch(/^api /);
  await eventually(conditions).toEqual([]);
});

it('a port of the range that is not assigned stays reachable through ufw', async () => {
  const port = ['11000', '11001', '11002'].find((one) => !assigned().includes(one)) ?? '';
  const server = `require('net').createServer((socket) => socket.destroy()).listen(${port})`;
  await host.ok(['systemd-run', '/usr/lib/claudecluster/node', '-e', server]);
  await eventually(() => reached(port)).toEqual(onBothAddresses(port));
});

it('at a shutdown workers still reach what they use, and no assigned port answers during the boot', async () => {
  // The last job takes longer than `web` and the proxy need to stop.
  const worker = (file: string): string[] => {
    const lastJob = `sleep 3; curl -sS -m 5 "$API_URL" > "$STATE_DIRECTORY/${file}" 2>&1; exit`;
    return ['sh', '-c', `trap '${lastJob}' TERM; while :; do sleep 1; done`];
  };
  const manifest = { name: 'mailer', uses: ['api'], run: worker('main'), processes: { second: worker('second') } };
  await deploy({ manifest: { ...manifest, port: undefined, health: undefined } });
  const reboot = async (): Promise<void> => {
    const down = host.whenDown();
    await host.run(['systemctl', 'reboot']);
    await down;
    fleet.flushRules(host);
    await host.boot();
    await eventually(listening).toHaveLength(1);
  };
  expect.soft(await reachedDuring(reboot)).toEqual([]);
  for (const file of ['main', 'second'])
    expect.soft(readFileSync(dataOf(host, 'mailer', file), 'utf8')).toMatch(/^api /);
  const journal = await shell('journalctl --merge --output=cat _PID=1');
  expect(journal).not.toContain('ordering cycle');
  expect(journal).toMatch(
    /Stopped target claudecluster-workers.*Stopped claudecluster-process-web.*Stopping claudecluster-proxy\.service/s,
  );
});

it.each(['flush ruleset', 'flush table inet claudecluster_ports'])(
  'the table returns after `nft %s`',
  async (words) => {
    await host.ok(['nft', words]);
    await eventually(closed).toEqual(assigned());
    expect(await reached()).toEqual([]);
  },
);

it('a failed table blocks no start, and is a warning until it is back', async () => {
  await eventually(() => shell('claudecluster status --check')).toContain('host1');
  await shell('mv /usr/sbin/nft /root/nft; /root/nft flush ruleset');
  try {
    await eventually(conditions).toEqual(['api warning']);
    expectCommitted(await change(host, 'restart', 'api'));
    expect(await failedDeploy(api())).toContain('journalctl -u claudecluster-firewall');
  } finally {
    await shell('mv /root/nft /usr/sbin/nft');
  }
  await eventually(conditions).toEqual([]);
  expect(await reached()).toEqual([]);
});

it('an existing host stays open until setup gets the flag that a failed deployment names', async () => {
  await shell(`systemctl disable --now ${unit}`);
  expect(await setup()).toContain('Nothing was changed');
  expect.soft(await failedDeploy(api())).toContain('claudecluster setup --close-ports');
  await eventually(conditions).toEqual(['api info']);
  await eventually(listening).toHaveLength(1);
  expect(await reached()).toEqual(onBothAddresses((await listening())[0]));
  await setup('--close-ports');
  expect(await reached()).toEqual([]);
});

it('without the right to use nftables, setup names the reason and no unit fails', async () => {
  const dropIns = `/run/systemd/system/${unit}.d`;
  const restart = `systemctl daemon-reload; systemctl restart ${unit}`;
  await shell(`mkdir ${dropIns}; printf '[Service]\\nCapabilityBoundingSet=' > ${dropIns}/test.conf; ${restart}`);
  const ran = await laptop.run(['claudecluster', 'setup', '--close-ports', '--yes']);
  expect.soft(ran).toMatchObject({ code: 5, stderr: expect.stringContaining('Operation not permitted') });
  expect.soft(await shell('systemctl --failed --plain --no-legend')).toBe('');
  await shell(`rm -r ${dropIns}; ${restart}`);
});

it('a public port stays reachable, even if it was assigned to an idle slot', async () => {
  const [serving] = await listening();
  const idle = assigned().find((port) => port !== serving) ?? '';
  const manifest = {
    port: Number(idle),
    publicPorts: [Number(idle)],
    env: undefined,
    access: { allow: ['203.0.113.7'] },
  };
  await deploy(behindProxy('site.test', { manifest }));
  await deploy(api());
  expect(await reached(idle)).toEqual(onBothAddresses(idle));
  await eventually(conditions).toEqual([]);
});

it('the ports go with their service, and the table with the package', async () => {
  for (const name of ['mailer', 'site', 'api']) expectCommitted(await change(host, 'services', 'remove', name));
  await eventually(closed).toEqual([]);
  await shell('nft add table inet other; apt-get remove -qq -y claudecluster');
  expect(await shell('nft list tables')).toBe('table inet other\n');
});
