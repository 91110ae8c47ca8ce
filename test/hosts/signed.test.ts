/** Hosts that require signed releases, tested at push, staging, activation and rollback. */
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, inject, it } from 'vitest';
import type { KeyRing } from '../../src/release/signed/keys.ts';
import { readPrivateKey, signRelease } from '../../src/release/signed/sign.ts';
import { type BuildOptions, makeBuild, readVersion } from '../support/builds.ts';
import { cliOk } from '../support/cli.ts';
import { waitFor } from '../support/wait.ts';
import {
  installedOn,
  joinCluster,
  state,
  update,
  useHosts,
  waitUntilHealthy,
  waitUntilUpdated,
} from './support/cluster.ts';
import type { Host } from './support/host.ts';

const { hosts: all, at, roles, logs } = useHosts(4, { voters: 3 });
const hosts = (): Host[] => all.slice(0, 3);
const unit = 'claudecluster.service';
const dayMs = 86_400_000;
const packages = inject('packages');

interface Signed {
  /** The directory that contains keys.json. Default: the one that the hosts trust. */
  ring?: string;
  by?: string[];
  /** The age of the signature in ms. A signature is valid for a day. */
  agoMs?: number;
  serial?: number;
  /** Modifies version.json after signing. */
  alter?: (stamp: string) => string;
  behaviour?: BuildOptions['behaviour'];
}

const keysIn = (ring: string): string => join(packages, 'scratch', ring);

/** Makes and signs a build (`by: []` leaves it unsigned). Returns its name for `update` and its buildHash. */
async function build(name: string, how: Signed = {}): Promise<{ name: string; hash: string }> {
  const { ring = 'keys', by = ['ann', 'bob'], agoMs = 0, serial, alter = (stamp) => stamp, behaviour } = how;
  const dir = join(packages, 'scratch', name);
  const { version } = await makeBuild({
    from: join(packages, 'scratch/release'),
    to: dir,
    note: name,
    ...(behaviour && { behaviour }),
  });
  const hash = version.buildHash;
  const path = join(dir, 'version.json');
  const stamp = readFileSync(path, 'utf8');
  const signers = by.flatMap((one) => readPrivateKey(readFileSync(join(keysIn(ring), `${one}.key`), 'utf8')) ?? []);
  const chain = JSON.parse(readFileSync(join(keysIn(ring), 'keys.json'), 'utf8')) as KeyRing;
  const request = { stamp, hash, ring: chain, signers, nowMs: Date.now() - agoMs, serial, days: 1 };
  chmodSync(path, 0o644);
  writeFileSync(path, alter(signers.length === 0 ? stamp : signRelease(request)));
  execFileSync('tar', ['-czf', join(packages, `${name}.tar.gz`), '-C', dir, '.']);
  expect(readVersion(dir).buildHash).toBe(hash);
  rmSync(dir, { recursive: true, force: true });
  return { name, hash };
}

async function makeKeys(ring: string): Promise<void> {
  mkdirSync(keysIn(ring));
  await cliOk(['keys', 'init', 'ann', 'bob', 'cid', '--threshold', '2'], { cwd: keysIn(ring) });
}

const runs = (): string[] => [...new Set(hosts().map(installedOn))];

beforeAll(async () => {
  await makeKeys('keys');
  await makeKeys('strangers-keys');
  const document = readFileSync(join(keysIn('keys'), 'keys.json'), 'utf8');
  for (const host of hosts()) {
    writeFileSync(join(host.root, 'root/keys.json'), document);
    await host.ok(['claudecluster', 'keys', 'trust', '/root/keys.json']);
  }
  const first = await build('signed-first');
  const { outcome, ran } = await update(at(0), first.name);
  expect(outcome, ran.stderr + (await logs())).toBe('committed');
  for (const host of hosts()) {
    const config = join(host.root, 'etc/claudecluster/config.yaml');
    writeFileSync(config, `${readFileSync(config, 'utf8')}\nreleases: { require: signed }\n`);
    await host.ok(['systemctl', 'restart', unit]);
    await waitUntilHealthy(at(0), 3);
  }
});

describe('a release that is pushed', () => {
  it.each<[what: string, how: Signed, why: string]>([
    ['unsigned', { by: [] }, 'is not signed'],
    ['signed by one of two', { by: ['ann'] }, 'is signed by too few keys'],
    ["signed by a stranger's keys", { ring: 'strangers-keys' }, 'is signed by too few keys'],
    [
      'with a signature that was cut',
      { alter: (stamp) => stamp.replace(/("value": ".{20})[^"]+"/, '$1"') },
      'is truncated or damaged',
    ],
    [
      'with a signature that was altered',
      { alter: (stamp) => stamp.replace(/\\"serial\\":1/, '\\"serial\\":2') },
      'has an invalid signature',
    ],
    [
      'changed after it was signed',
      { alter: (stamp) => stamp.replace(/"version": "/, '"version": "9') },
      'was modified after it was signed',
    ],
    ['with a signature that has expired', { agoMs: 2 * dayMs }, 'has expired'],
    ['with an older serial', { serial: 1 }, 'is older than a release committed on this node'],
  ])('%s is rejected', async (what, how, why) => {
    const { name, hash } = await build(`refused-${what.replaceAll(/\W+/g, '-')}`, how);
    const before = runs();
    const { ran } = await update(at(0), name);
    expect([ran.code === 0, ran.stdout + ran.stderr]).toEqual([false, expect.stringContaining(why)]);
    expect(runs()).toEqual(before);
    for (const host of hosts()) {
      expect((await host.run(['test', '-e', `/var/lib/claudecluster/releases/${hash}`])).code).toBe(1);
    }
  });
});

describe('an unsigned release that root imported on the leader', () => {
  const requests = '/var/lib/claudecluster/node/requests';
  let hash = '';
  let there: Host;
  let other: Host;
  beforeAll(async () => {
    const name = 'put-there';
    ({ hash } = await build(name, { by: [] }));
    ({ leads: there, other } = await roles());
    await there.ok(['sh', '-c', `mkdir /root/there && tar -xpzf /packages/${name}.tar.gz -C /root/there`]);
    await there.ok(['/usr/lib/claudecluster/helper', 'seed', '/root/there']);
  });

  it('cannot be staged on another node', async () => {
    const { code, stdout } = await other.run(['claudecluster', 'node', 'stage', hash, '--from', there.name]);
    expect([code, stdout]).toEqual([3, expect.stringContaining('is not signed')]);
    expect((await other.run(['test', '-e', `/var/lib/claudecluster/releases/${hash}`])).code).toBe(1);
  });

  it('cannot be staged on a new node, which inherits the policy and the keys', async () => {
    // Join as a voter, because a worker may not fetch this release at all.
    const token = (await at(0).ok(['claudecluster', 'token', 'create', '--role', 'voter'])).trim();
    const joined = await joinCluster(at(3), at(0), token);
    expect(joined.code, joined.stderr + (await logs())).toBe(0);
    const { code, stdout } = await at(3).run(['claudecluster', 'node', 'stage', hash, '--from', there.name]);
    expect([code, stdout]).toEqual([3, expect.stringContaining('is not signed')]);
    // The leader updates the new node to the signed release that the others run.
    await waitUntilUpdated(at(3), at(0));
    await at(3).ok(['claudecluster', 'leave']);
  });

  it('is refused by update', async () => {
    const before = runs();
    const ran = await there.run(['claudecluster', 'update', hash, '--yes']);
    expect([ran.code === 0, ran.stdout + ran.stderr]).toEqual([false, expect.stringContaining('is not signed')]);
    expect(runs()).toEqual(before);
  });

  it('is not activated by a direct request to the root helper', async () => {
    const before = installedOn(there);
    const id = 'f'.repeat(16);
    const { cluster } = JSON.parse(await at(0).ok(['claudecluster', 'status', '--json'])) as {
      cluster: { epoch: number };
    };
    const asked = { verb: 'activate', release: hash, updateId: 'u-1', epoch: cluster.epoch, trialMs: 60_000 };
    const as = ['setpriv', '--reuid=claudecluster', '--regid=claudecluster', '--clear-groups'];
    const script = `cd ${requests} && cat > .t && mv .t ${id}`;
    await there.ok([...as, 'sh', '-c', script], { input: JSON.stringify(asked) });
    const answer = (): Promise<string> => there.ok(['cat', `/run/claudecluster/answers/${id}`]);
    expect(await waitFor('an answer', answer, { timeoutMs: 20_000, everyMs: 200 })).toContain('is not signed');
    expect(installedOn(there)).toBe(before);
  });
});

describe('a rollback by the guard', () => {
  it('restores the previous release even if its signature has expired', async () => {
    const soon = 90_000;
    const expiring = await build('expires-soon', { agoMs: dayMs - soon, serial: Math.floor(Date.now() / 1_000) });
    const { outcome, ran } = await update(at(0), expiring.name);
    expect(outcome, ran.stdout + ran.stderr + (await logs())).toBe('committed');
    await new Promise((done) => setTimeout(done, soon));
    const bad = await build('signed-and-bad', { behaviour: 'crash' });
    const gone = await update(at(0), bad.name);
    expect(gone.outcome, gone.ran.stderr + (await logs())).toBe('rolled-back');
    expect(runs()).toEqual([expiring.hash]);
    expect(readFileSync(state(at(0), `releases/${expiring.hash}/version.json`), 'utf8')).toContain('signature');
    await waitUntilHealthy(at(0), 3);
  });
});
