import { createHash, generateKeyPairSync } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ClusterError } from '../../errors.ts';
import { backupsDir, listBackups, pruneBackups } from './files.ts';
import { openBackup } from './open.ts';
import { type SaveDeps, saveBackup } from './save.ts';
import { snapshotTool } from './snapshot-tool.ts';
import { verifyBackup } from './verify.ts';

let own: string;
beforeEach(() => {
  own = mkdtempSync(join(tmpdir(), 'backup-'));
});
afterEach(() => rmSync(own, { recursive: true, force: true }));

/** As etcd sends it: a database, and its SHA-256. */
function snapshot(): Buffer {
  const database = Buffer.alloc(4096, 'the store');
  database.writeUInt32LE(0xed0cdaed, 16);
  return Buffer.concat([database, createHash('sha256').update(database).digest()]);
}
async function* pieces(all: Buffer, failAt = Number.POSITIVE_INFINITY): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < all.length; at += 1000) {
    if (at >= failAt) throw new ClusterError('unavailable', 'the member went away');
    yield all.subarray(at, at + 1000);
  }
}

function deps(change: Partial<SaveDeps> & { failAt?: number; at?: string } = {}): SaveDeps {
  let ids = 0;
  const all = snapshot();
  return {
    own,
    nodeId: 'n1',
    release: { buildHash: 'a'.repeat(64), version: '1.0.0', gitCommit: 'c' },
    store: { get: async (key) => ({ key, value: '{"clusterId":"cluster-1"}', modRevision: 1, leaseId: '' }) },
    source: {
      open: async () => ({ revision: 42, engine: 'etcd 3.4', bytes: all.length, chunks: pieces(all, change.failAt) }),
    },
    clock: { wallIso: () => change.at ?? '2026-02-17T15:00:00.000Z', randomId: () => `000${ids++}` },
    reserveBytes: 0,
    rules: { keep: 3, keepMs: 30 * 86_400_000 },
    ...change,
  };
}
const names = (): string[] => readdirSync(backupsDir(own)).sort();

describe('a backup', () => {
  it('has a complete manifest and is readable only by its owner', async () => {
    const made = await saveBackup(deps(), 'manual', 1000);
    expect(made).toMatchObject({ clusterId: 'cluster-1', revision: 42, why: 'manual', sealed: false, bytes: 4128 });
    expect(listBackups(own)).toEqual([made]);
    const path = join(backupsDir(own), made.file);
    expect(statSync(path).mode & 0o777).toBe(0o600);
    expect(readFileSync(path)).toEqual(snapshot());
  });

  it('that fails leaves no file and keeps older backups', async () => {
    const rules = { keep: 1, keepMs: 1 };
    const kept = await saveBackup(deps(), 'daily', 1000);
    await expect(saveBackup(deps({ failAt: 2000, rules }), 'daily', 1000)).rejects.toMatchObject({
      code: 'unavailable',
    });
    const full = deps({ reserveBytes: Number.MAX_SAFE_INTEGER, rules });
    await expect(saveBackup(full, 'daily', 1000)).rejects.toMatchObject({ code: 'disk' });
    expect(names()).toEqual([kept.file, `${kept.id}.json`]);
  });

  it('is sealed with a public key, and is never written in plaintext if the key is invalid', async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ec', {
      namedCurve: 'P-256',
      publicKeyEncoding: { type: 'spki', format: 'pem' },
      privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
    });
    const made = await saveBackup(deps({ publicKey }), 'daily', 1000);
    const path = join(backupsDir(own), made.file);
    expect([made.sealed, readFileSync(path).includes('the store')]).toEqual([true, false]);
    expect((await verifyBackup(path)).ok).toBe(true);
    const [key, to] = [join(own, 'backup.key'), join(own, 'store.db')];
    writeFileSync(key, privateKey);
    await openBackup(path, key, to);
    expect(readFileSync(to)).toEqual(snapshot());
    await expect(openBackup(path, key, to)).rejects.toMatchObject({ code: 'refused' });
    writeFileSync(path, readFileSync(path).subarray(0, 4000));
    await expect(openBackup(path, key, join(own, 'cut.db'))).rejects.toMatchObject({ code: 'verify-failed' });
    expect(readdirSync(own).filter((name) => name.includes('cut.db'))).toEqual([]);
    for (const bad of ['/nonexistent.pem', '-----BEGIN PUBLIC KEY-----\nno\n-----END PUBLIC KEY-----\n'])
      await expect(saveBackup(deps({ publicKey: bad }), 'daily', 1000)).rejects.toMatchObject({ code: 'config' });
    expect(names()).toHaveLength(2);
  });

  it('fails verification if it is modified, truncated or without a manifest', async () => {
    const { file, id } = await saveBackup(deps(), 'daily', 1000);
    const path = join(backupsDir(own), file);
    const wrong = async (): Promise<string[]> =>
      (await verifyBackup(path)).checks.filter(({ ok, name }) => !ok && name !== 'etcd').map(({ name }) => name);
    expect(await wrong()).toEqual([]);
    const changed = snapshot();
    changed[3000] = 0;
    writeFileSync(path, changed);
    expect(await wrong()).toEqual(['hash', 'structure']);
    writeFileSync(path, snapshot().subarray(0, 4000));
    expect(await wrong()).toEqual(['hash', 'structure']);
    writeFileSync(path, snapshot());
    rmSync(join(backupsDir(own), `${id}.json`));
    expect(await wrong()).toEqual(['manifest']);
    rmSync(path);
    expect(await wrong()).toEqual(['hash']);
  });

  it.each([
    ['by an etcdctl without snapshot status', { etcdctl: '3.6.1' }, 'cannot be checked here: etcdctl 3.6.1'],
    ['without any tool', {}, 'cannot be checked here: neither'],
    ['by an older etcdctl', { etcdctl: '3.5.16' }, 'etcdctl: {"hash":1}'],
    ['by etcdutl beside a newer etcdctl', { etcdctl: '3.6.1', etcdutl: '3.6.1' }, 'etcdutl: {"hash":1}'],
  ])('is not reported as damaged %s', async (_, tools, seen) => {
    const { file } = await saveBackup(deps(), 'daily', 1000);
    for (const [tool, version] of Object.entries(tools)) {
      // Like 3.6, print help and exit with code 0.
      const status = tool === 'etcdctl' && version.startsWith('3.6') ? 'Usage: etcdctl snapshot' : '{"hash":1}';
      const script = `#!/bin/sh\nif [ "$1" = version ]; then echo "${tool} version: ${version}"; else echo '${status}'; fi\n`;
      writeFileSync(join(own, tool), script, { mode: 0o755 });
    }
    vi.stubEnv('PATH', own);
    const { ok, checks } = await verifyBackup(join(backupsDir(own), file)).finally(() => vi.unstubAllEnvs());
    expect([ok, checks.at(-1)]).toMatchObject([true, { name: 'etcd', seen: expect.stringContaining(seen) }]);
  });
});

describe('backup retention', () => {
  it('keeps the newest backups, and expired ones until newer ones replace them', async () => {
    const days = ['01', '02', '03', '04', '05'];
    for (const day of days) await saveBackup(deps({ at: `2026-02-${day}T00:00:00.000Z` }), 'daily', 1000);
    expect(listBackups(own).map(({ at }) => at.slice(8, 10))).toEqual(['05', '04', '03']);
    pruneBackups(own, { keep: 3, keepMs: 36 * 3_600_000 }, '2026-02-05T00:00:00.000Z');
    expect(listBackups(own).map(({ at }) => at.slice(8, 10))).toEqual(['05', '04']);
    pruneBackups(own, { keep: 3, keepMs: 1 }, '2030-01-01T00:00:00.000Z');
    expect(names()).toHaveLength(4);
  });

  it.each(['2026-04-06', '1970-01-01'])('keeps all earlier backups when the clock jumps to %s', async (day) => {
    const days = ['2026-02-01', '2026-02-02', '2026-02-03', day];
    for (const one of days) {
      const rules = { keep: 4, keepMs: 30 * 86_400_000 };
      await saveBackup(deps({ at: `${one}T00:00:00.000Z`, rules }), 'daily', 1000);
    }
    expect(listBackups(own).map(({ at }) => at.slice(0, 10))).toEqual(days.toReversed());
  });
});

describe('the selected etcd snapshot tool', () => {
  it.each([
    ['the one beside the etcd that runs, though PATH has an older one', '3.5.16', '3.5.16', '3.4.23', 'beside 3.5.16'],
    ['the one in PATH where that is newer', '3.5.16', '3.4.23', '3.5.1', 'path 3.5.1'],
    ['not newer than the etcd that reads its output', '3.4.23', '3.4.23', '3.6.1', 'beside 3.4.23'],
    ['a newer one where there is no other', '3.4.23', '', '3.5.16', 'path 3.5.16'],
    ['the newest if the etcd version is unknown', null, '3.4.23', '3.5.16', 'path 3.5.16'],
  ])('is %s', async (_, etcd, beside, path, wanted) => {
    for (const [dir, version] of Object.entries({ beside, path })) {
      mkdirSync(join(own, dir));
      if (version === '') continue;
      writeFileSync(join(own, dir, 'etcdutl'), `#!/bin/sh\necho 'etcdutl version: ${version}'\n`, { mode: 0o755 });
    }
    vi.stubEnv('PATH', join(own, 'path'));
    const asked = snapshotTool({ path: join(own, 'beside/etcd'), version: etcd });
    const found = await asked.finally(() => vi.unstubAllEnvs());
    const location = 'tool' in found && found.tool !== 'etcdutl' ? 'beside' : 'path';
    expect('version' in found && `${location} ${found.version}`).toBe(wanted);
  });
});
