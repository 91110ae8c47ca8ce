/** A release's Node.js runtime is installed and rolled back with it. The tests share one cluster. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, inject, it } from 'vitest';
import { makeBuild, stamp } from '../support/builds.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { installedOn, property, state, update, useHosts, waitUntilHealthy } from './support/cluster.ts';

const { hosts, at, logs } = useHosts(3);
let scratch = '';
beforeAll(() => {
  scratch = tempDir('runtimes');
});
afterAll(() => removeDir(scratch));

const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

/** Packs this release with the binary `node`, declared with the hash `named`. */
async function archiveWith(name: string, node: Buffer, named = sha256(node)): Promise<string> {
  const archiveDir = join(scratch, name);
  const from = join(inject('packages'), 'scratch/release');
  const { dir } = await makeBuild({ from, to: join(archiveDir, 'release'), note: name });
  rmSync(join(dir, 'runtime.json'));
  writeFileSync(join(dir, 'runtime.json'), JSON.stringify({ [`linux-${process.arch}`]: named }));
  await stamp(dir);
  const home = join(archiveDir, 'runtimes', named);
  mkdirSync(home, { recursive: true });
  writeFileSync(join(home, 'node'), node, { mode: 0o755 });
  execFileSync('tar', ['-cf', join(inject('packages'), `${name}.tar.gz`), '-C', archiveDir, 'release', 'runtimes']);
  return named;
}

/** The executable of each host's daemon, according to /proc. */
const nodes = (): Promise<string[]> =>
  Promise.all(
    hosts.map(async (host) => {
      const pid = await property(host, 'claudecluster.service', 'MainPID');
      return (await host.ok(['readlink', `/proc/${pid}/exe`])).trim();
    }),
  );
const program = (hash: string): string => `/var/lib/claudecluster/runtimes/${hash}/node`;
const packagesNode = (): Buffer => readFileSync(join(at(0).root, 'usr/lib/claudecluster/node'));
/** A runtime that works for every command except the daemon. */
const badFor = (what: string): Buffer =>
  Buffer.from(`#!/bin/sh\ncase " $* " in *" daemon "*) ${what} ;; esac\nexec /usr/lib/claudecluster/node "$@"\n`);

describe('the Node.js runtime of a release', () => {
  it('runs the daemon, starting with the first release', async () => {
    expect(new Set(await nodes())).toEqual(new Set([program(sha256(packagesNode()))]));
  });

  it('is distributed from the archive to every host', async () => {
    // The same program with a different hash.
    const hash = await archiveWith('other-node', Buffer.concat([packagesNode(), Buffer.from('\n')]));
    const { outcome, ran } = await update(at(0), 'other-node');
    expect(outcome, ran.stdout + ran.stderr + (await logs())).toBe('committed');
    expect(new Set(await nodes())).toEqual(new Set([program(hash)]));
    await waitUntilHealthy(at(0), 3);
  });

  it('is rolled back if the daemon cannot start on it', async () => {
    const before = await nodes();
    const releases = hosts.map(installedOn);
    await archiveWith('crashing-node', badFor('exit 1'));
    const { outcome, ran } = await update(at(0), 'crashing-node');
    expect(outcome, ran.stdout + ran.stderr + (await logs())).toBe('rolled-back');
    expect(hosts.map(installedOn)).toEqual(releases);
    await waitUntilHealthy(at(0), 3);
    expect(await nodes()).toEqual(before);
  });

  it('is rolled back if the daemon hangs on it', async () => {
    const before = await nodes();
    await archiveWith('hanging-node', badFor('exec sleep 1000000'));
    const { outcome } = await update(at(0), 'hanging-node');
    expect(outcome, await logs()).toBe('rolled-back');
    await waitUntilHealthy(at(0), 3);
    expect(await nodes()).toEqual(before);
  });

  it("falls back to the package's runtime if it is missing, until it is staged again", async () => {
    const victim = at(2);
    const restart = async (): Promise<string> => {
      await victim.ok(['systemctl', 'restart', 'claudecluster']);
      await waitUntilHealthy(at(0), 3);
      return (await nodes())[2] ?? '';
    };
    const before = (await nodes())[2] ?? '';
    await victim.ok(['rm', before]);
    expect(await restart()).toBe('/usr/lib/claudecluster/node');
    expect((await victim.run(['claudecluster', 'node', 'verify'])).code).not.toBe(0);
    await victim.ok(['claudecluster', 'node', 'stage', installedOn(victim), '--from', 'host1']);
    await victim.ok(['claudecluster', 'node', 'verify']);
    expect(await restart()).toBe(before);
  });

  it('is refused before activation if it does not match its hash', async () => {
    const before = await Promise.all(hosts.map((host) => property(host, 'claudecluster.service', 'MainPID')));
    const named = await archiveWith('forged-node', packagesNode(), 'a'.repeat(64));
    const { ran } = await update(at(0), 'forged-node');
    expect([ran.code === 0, ran.stdout + ran.stderr]).toEqual([
      false,
      expect.stringContaining('the Node.js runtime does not match its hash'),
    ]);
    const after = await Promise.all(hosts.map((host) => property(host, 'claudecluster.service', 'MainPID')));
    expect(after).toEqual(before);
    for (const host of hosts) {
      expect(readdirSync(state(host, 'runtimes')).filter((name) => name.startsWith(named))).toEqual([]);
      expect(readdirSync(state(host, 'node/releases')).filter((name) => name.startsWith(named))).toEqual([]);
    }
  });
});
