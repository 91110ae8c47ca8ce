/** The conductor with the real steps, restic and a repository in a directory. */

import { execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { applySiteCommand } from '../../src/guard/proxy/store.ts';
import { certificateContext } from '../../src/ports/proxy.ts';
import { hardLinksDir } from '../../src/release/hard-links.ts';
import { encodeList } from '../../src/release/list.ts';
import { specFile } from '../../src/release/service-tree.ts';
import { releasePath } from '../../src/release/store.ts';
import { loadList } from '../../src/release/stored-list.ts';
import { verifyRelease } from '../../src/release/verify.ts';
import { openSecret } from '../../src/services/secrets/seal.ts';
import { followStep } from '../../src/services/snapshots/follow-step.ts';
import type { Dirs, RunStep } from '../../src/services/snapshots/steps.ts';
import { addServiceRelease } from '../../src/services/testing/service-tree.ts';
import { dist } from '../support/cli.ts';
import { createProxyHost, createTestCa, sealCertificate, siteOf } from '../support/proxy.ts';
import { createSnapshotHost, writeFiles } from '../support/snapshot-host.ts';
import { tempDir } from '../support/temp.ts';

const keys = { repository: join(tempDir('repository'), 'shop'), password: 'swordfish' };
const env = { PATH: process.env.PATH, TMPDIR: tempDir('steps'), RESTIC_CACHE_DIR: tempDir('cache') };
const aside = 'a'.repeat(16);
const runStep: RunStep = (input, watch) =>
  followStep(spawn(process.execPath, [join(dist, 'index.js'), 'supervise', '--snapshot-step'], { env }), input, watch);
const restic = (...args: string[]): string =>
  execFileSync('restic', ['-r', keys.repository, ...args], {
    env: { ...env, RESTIC_PASSWORD: keys.password },
    encoding: 'utf8',
  });

let snapshot = '';

async function bareHost(step = runStep) {
  const host = await createSnapshotHost(keys, step);
  await host.deps.releases.removeAll(false);
  return {
    ...host,
    fetch: (secrets = true) => host.perform({ ...host.order, does: 'fetch', snapshot, release: true, secrets }, aside),
  };
}

it('a host that has never seen the service gets its data, release, secrets and certificate', async () => {
  const old = await createSnapshotHost(keys, runStep);
  await old.activate(old.v2, 'd-2', old.store('the token'));
  old.start();
  await old.commit();
  const proxy = createProxyHost();
  const pair = createTestCa().issue('shop.test');
  const certificates = [sealCertificate('shop', 'shop.test', pair, [proxy.publicKey])];
  await applySiteCommand(proxy, 'shop', 'site', { site: siteOf({ domains: ['shop.test'], certificates }) });
  old.conductor.proxy = proxy;
  writeFiles(old.conductor.state, { upload: 'a picture', '../shop.env': 'MAIL=smtp\n' });
  expect(await old.perform({ ...old.order, does: 'open', create: true })).toEqual({ created: true });
  const saved = await old.perform(old.save);
  expect(saved).toMatchObject({ snapshot: { version: '2.0.0' }, notes: [] });
  snapshot = saved.snapshot.id;
  expect(existsSync(old.conductor.metaDir)).toBe(false);
  expect(JSON.parse(restic('dump', snapshot, '/meta/secrets.json'))).toEqual({ TOKEN: 'the token' });
  expect(restic('ls', snapshot)).not.toContain('host.key');
  expect(await old.perform({ ...old.order, does: 'test' })).toMatchObject({ started: false });

  const host = await bareHost();
  const { state, envFile, store } = host.conductor;
  const { contents } = await host.perform({ ...host.order, does: 'describe', snapshot });
  expect(contents).toMatchObject({ secrets: ['TOKEN'], variables: ['MAIL'] });
  const fetched = await host.fetch();
  expect(fetched.secrets.map((one) => openSecret('shop', one, host.hostKey)?.value)).toEqual(['the token']);
  const context = certificateContext('shop', 'shop.test');
  expect(fetched.certificates.map(({ key }) => openSecret(context, key, host.hostKey)?.value)).toEqual([pair.key]);
  expect([readFileSync(envFile, 'utf8'), statSync(envFile).mode & 0o777]).toEqual(['MAIL=smtp\n', 0o600]);
  await verifyRelease(host.base, old.v2);
  expect(await host.perform({ does: 'swap', aside, to: 'restored' })).toEqual({ path: null });
  expect([readFileSync(join(state, 'upload'), 'utf8'), readdirSync(store)]).toEqual(['a picture', [aside]]);
});

it.each([
  ['download', 'release/.claudecluster'],
  ['unpack', 'state'],
])('a fetch fails and leaves nothing if the step %s turns %s into a link', async (name, path) => {
  const host = await bareHost(async (input, watch) => {
    const result = await runStep(input, watch);
    const { copy = '' } = input.dirs as Dirs;
    if (input.step !== name) return result;
    for (const dir of ['release', path]) chmodSync(join(copy, dir), 0o755);
    renameSync(join(copy, path), join(copy, 'moved'));
    symlinkSync(join(copy, 'moved'), join(copy, path));
    return result;
  });
  await expect(host.fetch(false)).rejects.toThrow(`the snapshot has no valid ${path}`);
  expect(readdirSync(host.conductor.store)).toEqual([]);
});

it('a damaged release is named at the save, fails the test, and keeps no data from a new host', async () => {
  const old = await createSnapshotHost(keys, runStep);
  const dir = releasePath(old.base, old.v1);
  await old.activate(old.v2);
  writeFiles(join(old.base, 'data/manifests'), {});
  writeFileSync(join(old.base, `data/manifests/${old.v1}.list`), encodeList(await loadList(old.base, old.v1)));
  appendFileSync(join(dir, specFile), ' ');
  const saved = await old.perform(old.save);
  expect(saved.notes[0]).toContain('Release 1.0.0 is damaged');
  await expect(old.perform({ ...old.order, does: 'test' })).rejects.toThrow('no valid release/');
  snapshot = saved.snapshot.id;
  expect((await (await bareHost()).fetch()).releaseDamage).toContain('no valid release/');
  // This host has an intact copy.
  const other = await createSnapshotHost(keys, runStep);
  await other.perform({ ...other.order, does: 'fetch', snapshot, release: true, secrets: false });
});

it('a host below its reserve downloads nothing, and still saves before the first commit', async () => {
  const host = await bareHost();
  host.conductor.reserveBytes = 2 ** 52;
  await expect(host.fetch()).rejects.toThrow('needs 1 MB, and 0 MB are free above the reserve');
  expect(await host.perform(host.save)).toMatchObject({ snapshot: { version: '' } });
});

it('the space for a restore counts the hard links of a release once', async () => {
  const host = await createSnapshotHost({ ...keys, repository: join(tempDir('repository'), 'shop') }, runStep);
  const program = 'x'.repeat(1e6);
  const marker = join(hardLinksDir, createHash('sha256').update(program).digest('hex'));
  const linked = addServiceRelease(
    host.base,
    { version: '3.0.0' },
    { [marker]: '', a: program, b: program, c: program },
  );
  await host.activate(linked);
  host.start();
  await host.commit();
  await host.perform({ ...host.order, does: 'open', create: true });
  const saved = (await host.perform(host.save)).snapshot;
  const { neededBytes } = await host.perform({ ...host.order, does: 'describe', snapshot: saved.id });
  expect(neededBytes).toBe(saved.bytes - 2 * program.length);

  host.conductor.reserveBytes = 2 ** 52;
  const fetching = host.perform({ ...host.order, does: 'fetch', snapshot: saved.id, release: false, secrets: false });
  await expect(fetching).rejects.toThrow('needs 2 MB');
});
