import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { upgradeThroughAdvice } from '../../base/previous-release.ts';
import { refusal } from '../../base/refusal.ts';
import type { Context } from '../../client/context.ts';
import { refusedReport } from '../../client/report.ts';
import { listSavedClusters } from '../../client/saved-clusters.ts';
import { fakePlan } from '../../client/testing/documents.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { fakeWorld, run, unavailable } from '../testing/fakes.ts';
import { aptScript } from './apt.ts';
import type { HostFacts, NodeFacts } from './host-facts.ts';
import type { RootShell } from './root-shell.ts';
import { runSetup, type SetupOptions } from './run-setup.ts';
import { older, own } from './testing/facts.ts';
import { type FakeHosts, fakeHosts, recoveryKey } from './testing/hosts.ts';

let home: string;
let hosts: FakeHosts;
beforeEach(() => {
  home = tempDir('home');
  hosts = fakeHosts();
});
afterEach(() => removeDir(home));

async function setup(
  numbers: number[],
  options: SetupOptions = { yes: true },
  change: Parameters<typeof fakeWorld>[1] = {},
) {
  const world = fakeWorld(undefined, { env: { HOME: home }, cwd: home, ...change });
  const named = numbers.map((number) => `root@host${number}`);
  const result = await runSetup(world.ctx, { ...hosts.deps, signal: world.interrupt.signal }, named, options).catch(
    asClusterError,
  );
  return { ...world, result };
}

const saved = () => listSavedClusters({ HOME: home });
const answering = (...answers: boolean[]): Partial<Context> => ({
  canAsk: true,
  ask: async () => answers.shift() ?? false,
});
const threeVoters = ['host1 voter 10.0.0.1', 'host2 voter 10.0.0.2', 'host3 voter 10.0.0.3'];

it('setup creates a cluster, saves it, shows the key once, and leaves no token', async () => {
  const { result, out, err } = await setup([1, 2, 3, 4]);
  expect([result, hosts.nodes()]).toEqual([0, [...threeVoters, 'host4 worker 10.0.0.4']]);
  expect(saved()).toMatchObject([
    { name: 'host1', selected: true, ssh: { '10.0.0.3:7420': 'root@host3' }, hosts: { host4: 'root@host4' } },
  ]);
  expect(out().split(recoveryKey)).toHaveLength(2);
  expect([...hosts.tokens]).toEqual([]);
  expect(`${hosts.commands.join('\n')}${out()}${err()}`).not.toContain('CC1.');
  hosts.commands.length = 0;
  const named = `\`certs revoke\` is ${saved()[0]?.identity.name}\n`;
  expect(out()).toContain(named);
  expect((await setup([])).out()).toContain(`${named}host1 is up to date. Nothing was changed`);
  expect(hosts.commands.filter((one) => !/ (status|list) /.test(one))).toEqual([]);
});

describe('a cluster before the previous release', () => {
  const old = { ...older, version: '0.8.0' };
  const factsOf = (number: number): HostFacts => hosts.facts.get(`root@host${number}`) as HostFacts;

  /** Runs setup again. `editStatus` changes what the hosts print for `status`. */
  async function setupAgain(editStatus = (text: string): string => text) {
    const { shell } = hosts.deps.hosts;
    hosts.deps.hosts.shell = (destination) => async (argv, given) => {
      const ran = await shell(destination)(argv, given);
      return argv.includes('status') ? { ...ran, stdout: editStatus(ran.stdout) } : ran;
    };
    hosts.commands.length = 0;
    const { result } = await setup([]);
    expect(hosts.commands.filter((one) => !/ (status|list) /.test(one))).toEqual([]);
    return result;
  }

  const refusalOf = (seen: string) => ({ code: 'refused', detail: { seen, next: upgradeThroughAdvice } });

  it('is refused in one message that names each old package and release, and nothing changes', async () => {
    await setup([1, 2, 3]);
    factsOf(1).package = old;
    (factsOf(3).node as NodeFacts).release = old;
    expect(await setupAgain()).toMatchObject(refusalOf('root@host1 has the package 0.8.0; root@host3 runs 0.8.0'));
  });

  it('is refused although its status cannot be read', async () => {
    await setup([1]);
    factsOf(1).package = old;
    expect(await setupAgain(() => '{}')).toMatchObject(refusalOf('root@host1 has the package 0.8.0'));
  });

  it.each([
    ['active', refusalOf('host2 runs 0.8.0')],
    ['offline', 0],
  ])('counts an old node that ssh does not reach, unless it is offline (%s)', async (status, expected) => {
    await setup([1, 2]);
    hosts.down.add('root@host2');
    const result = await setupAgain((text) => {
      const view = JSON.parse(text);
      Object.assign(view.nodes[1], { status, release: { ...own, version: old.version } });
      return JSON.stringify(view);
    });
    expect({ result }).toMatchObject({ result: expected });
  });
});

/** Sets up these hosts, and runs setup again as if they had an older release. `update` stands in for that command. */
async function upgrade(
  numbers: number[],
  update: (print: (value: object | string) => void, shown: () => string) => number,
  options: SetupOptions = { yes: true },
) {
  await setup(numbers);
  const { shell } = hosts.deps.hosts;
  const world = fakeWorld(undefined, { env: { HOME: home }, cwd: home });
  const outdated =
    (inner: RootShell): RootShell =>
    async (argv, given) => {
      if (argv.includes('--installed')) {
        expect(argv.includes('--json')).toBe(numbers.length === 1);
        const print = (value: object | string) =>
          given?.onLine?.(typeof value === 'string' ? value : JSON.stringify(value));
        return { code: update(print, world.err), stdout: '', stderr: '' };
      }
      const ran = await inner(argv, given);
      return argv.includes('status') ? { ...ran, stdout: ran.stdout.replaceAll(own.buildHash, older.buildHash) } : ran;
    };
  hosts.deps.hosts.shell = (destination) => outdated(shell(destination));
  const deps = { ...hosts.deps, signal: world.interrupt.signal };
  return { ...world, result: await runSetup(world.ctx, deps, [], options).catch(asClusterError) };
}

const eventOf = (kind: string, text: string, more = {}) => ({ event: { kind, nodeId: 'host1', text, ...more } });
const newLeader = eventOf('leader', 'host1 is now the leader (epoch 2)');

it.each([false, true])('one server shows each stage of its update as it begins (--json: %s)', async (json) => {
  const latest: (string | undefined)[] = [];
  const update: Parameters<typeof upgrade>[1] = (print, shown) => {
    for (const value of [
      'pushing 1f3c1f3c1f to host1, the leader',
      eventOf('step', 'drain host1', { step: { kind: 'drain' } }),
      eventOf('step', 'activate 1f3c on host1', { step: { kind: 'activate' } }),
      newLeader,
      eventOf('phase', 'host1: on trial', { phase: 'trial' }),
      eventOf('phase', 'host1: committed', { phase: 'committed' }),
    ]) {
      const before = shown();
      print(value);
      latest.push(/host1: (.*)\n$/.exec(shown().slice(before.length))?.[1]);
    }
    return 0;
  };
  const { result, out, err } = await upgrade([1], update, { yes: true, json });
  expect(result).toBe(0);
  expect(err()).toMatch(/updating to \S+\n.*host1: copying and verifying the release\n.*restarting/);
  expect(latest).toEqual([
    undefined,
    'restarting claudecluster; services keep running',
    undefined,
    undefined,
    'healthy; checking that it stays stable',
    'stable; the update is complete',
  ]);
  expect(err()).not.toMatch(/leader|voter|nodes|epoch/);
  expect(out()).not.toMatch(/restarting|event/);
});

const failure = { nodeId: 'host1', kind: 'health', phase: 'activating', seen: 'it crashed', wanted: '', evidence: [] };
const rolledBack = { ...refusedReport(null, 0, 0), outcome: 'rolled-back', updateId: 'u-1', failure };
const refusals = [refusal('node-unhealthy', 'host1', 'its disk is full', 'a healthy node', 'free up space')];

it.each<[string, object, number, string, string]>([
  ['a rollback', rolledBack, 4, 'operator-needed', 'host1 failed (health, in phase activating): it crashed'],
  ['a refusal', { plan: fakePlan({ refusals }) }, 3, 'refused', 'its disk is full'],
  ['an error', { error: { code: 'disk', message: 'no room' } }, 1, 'operator-needed', 'error: no room'],
  ['an unknown document', { plan: { newer: true } }, 1, 'operator-needed', '"newer"'],
])('after %s, one server quotes the log of its update as text', async (_, last, exitCode, code, seen) => {
  const { result, err } = await upgrade([1], (print) => {
    for (const value of [newLeader, last]) print(value);
    return exitCode;
  });
  expect(result).toMatchObject({ code, detail: { seen: expect.stringContaining(seen) } });
  expect(err()).toContain('| host1 is now the leader (epoch 2)\n');
  expect(err()).toContain(seen);
  expect(err().includes('{')).toBe(seen === '"newer"');
});

it('one server quotes the log of its update after the connection has broken', async () => {
  const { result, err } = await upgrade([1], (print) => {
    print(newLeader);
    throw new ClusterError('unavailable', 'the connection broke');
  });
  expect(result).toMatchObject({ message: 'the connection broke' });
  expect(err()).toContain('| host1 is now the leader (epoch 2)\n');
});

it('several hosts quote the log of their update while it runs', async () => {
  const { result } = await upgrade([1, 2, 3], (print, shown) => {
    print('host1 is now the leader');
    expect(shown()).toContain('| host1 is now the leader');
    return 0;
  });
  expect(result).toBe(0);
});

it('a repeated setup completes one that lost its connection after any command', async () => {
  let cuts = 0;
  for (let isCut = true; isCut; cuts++) {
    removeDir(join(home, '.config'));
    hosts = fakeHosts();
    hosts.cutAt = cuts;
    let shown = '';
    for (const numbers of [[1], [1, 2], [1, 2, 3]]) {
      const first = await setup(numbers);
      const second = first.result === 0 ? first : await setup(numbers);
      expect(second.result).toBe(0);
      shown += first.out() + second.out();
    }
    expect([hosts.nodes(), saved().map(({ addresses }) => addresses.length)]).toEqual([threeVoters, [3]]);
    expect(shown).toContain(recoveryKey);
    isCut = hosts.commands.length > cuts;
  }
  expect(cuts).toBeGreaterThan(20);
}, 120_000);

it('the host keeps the recovery key until the user has it', async () => {
  const stdoutFailure = { seen: 'ENOSPC', readerGone: false };
  expect((await setup([1], { yes: true }, { stdoutFailure })).result).toMatchObject({ code: 'disk' });
  expect((await setup([1], {}, answering(true, false))).out()).toContain(recoveryKey);
  expect((await setup([1], {}, answering(true, true))).out()).toContain(recoveryKey);
  expect((await setup([1])).out()).not.toContain(recoveryKey);
});

it('a new host that cannot close its ports is set up with a warning, and only --close-ports tries again', async () => {
  hosts.lacksNftables = true;
  const first = await setup([1]);
  expect([first.result, first.err()]).toEqual([0, expect.stringContaining('stay open (this kernel has no nftables)')]);
  const flags = { yes: true, closePorts: true };
  expect((await setup([], flags)).result).toMatchObject({ message: 'the ports of services stay open' });
  hosts.lacksNftables = false;
  const host = Object.assign(hosts.facts.get('root@host1') ?? {}, { debianPackages: ['restic', 'skopeo', 'passt'] });
  expect((await setup([])).out()).toContain('Nothing was changed');
  expect((await setup([], flags)).result).toBe(0);
  expect(host).toMatchObject({ closesPorts: true, debianPackages: ['restic', 'skopeo', 'passt', 'nftables'] });
  expect((await setup([], flags)).out()).toContain('Nothing was changed');
});

it('a join that fails names its host, and its token is revoked', async () => {
  await setup([1]);
  hosts.refusesJoin = true;
  const { result } = await setup([2], { yes: true, name: 'host1' });
  expect(result).toMatchObject({ message: 'no room', detail: { nodeId: 'host2' } });
  expect([...hosts.tokens]).toEqual([]);
  expect(saved()[0]?.addresses).toEqual(['10.0.0.1:7420']);
});

it.each<[string, SetupOptions, number | object]>([
  ['--dry-run', { dryRun: true }, 0],
  ['a "no"', {}, 0],
  ['the hash of another plan', { plan: '00000000' }, { code: 'refused' }],
])('setup changes nothing with %s', async (_, options, result) => {
  expect(await setup([1], options, answering(false))).toMatchObject({ result });
  expect([hosts.commands, saved()]).toEqual([[], []]);
});

it('setup --json prints the plan, the key and the outcome, and accepts the hash of its dry run', async () => {
  const [{ planHash }] = (await setup([1], { dryRun: true, json: true })).json() as [{ planHash: string }];
  const documents = (await setup([1], { plan: planHash, json: true })).json();
  expect(documents).toMatchObject([{ plan: { isNew: true } }, { recoveryKey }, { outcome: 'done', name: 'host1' }]);
});

it('a new host joins the selected cluster only after a question or with its name', async () => {
  await setup([1]);
  expect((await setup([2])).result).toMatchObject({ code: 'usage' });
  expect(hosts.nodes()).toEqual(['host1 voter 127.0.0.1']);
  const { out } = await setup([2], {}, answering(true));
  expect(out()).toMatch(/Add host2 to the existing cluster host1\nTo create a separate cluster.*--name NEW/);
  expect(hosts.nodes()).toHaveLength(2);
});

it('an unused name creates a second cluster, and the hosts of two clusters do not mix', async () => {
  await setup([1]);
  await setup([2], { yes: true, name: 'staging' });
  expect(saved().map(({ name, selected }) => [name, selected])).toEqual([
    ['host1', false],
    ['staging', true],
  ]);
  expect((await setup([1, 2])).out()).toContain('root@host2: it is a node of another cluster');
  expect((await setup([1], { yes: true, name: 'staging' })).result).toBe(3);
});

it('a saved cluster is replaced if its server was installed again, but not if that server is down', async () => {
  await setup([1]);
  hosts.down.add('root@host1');
  expect((await setup([2], { yes: true, name: 'host1' })).result).toBe(3);
  hosts = fakeHosts();
  expect((await setup([1])).out()).toContain('The new cluster takes its name');
  expect(saved()).toHaveLength(1);
});

it('a saved host that is down neither blocks a new one nor loses its entry', async () => {
  await setup([1, 2, 3]);
  hosts.down.add('root@host3');
  const { result, out } = await setup([4], { yes: true, name: 'host1' });
  expect([result, out()]).toEqual([0, expect.stringContaining('A saved host is left out')]);
  expect(Object.keys(saved()[0]?.hosts ?? {})).toEqual(['host1', 'host2', 'host3', 'host4']);
});

it('a saved host that the cluster has removed joins again only if it is named', async () => {
  await setup([1, 2]);
  hosts.remove('host2');
  await setup([]);
  expect(hosts.nodes()).toHaveLength(1);
  await setup([2]);
  expect(hosts.nodes()).toHaveLength(2);
});

it('an upgrade installs on one node at a time, and stops at the first failure', async () => {
  await setup([1, 2, 3]);
  for (const facts of hosts.facts.values()) facts.package = older;
  let installs = 0;
  hosts.deps.hostPackage.install = async () => {
    installs += 1;
    await Promise.resolve();
    throw new ClusterError('disk', 'full');
  };
  expect([(await setup([])).result, installs]).toMatchObject([{ code: 'disk' }, 1]);
});

it("setup takes the cluster's name and the packages of its environments from the manifest", async () => {
  const environments = '{ beta: { packages: [ffmpeg] }, test: { cluster: other, packages: [gdb] } }';
  const manifest = `name: shop\nrun: ./shop\nport: 8000\ncluster: prod\npackages: [make]\nenvironments: ${environments}\n`;
  writeFileSync(join(home, 'claudecluster.yaml'), manifest);
  expect((await setup([1])).result).toBe(0);
  expect([saved()[0]?.name, hosts.facts.get('root@host1')?.debianPackages]).toEqual([
    'prod',
    ['restic', 'skopeo', 'passt', 'nftables', 'ffmpeg', 'make'],
  ]);
});

it('without a manifest, setup installs the packages of the build that deploy will propose', async () => {
  writeFileSync(join(home, 'requirements.txt'), 'django\n');
  expect((await setup([1], { dryRun: true })).out()).toContain('Install python3-venv on host1');
});

it.each([
  [['--yes', '--', '-oProxyCommand=x'], 'not a destination'],
  [['server', '--yes', '--name', 'Two Words'], 'invalid name'],
  [['server', '--yes', '--config', 'a.yaml'], 'not with --config'],
  [['a', 'b', '--yes', '--cluster-id', 'one'], 'one host'],
  [['a', '--yes', '--cluster-id', 'No!'], 'invalid --cluster-id'],
  [['server'], 'cannot ask for confirmation'],
])('setup %j is a usage error before any connection', async (words, text) => {
  const { code, err } = await run(['setup', ...words], fakeWorld(undefined, { env: { HOME: home } }));
  expect([code, err()]).toEqual([2, expect.stringContaining(text)]);
});

it('setup without hosts and without a saved cluster asks for a host', async () => {
  expect((await setup([])).result).toMatchObject({ code: 'usage', message: 'name at least one host' });
});

it("setup replaces an operator's file once if the cluster has other CAs", async () => {
  await setup([1]);
  hosts.isRecovered = true;
  expect((await setup([])).out()).toContain("Save a new operator's file");
  expect((await setup([])).out()).toContain('Nothing was changed');
});

it('setup with nothing to do fails if this computer cannot reach the cluster', async () => {
  await setup([1]);
  const { result } = await setup([], { yes: true }, { connect: () => Promise.reject(unavailable) });
  expect(result).toMatchObject({ message: expect.stringContaining('cannot reach it') });
});

it('setup without hosts needs a name if deploy may mean another cluster than the selected one', async () => {
  await setup([1]);
  const env = { HOME: home, CLAUDECLUSTER_CONFIG: '/other.yaml' };
  expect((await setup([], { yes: true }, { env })).result).toMatchObject({ code: 'usage' });
  const manifest = 'name: shop\nrun: ./shop\nport: 8000\nenvironments: { test: { cluster: other } }\n';
  writeFileSync(join(home, 'claudecluster.yaml'), manifest);
  expect((await setup([])).result).toMatchObject({ code: 'usage' });
  expect((await setup([], { yes: true, name: 'host1' }, { env })).result).toBe(0);
});

it('--cluster-id creates a lost cluster again under its saved name, but not while one of its hosts answers', async () => {
  await setup([1]);
  const options = { yes: true, clusterId: 'of-host1' };
  expect((await setup([2], options)).result).toBe(3);
  expect((await setup([1], { ...options, clusterId: 'another' })).result).toBe(3);
  hosts = fakeHosts();
  hosts.down.add('root@host1');
  expect((await setup([2], options)).result).toBe(0);
  expect(saved().map((one) => [one.name, one.clusterId, one.hosts])).toEqual([
    ['host1', 'of-host1', { host2: 'root@host2' }],
  ]);
});

it.each([
  [2, true, /directory: claudecluster deploy\n/],
  [6, false, /claudecluster deploy --cluster staging\n/],
])('after a first run that was cut at command %i, deploy goes to the new cluster', async (at, selected, text) => {
  await setup([1]);
  hosts.cutAt = hosts.commands.length + at;
  expect((await setup([2], { yes: true, name: 'staging' })).result).not.toBe(0);
  expect((await setup([2], { yes: true, name: 'staging' })).out()).toMatch(text);
  expect(saved()[1]?.selected).toBe(selected);
});

it.each([
  [3, 0],
  [1_000, 1],
])("the installation of packages waits for apt's lists, which are locked %i times, within a bound", (times, status) => {
  const apt = `case "$*" in
    *update) echo >> tries; [ "$(wc -l < tries)" -gt ${times} ] && : > lists || { echo 'E: Could not get lock' >&2; exit 100; } ;;
    *) [ -e lists ] ;;
  esac`;
  for (const [name, text] of Object.entries({ 'apt-get': apt, dpkg: '', sleep: '' }))
    writeFileSync(join(home, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  const options = { cwd: home, env: { PATH: `${home}:/usr/bin:/bin` } };
  expect(spawnSync('sh', ['-c', aptScript, 'log', 'make'], options).status).toBe(status);
  expect(readFileSync(join(home, 'tries')).length).toBe(Math.min(times + 1, 60));
});

describe('after nodes retire', () => {
  const mark = (number: number, change: Partial<NodeFacts> | null = {}): void => {
    const host = hosts.facts.get(`root@host${number}`) as HostFacts;
    host.retirement = { clusterId: 'of-host1', to: 'host1', wasVoter: true };
    host.node = change && { ...(host.node as NodeFacts), ...change };
  };

  it('setup does not promote the node that is being retired', async () => {
    await setup([1, 2]);
    mark(2);
    const { out } = await setup([1, 2, 3, 4]);
    expect(hosts.nodes()).toEqual([threeVoters[0], 'host2 worker 10.0.0.2', threeVoters[2], 'host4 voter 10.0.0.4']);
    expect(out()).toContain('host2 is being retired');
  });

  it('setup does not take an interrupted demotion for a promotion', async () => {
    await setup([1, 2]);
    mark(2, { role: 'voter', isDemoting: true });
    const { result, out } = await setup([1, 2]);
    expect([result, out()]).toEqual([3, expect.stringContaining('next: claudecluster nodes retire host2')]);
  });

  it('setup leaves the removed host out, although it is named', async () => {
    await setup([1, 2]);
    hosts.remove('host2');
    mark(2, null);
    const { result, out } = await setup([1, 2]);
    expect([result, hosts.nodes()]).toEqual([0, [threeVoters[0]]]);
    expect(out()).toContain('root@host2 was retired from this cluster');
  });

  it('a computer that knows only the removed host creates no new cluster there', async () => {
    await setup([1]);
    hosts.remove('host1');
    mark(1, null);
    expect([(await setup([1], { yes: true, name: 'host1' })).result, hosts.nodes()]).toEqual([3, []]);
  });
});
