import { chmodSync, chownSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { findInsecurePaths, refusalOf } from './permissions.ts';

const base = tempDir('check-files');
const own = join(base, 'node');
const data = join(own, 'data');
const key = join(data, 'tls', 'node.key');
const peerKey = join(data, 'tls', 'peer.key');
const issuing = join(data, 'issuing.json');
const pair = (path: string) => ({ ca: 'ca.pem', cert: 'a.pem', key: path });
const etcd = { client: 'a:1', peer: 'a:2', others: [], heartbeatMs: 1, electionMs: 1, binary: 'etcd' };
const config = {
  ...{ base, own, file: join(base, 'config.yaml'), tls: pair(key) },
  etcd: { ...etcd, tls: pair(join(data, 'missing.key')), peerTls: pair(peerKey) },
};

beforeAll(() => mkdirSync(join(data, 'tls'), { recursive: true }));
beforeEach(() => {
  for (const dir of [base, own, data, join(data, 'tls')]) chmodSync(dir, 0o755);
  for (const file of [key, peerKey, issuing]) {
    rmSync(file, { force: true });
    writeFileSync(file, 'secret');
    chmodSync(file, 0o600);
  }
});
afterAll(() => removeDir(base));

it('the permission check accepts a correctly installed host', () => {
  expect(findInsecurePaths(config)).toEqual([]);
  expect(refusalOf([])).toBeNull();
});

it.each([
  ["the node's key", key],
  ['the etcd peer key', peerKey],
  ['the CA key file', issuing],
])('%s prevents the start if other users can read it, and the error has the fix', (_what, path) => {
  chmodSync(path, 0o640);
  const found = findInsecurePaths(config);
  expect(found).toMatchObject([{ path, seen: 'its mode is 640', next: expect.stringContaining(`chmod 600 ${path}`) }]);
  expect(refusalOf(found)).toMatchObject({ code: 'operator-needed', detail: { seen: 'its mode is 640' } });
});

it('a directory that other users can write to is reported but does not prevent the start', () => {
  chmodSync(data, 0o777);
  const found = findInsecurePaths(config);
  expect(found).toMatchObject([{ path: data, next: `chmod go-w ${data}` }]);
  expect(refusalOf(found)).toBeNull();
});

it('a key that another user owns is reported as insecure', () => {
  const uid = process.getuid?.() ?? 0;
  if (uid === 0) chownSync(key, 1_234, 1_234);
  const found = findInsecurePaths(config, uid === 0 ? 0 : uid + 1);
  expect(found).toContainEqual(expect.objectContaining({ path: key, seen: `it belongs to user ${uid || 1_234}` }));
});
