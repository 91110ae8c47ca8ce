import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { systemClock as clock } from '../../adapters/system-clock.ts';
import type { Store } from '../../ports/store.ts';
import { checkClusterId, confirmMember, planEtcdStart, prepareEtcdStart, type StartFacts } from './bootstrap.ts';
import { type Bootstrap, bootstrapPaths } from './bootstrap-files.ts';

const bootstrap: Bootstrap = {
  clusterId: 'c1',
  initialCluster: [{ name: 'n1', peer: 'h1:2380' }],
  kind: 'new',
  nodes: [],
};
const facts = (change: Partial<StartFacts>): StartFacts => ({
  nodeId: 'n1',
  peer: 'h1:2380',
  bootstrap,
  cluster: null,
  hasData: false,
  exclusion: null,
  recovering: false,
  ...change,
});
const member = { clusterId: 'c1', member: 'n1', state: 'member' } as const;
const founding = { ...member, state: 'founding' } as const;

describe('planning the start of an etcd member', () => {
  it.each([
    ['a fresh node with a bootstrap file creates the cluster', facts({}), 'new'],
    ['a first start that ended before etcd had a log is repeated', facts({ cluster: founding }), 'new'],
    ['data is run as it is', facts({ cluster: member, hasData: true }), 'existing'],
    ['data of a member that never served is run', facts({ cluster: founding, hasData: true }), 'existing'],
    ['data without a bootstrap file is run', facts({ cluster: member, hasData: true, bootstrap: null }), 'existing'],
    ['an added member joins', facts({ bootstrap: { ...bootstrap, kind: 'join' } }), 'join'],
    ['a member whose data is gone never creates a new cluster', facts({ cluster: member }), 'wait'],
    ['a node without any file waits', facts({ bootstrap: null }), 'wait'],
    ['data of an unknown cluster waits', facts({ bootstrap: null, hasData: true }), 'wait'],
    ['two cluster ids wait', facts({ cluster: { ...member, clusterId: 'c2' }, hasData: true }), 'wait'],
    ['data of another node waits', facts({ cluster: { ...member, member: 'n9' }, hasData: true }), 'wait'],
    ['a bootstrap file without this node waits', facts({ nodeId: 'n7' }), 'wait'],
    ['a bootstrap file with another address waits', facts({ peer: 'h2:2380' }), 'wait'],
    ['a damaged cluster file waits, also without data', facts({ cluster: 'unreadable' }), 'wait'],
    ['a damaged bootstrap file waits', facts({ bootstrap: 'unreadable' }), 'wait'],
    ['a half recovered store waits', facts({ cluster: member, hasData: true, recovering: true }), 'wait'],
    [
      'a voter whose cluster was recovered without it waits',
      facts({ cluster: member, hasData: true, exclusion: { founding: '2', nodeId: 'n2', address: 'h2:7420' } }),
      'wait',
    ],
  ])('%s', (_, given, kind) => {
    const start = planEtcdStart(given);
    expect(start.kind).toBe(kind);
    if (start.kind === 'wait') expect(start.next).not.toBe('');
  });
});

describe('starting an etcd member on a real disk', () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), 'claudecluster-bootstrap-'));
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true }));
  const prepare = () => prepareEtcdStart(bootstrapPaths(dir), 'n1', 'h1:2380');
  const writeBootstrap = () => writeFileSync(join(dir, 'bootstrap.json'), JSON.stringify(bootstrap));
  const writeWal = () => {
    mkdirSync(join(dir, 'etcd/member/wal'), { recursive: true });
    writeFileSync(join(dir, 'etcd/member/wal/0-0.wal'), '');
  };

  it('writes cluster.json before etcd runs for the first time', () => {
    writeBootstrap();
    expect(prepare().kind).toBe('new');
    expect(JSON.parse(readFileSync(join(dir, 'cluster.json'), 'utf8'))).toEqual(founding);
  });

  it('waits for an operator when the data of a member is removed', () => {
    writeBootstrap();
    prepare();
    writeWal();
    expect(prepare().kind).toBe('existing');
    rmSync(join(dir, 'etcd'), { recursive: true });
    expect(prepare()).toMatchObject({ kind: 'wait', reason: expect.stringContaining('gone') });
    expect(existsSync(join(dir, 'etcd'))).toBe(false);
  });

  it('remembers that a member has served, regardless of its write-ahead log', () => {
    writeBootstrap();
    prepare();
    confirmMember(bootstrapPaths(dir), 'n1');
    expect(prepare().kind).toBe('wait');
  });

  it('compares the cluster ID with the one that the first node wrote to the store', async () => {
    const held = new Map<string, string>();
    const store = {
      get: async (key: string) => {
        const value = held.get(key);
        return value === undefined ? null : { key, value, modRevision: 1, leaseId: '' };
      },
      txn: async (_: unknown, [op]: { put: string; value: string }[]) => {
        if (op && !held.has(op.put)) held.set(op.put, op.value);
        return 1;
      },
    } as unknown as Store;
    const paths = bootstrapPaths(dir);
    await expect(checkClusterId(store, clock, paths)).rejects.toMatchObject({ code: 'operator-needed' });
    writeBootstrap();
    expect(await checkClusterId(store, clock, paths)).toBe('c1');
    writeFileSync(paths.bootstrap, JSON.stringify({ ...bootstrap, clusterId: 'c2' }));
    await expect(checkClusterId(store, clock, paths)).rejects.toMatchObject({ detail: { seen: 'c1', wanted: 'c2' } });
    rmSync(paths.bootstrap);
    expect(await checkClusterId(store, clock, paths)).toBe('c1');
    expect(JSON.parse(readFileSync(paths.cluster, 'utf8'))).toMatchObject({ clusterId: 'c1', member: null });
  });
});
