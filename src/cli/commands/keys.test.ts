/** Tests signing keys and signatures as users create them: as files on a machine outside the cluster. */
import { chmodSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { makeRelease } from '../../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { inspectRelease } from '../compose/inspect-release.ts';
import { refuseOnClusterHost } from '../key-files.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

let dir: string;
beforeEach(() => {
  dir = tempDir('keys');
});
afterEach(() => removeDir(dir));

const cli = async (...argv: string[]): Promise<{ code: number; output: Record<string, unknown>; err: string }> => {
  const { code, json, err } = await run([...argv, '--json'], fakeWorld(fakeSession(), { cwd: dir, inspectRelease }));
  return { code, output: (json().at(-1) ?? {}) as Record<string, unknown>, err: err() };
};
const key = (...names: string[]): string[] => names.flatMap((name) => ['--key', `${name}.key`]);

it('`releases sign` adds signatures from private keys until the build verifies', async () => {
  expect(await cli('keys', 'init', 'ann', 'bob', 'cid')).toMatchObject({
    code: 0,
    output: { version: 1, threshold: 2 },
  });
  expect(statSync(join(dir, 'ann.key')).mode & 0o777).toBe(0o600);
  const before = readFileSync(join(dir, 'keys.json'), 'utf8');
  expect(before).not.toContain('PRIVATE');
  expect((await cli('keys', 'init', 'dee')).code).toBe(2);
  expect(readFileSync(join(dir, 'keys.json'), 'utf8')).toBe(before);

  const buildHash = await makeRelease(join(dir, 'dist'));
  chmodSync(join(dir, 'dist/version.json'), 0o444);
  expect(await cli('releases', 'verify', 'dist')).toMatchObject({ code: 3 });
  expect(await cli('releases', 'sign', 'dist', ...key('ann'))).toMatchObject({
    code: 0,
    output: { buildHash, missing: 1 },
  });
  expect(await cli('releases', 'verify', 'dist')).toMatchObject({ code: 3 });
  expect(await cli('releases', 'sign', 'dist', ...key('cid'))).toMatchObject({
    output: { signedBy: ['ann', 'cid'], missing: 0 },
  });
  expect(await cli('releases', 'verify', 'dist')).toMatchObject({
    code: 0,
    output: { buildHash, signedBy: ['ann', 'cid'] },
  });
});

it('adding, rotating or revoking a signing key, or revoking a build, needs the threshold of signatures', async () => {
  await cli('keys', 'init', 'ann', 'bob', '--threshold', '2');
  const added = await cli('keys', 'add', 'cid', ...key('ann'));
  expect(added).toMatchObject({ code: 0, output: { version: 1, waiting: { version: 2, wanted: ['1 of bob'] } } });
  expect((await cli('keys', 'sign', ...key('bob'))).output).toMatchObject({
    version: 2,
    keys: ['ann', 'bob', 'cid'],
    waiting: null,
  });
  expect((await cli('keys', 'rotate', 'ann', 'ann-2', ...key('bob', 'cid'))).output).toMatchObject({
    version: 3,
    keys: ['ann-2', 'bob', 'cid'],
  });
  expect((await cli('keys', 'revoke', 'bob', ...key('bob', 'ann-2', 'cid'))).output).toMatchObject({
    version: 4,
    keys: ['ann-2', 'cid'],
  });
  const buildHash = await makeRelease(join(dir, 'dist'));
  await cli('releases', 'sign', 'dist', ...key('ann-2', 'cid'));
  expect((await cli('releases', 'verify', 'dist')).code).toBe(0);
  expect((await cli('keys', 'revoke', buildHash, ...key('ann-2', 'cid'))).output).toMatchObject({
    version: 5,
    revoked: [buildHash],
  });
  expect((await cli('releases', 'verify', 'dist')).code).toBe(3);
  expect((await cli('releases', 'sign', 'dist', ...key('bob'))).code).toBe(2);
});

it('keys init refuses a name that is a path', async () => {
  expect((await cli('keys', 'init', '../ann')).code).toBe(2);
  expect(existsSync(join(dir, '../ann.key'))).toBe(false);
});

it('signing keys cannot be created or used on a cluster host', () => {
  const nodeConfig = join(dir, 'config.yaml');
  expect(() => refuseOnClusterHost({ nodeConfig })).not.toThrow();
  writeFileSync(nodeConfig, '');
  expect(() => refuseOnClusterHost({ nodeConfig })).toThrow('this host belongs to a cluster');
});
