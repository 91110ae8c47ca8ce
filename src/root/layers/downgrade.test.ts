import { chmodSync, lstatSync, mkdirSync, readdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { beforeEach, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createDisk, switchLink } from '../../base/files.ts';
import { beginProbation } from '../../guard/trial/probation-lifecycle.ts';
import { readDamage } from '../../guard/trial/release-integrity.ts';
import type { Trial } from '../../guard/trial/trial-file.ts';
import { layerSource, layerTree, readLayers } from '../../release/layers.ts';
import { pruneLayers } from '../../release/prune.ts';
import { writeLayers } from '../../release/record-layers.ts';
import { releasePath } from '../../release/store.ts';
import { hashServiceTreeSync } from '../../release/tree-hash.js';
import { verifyRelease } from '../../release/verify.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { writeServiceTree } from '../../services/testing/service-tree.ts';
import { type HostPaths, hostPaths } from '../../systemd/host-paths.ts';
import { type ServicePaths, servicePaths } from '../../systemd/service-paths.ts';
import { recordDaemonStart } from '../node/daemon-state.ts';
import { flattenHost } from './flatten-host.ts';
import { withLayerGate } from './gate.ts';
import { flattenBefore, flattenBesideStart } from './older-daemon.ts';

const older = '7'.repeat(64);
const current = '8'.repeat(64);
const newer = '9'.repeat(64);
const layer = { id: 'a'.repeat(64), path: 'node_modules' };

let host: HostPaths;
let shop: ServicePaths;
let said: string[];

function write(path: string, value: unknown = {}): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, JSON.stringify(value));
}

const say = (line: string): void => void said.push(line);
const install = (daemon: string): void => switchLink(join(host.base, 'dist'), `releases/${daemon}`);
const installPackage = (contract: number): void => write(join(host.package, 'host.json'), { version: '', contract });
const mayUseLayers = (): Promise<boolean> => withLayerGate(host, shop, async (layered) => layered);

function trialFrom(knownGood: string, release = current): Trial {
  const names = { id: 't', service: 'claudecluster', updateId: 'u-1', bootId: 'b', armedAt: '' };
  return { v: 1, ...names, release, knownGood, epoch: 1, startedAtMs: 0, healthTimeoutMs: 1, trialMs: 1, bootsMax: 1 };
}

beforeEach(() => {
  const root = tempDir('downgrade');
  host = hostPaths(root);
  shop = servicePaths(host, 'shop');
  said = [];
  for (const [daemon, max] of Object.entries({ [older]: 6, [current]: 7, [newer]: 8 }))
    write(join(releasePath(host.base, daemon), 'package.json'), { claudecluster: { protocol: { min: 1, max } } });
  install(current);
  installPackage(6);
  for (const dir of [host.run, shop.base]) mkdirSync(dir, { recursive: true });
  createServiceBase(shop.base, createDisk());
  return () => removeDir(root);
});

describe('an import', () => {
  it('may make layers during an update between daemons that know them', async () => {
    write(join(host.base, 'trial.json'), trialFrom(current, newer));
    expect(await mayUseLayers()).toBe(true);
  });

  it.each<[string, () => void]>([
    ['the daemon is older', () => install(older)],
    ['the daemon cannot be read', () => install('f'.repeat(64))],
    ['a trial can return to an older daemon', () => write(join(host.base, 'trial.json'), trialFrom(older))],
    ['the trial of an older daemon is armed', () => write(join(host.base, 'trial.json'), trialFrom(current, older))],
    ['a probation can return to an older daemon', () => beginProbation(host.base, trialFrom(older), '')],
    [
      'the guard has started an older daemon',
      () => recordDaemonStart(host.run, { bootId: 'b', atMs: 0, release: older }, createDisk()),
    ],
    ['the package is older', () => installPackage(5)],
    ['the package is leaving', () => write(join(host.package, '../tmpfiles.d/claudecluster-flat.conf'))],
    ['the package came from the tarball', () => write(join(host.package, 'tarball/files'))],
    ['the service is adopted', () => write(join(shop.base, 'adoption.json'))],
  ])('stays flat if %s', async (_, change) => {
    change();
    expect(await mayUseLayers()).toBe(false);
  });
});

describe('the activation of a daemon', () => {
  const note = async (step: string): Promise<string> => {
    say(`${step}: ${(await mayUseLayers()) ? 'open' : 'closed'}`);
    return '';
  };
  const activate = (daemon: string): Promise<string> =>
    flattenBefore({ ...host, log: say, systemctl: () => note('flatten') }, daemon, () => note('activate'));

  it('flattens first for an older one, and keeps the gate closed meanwhile', async () => {
    await activate(older);
    await activate(newer);
    expect(said).toEqual(['flatten: closed', 'activate: closed', 'activate: open']);
  });

  it('continues if the flattening fails, as does a start by the guard', async () => {
    const deps = { ...host, log: say, systemctl: () => Promise.reject(new Error('failed')) };
    expect(await flattenBefore(deps, older, async () => 'on trial')).toBe('on trial');
    await flattenBesideStart(deps, older);
    expect(said).toEqual(Array(2).fill(expect.stringContaining('journalctl -u claudecluster-flatten')));
  });
});

describe('flattening', () => {
  const mountPointOf = (hash: string): string => join(releasePath(shop.base, hash), layer.path);

  async function addLayeredRelease(): Promise<string> {
    const dir = join(shop.base, 'new');
    mkdirSync(join(dir, 'node_modules/empty'), { recursive: true });
    symlinkSync('../local', join(dir, 'node_modules/local'));
    const { buildHash } = writeServiceTree(dir, {}, { 'node_modules/größe/a.js': 'a', 'local/b.js': 'b' });
    renameSync(dir, releasePath(shop.base, buildHash));
    mkdirSync(layerTree(shop.base, layer.id), { recursive: true });
    renameSync(mountPointOf(buildHash), layerSource(shop.base, layer));
    mkdirSync(mountPointOf(buildHash), 0o555);
    await writeLayers(shop.base, buildHash, [layer]);
    return buildHash;
  }

  function downgrade(): Promise<boolean> {
    install(older);
    return flattenHost(host, say);
  }

  function expectFlat(hash: string): void {
    expect(readLayers(shop.base, hash)).toEqual([]);
    expect(hashServiceTreeSync(releasePath(shop.base, hash)).hash).toBe(hash);
  }

  it('links the files into the same mount point, and leaves the layer to running processes', async () => {
    const hash = await addLayeredRelease();
    const { ino, mode } = lstatSync(mountPointOf(hash));
    expect(await downgrade()).toBe(true);
    await pruneLayers(shop.base);
    expectFlat(hash);
    expect(lstatSync(mountPointOf(hash))).toMatchObject({ ino, mode });
    expect(lstatSync(join(layerSource(shop.base, layer), 'größe/a.js')).nlink).toBe(2);
  });

  it('replaces what an interrupted run has left, which is no damage meanwhile', async () => {
    const hash = await addLayeredRelease();
    chmodSync(mountPointOf(hash), 0o755);
    write(join(mountPointOf(hash), 'größe/a.js'));
    await verifyRelease(shop.base, hash);
    expect(await downgrade()).toBe(true);
    expectFlat(hash);
  });

  it('waits for an import that has passed the gate', async () => {
    let done: Promise<boolean> | undefined;
    const hash = await withLayerGate(host, shop, async () => {
      done = downgrade();
      await nextTurn();
      return addLayeredRelease();
    });
    expect(await done).toBe(true);
    expectFlat(hash);
  });

  it('marks a release whose layer is missing as damaged', async () => {
    const hash = await addLayeredRelease();
    removeDir(layerTree(shop.base, layer.id));
    expect(await downgrade()).toBe(true);
    expect(readDamage(shop.base)).toMatchObject([{ release: hash }]);
  });

  it('clears a record that has no release', async () => {
    const hash = await addLayeredRelease();
    removeDir(releasePath(shop.base, hash));
    expect(await downgrade()).toBe(true);
    expect([readLayers(shop.base, hash), readDamage(shop.base)]).toEqual([[], []]);
  });

  it('changes nothing once the host allows layers again', async () => {
    const hash = await addLayeredRelease();
    expect(await flattenHost(host, say)).toBe(true);
    expect(readdirSync(mountPointOf(hash))).toEqual([]);
  });
});
