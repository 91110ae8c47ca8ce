/** Debian's own etcd unit is adopted on three hosts. Its `status` and `stepDown` are programs of the hosts. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../support/cli.ts';
import { deployVersion, services, type Unit, versionOf, writeFiles } from './support/adopted.ts';
import { property, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { namesOf } from './support/quorum.ts';
import { etcd } from './support/quorum-etcd.ts';
import { createRig, type Rig } from './support/quorum-rig.ts';
import {
  change,
  expectCommitted,
  type Result,
  recoverAfterFailures,
  setSecret,
  waitForState,
} from './support/services.ts';

const { hosts, at, fleet } = useHosts(3);
recoverAfterFailures(hosts);

const unit: Unit = { name: 'etcd', port: 2479, code: '/usr/bin/etcd' };
const hangFlag = '/var/lib/etcd/hang';
const example = (name: string): string => readFileSync(join(repoRoot, 'contrib/examples/etcd/bin', name), 'utf8');
const members = (): string => hosts.map(({ name, address }) => `${name}=${address}`).join(',');

async function adopt(host: Host): Promise<void> {
  const settings = {
    NAME: host.name,
    PRE_VOTE: 'true',
    LISTEN_CLIENT_URLS: 'http://0.0.0.0:2479',
    ADVERTISE_CLIENT_URLS: `http://${host.address}:2479`,
    LISTEN_PEER_URLS: 'http://0.0.0.0:2480',
    INITIAL_ADVERTISE_PEER_URLS: `http://${host.address}:2480`,
    INITIAL_CLUSTER: hosts.map(({ name, address }) => `${name}=http://${address}:2480`).join(','),
  };
  const additions = `
[ ! -e ${hangFlag} ] || exec sleep 600
echo "$(id -un) $ETCD_NAME $CLAUDECLUSTER_MEMBERS token=\${TOKEN-}" >&2
`;
  writeFiles(host, '/', {
    'etc/default/etcd': Object.entries(settings)
      .map(([key, value]) => `ETCD_${key}=${value}\n`)
      .join(''),
    'usr/local/bin/etcd-status': example('status').replace('\n', () => additions),
    'usr/local/bin/etcd-step-down': example('step-down'),
  });
  await host.ok(['sh', '-ec', 'systemctl unmask etcd; systemctl enable --now etcd'], { timeoutMs: 120_000 });
  const { code, text } = await services(host, 'adopt', 'etcd.service', '--port', '2479', '--yes');
  expect(code, text).toBe(0);
}

let adopted: Promise<Rig> | undefined;
function rig(): Promise<Rig> {
  adopted ??= Promise.all(hosts.map(adopt)).then(async () => {
    await waitForState(at(0), unit.name, 'healthy');
    return createRig(etcd, fleet());
  });
  return adopted;
}

const deploy = (version: string): Promise<Result> =>
  deployVersion(at(0), unit, version, {
    hosts: namesOf(hosts),
    health: '/health',
    quorum: { status: ['etcd-status'], stepDown: ['/usr/local/bin/etcd-step-down'] },
  });
const versions = (): Promise<string[]> => Promise.all(hosts.map((host) => versionOf(host, unit)));

/** The hosts in the order in which their running process started. */
async function startOrder(): Promise<string[]> {
  const argv = ['systemctl', 'show', '--value', '--timestamp=us+utc', '--property=ExecMainStartTimestamp', 'etcd'];
  const starts = await Promise.all(hosts.map(async (host) => `${(await host.ok(argv)).trim().slice(4)}|${host.name}`));
  return starts.sort().map((start) => start.split('|')[1] ?? '');
}

/** The change must restart the followers, and then the leader after one hand-over. */
async function expectOrderly(work: () => Promise<Result>): Promise<void> {
  const { lost, leaders } = await (await rig()).underWrites(async ({ roles }) => {
    const { leader, followers } = await roles();
    expectCommitted(await work());
    expect(await startOrder()).toEqual(namesOf([...followers, leader]));
  });
  expect([lost, leaders.length], leaders.join(' ')).toEqual([[], 2]);
}

it('the first deployment to an adopted etcd keeps its quorum, and so does the rollback to the adopted program', async () => {
  await expectOrderly(() => deploy('one'));
  expect(await versions()).toEqual(['one', 'one', 'one']);
  await expectOrderly(() => change(at(0), 'rollback', unit.name));
  expect(await versions()).toEqual(['host', 'host', 'host']);
}, 600_000);

it("`status` has the adopted unit's user, variables and secrets, and one that hangs stops a deployment", async () => {
  await expectOrderly(() => deploy('two'));
  await expectOrderly(() => setSecret(at(0), unit.name, 'TOKEN', 'hunter2-hunter2'));
  const { code, text } = await services(at(0), 'check', '/root/etcd-two', '--live');
  expect(code, text).toBe(0);
  for (const { name } of hosts) expect(text).toContain(`etcd ${name} ${members()} token=***`);

  const flag = join(at(1).root, hangFlag);
  writeFileSync(flag, '');
  const refused = await deploy('three');
  rmSync(flag);
  expect([refused.code, refused.refusals[0]?.seen], refused.text).toEqual([
    3,
    expect.stringMatching(/host2.* no answer/),
  ]);
  expect(await versions()).toEqual(['two', 'two', 'two']);
}, 600_000);

it('an adopted member has its list of members after a reboot without the daemon, and can return to its host', async () => {
  const host = at(2);
  await expectOrderly(() => deploy('four'));
  await host.ok(['systemctl', 'disable', 'claudecluster']);
  await host.reboot();
  await host.ok(['systemctl', 'start', 'etcd']);
  const environ = await host.ok(['cat', `/proc/${await property(host, 'etcd', 'MainPID')}/environ`]);
  expect(environ.split('\0')).toContain(`CLAUDECLUSTER_MEMBERS=${members()}`);
  await host.ok(['systemctl', 'enable', '--now', 'claudecluster']);
  await waitUntilHealthy(at(0), 3);
  await waitForState(at(0), unit.name, 'healthy');

  expectCommitted(await change(at(0), 'stop', unit.name));
  expectCommitted(await change(at(0), 'start', unit.name));

  const dropIns = (): Promise<string> => host.ok(['find', '/run/systemd/system', '-path', '*check@etcd.service.d/*']);
  expect(await dropIns()).not.toBe('');
  const { code, text } = await services(host, 'release-to-host', unit.name, '--yes');
  expect([code, await dropIns()], text).toEqual([0, '']);
}, 600_000);
