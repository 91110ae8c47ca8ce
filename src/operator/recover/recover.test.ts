import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { readDatabaseOrigin } from '../../agent/backup/database.ts';
import { createDisk } from '../../base/files.ts';
import { endRecovery, isHalfRecovered, readRecovery, swapIn, writeRecovery } from './progress.ts';
import { restoreArgv } from './restore.ts';

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'recover-'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const put = (path: string, text: string): void => {
  mkdirSync(dirname(join(dir, path)), { recursive: true });
  writeFileSync(join(dir, path), text);
};
const at = (path: string): string | null =>
  existsSync(join(dir, path)) ? readFileSync(join(dir, path), 'utf8') : null;

describe('swapping in recovered data', () => {
  const names = ['etcd', 'tls/peer', 'trust.json', 'founding.json'];
  const swap = (disk = createDisk()): void =>
    swapIn({ target: join(dir, 'data'), fresh: join(dir, 'fresh'), aside: join(dir, 'aside') }, names, disk);

  it('resumes after an interruption at any step and keeps all old data', () => {
    for (let step = 0; ; step += 1) {
      rmSync(dir, { recursive: true });
      for (const [name, text] of [
        ['etcd/member/wal', 'wal'],
        ['tls/peer/key', 'key'],
        ['trust.json', 'trust'],
      ]) {
        put(`data/${name}`, `old ${text}`);
        put(`fresh/${name}`, `new ${text}`);
      }
      put('fresh/founding.json', 'new');
      let left = step;
      const failing = createDisk(() => {
        if (left === 0) throw new Error('power');
        left -= 1;
      });
      let died = false;
      try {
        swap(failing);
      } catch {
        died = true;
        swap();
      }
      for (const [name, text] of [
        ['etcd/member/wal', 'wal'],
        ['tls/peer/key', 'key'],
        ['trust.json', 'trust'],
      ]) {
        expect([at(`data/${name}`), at(`aside/${name}`)], `${name} after step ${step}`).toEqual([
          `new ${text}`,
          `old ${text}`,
        ]);
      }
      expect(at('data/founding.json')).toBe('new');
      if (!died) break;
    }
  });
});

describe('recovery progress', () => {
  it('prevents etcd from starting until all data is in place', () => {
    expect(isHalfRecovered(dir)).toBe(false);
    writeRecovery(dir, { id: '20260217', from: 'x', phase: 'making' });
    expect(isHalfRecovered(dir)).toBe(true);
    writeRecovery(dir, { id: '20260217', from: 'x', phase: 'starting' });
    expect([isHalfRecovered(dir), readRecovery(dir)?.id]).toEqual([false, '20260217']);
    endRecovery(dir);
    expect(readRecovery(dir)).toBeNull();
    writeFileSync(join(dir, 'recovery.json'), '{');
    expect(() => isHalfRecovered(dir)).toThrow('cannot read the recovery progress');
  });
});

describe('an etcd database', () => {
  it('reveals its cluster and recoveries, even across chunk boundaries', async () => {
    const value = (founding: string): string => `{"clusterId":"c1","createdAt":"2026-02-17T15:00:00Z"${founding}}`;
    const before = 'x'.repeat((1 << 20) - 20);
    put('db', `${before}${value('')}${before}${value(',"founding":"2-aaaaaaaa"')}`);
    expect(await readDatabaseOrigin(join(dir, 'db'), 'c1')).toMatchObject({ foundings: ['2-aaaaaaaa'] });
    expect(await readDatabaseOrigin(join(dir, 'db'), 'c')).toBeNull();
  });

  it('is restored as a single-member cluster with a new token', () => {
    const options = { snapshot: 's.db', hashed: false, dataDir: 'd', name: 'n1', peer: 'h1:2380', token: 'c1-2' };
    expect(restoreArgv(options, 'd.partial')).toEqual([
      'snapshot',
      'restore',
      's.db',
      '--data-dir=d.partial',
      '--name=n1',
      '--initial-cluster=n1=https://h1:2380',
      '--initial-advertise-peer-urls=https://h1:2380',
      '--initial-cluster-token=c1-2',
      '--skip-hash-check',
    ]);
    expect(restoreArgv({ ...options, hashed: true }, 'd')).not.toContain('--skip-hash-check');
  });
});
