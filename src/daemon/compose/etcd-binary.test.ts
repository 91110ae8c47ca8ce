import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { nodePaths } from '../../base/paths.ts';
import { watchProgram } from '../etcd/find.ts';
import { createEtcdFinder, exitsWithoutEtcd, requireEtcd, watchNextEtcd, withEtcdCheck } from './etcd-binary.ts';

const root = tempDir('host');

describe('a missing etcd binary', () => {
  beforeEach(() => void vi.stubEnv('CLAUDECLUSTER_SUPERVISOR_PID', undefined));
  afterEach(() => void vi.unstubAllEnvs());

  /** A base with this file in it. */
  function baseWith(name: string, file?: (base: string) => string, text = ''): string {
    const base = join(root, name);
    mkdirSync(base);
    if (file === undefined) return base;
    mkdirSync(dirname(file(base)), { recursive: true });
    writeFileSync(file(base), text);
    return base;
  }

  it('stops a daemon that was started manually', () => {
    expect(exitsWithoutEtcd(baseWith('by-hand'))).toBe(true);
  });

  it('does not stop a supervised daemon', () => {
    vi.stubEnv('CLAUDECLUSTER_SUPERVISOR_PID', '7');
    expect(exitsWithoutEtcd(baseWith('supervised'))).toBe(false);
  });

  it('costs a release on trial none of its starts, whether the trial can be read or not', () => {
    expect(exitsWithoutEtcd(baseWith('trial', (base) => nodePaths(base).trial, 'not JSON'))).toBe(false);
    expect(exitsWithoutEtcd(baseWith('probation', (base) => nodePaths(base).probation, 'not JSON'))).toBe(false);
  });

  it('is searched for until it is found', async () => {
    const binary = join(root, 'etcd');
    const find = createEtcdFinder({
      etcd: { client: 'a:1', peer: 'a:2', others: [], heartbeatMs: 1, electionMs: 1, binary },
    });
    const usable = () => requireEtcd(find);
    await expect(usable()).rejects.toMatchObject({ code: 'operator-needed' });
    writeFileSync(binary, '#!/bin/sh\necho x >> "$0.asked"; echo etcd Version: 3.5.0\n', { mode: 0o755 });
    await usable();
    await usable();
    expect(find && (await watchNextEtcd(find, systemClock)())).toEqual({ version: '3.5.0' });
    expect(readFileSync(`${binary}.asked`, 'utf8')).toBe('x\n');
  });

  it('does not matter with an external etcd', async () => {
    await requireEtcd(createEtcdFinder({ etcd: { endpoints: ['nowhere:1'], prefix: '' } }));
  });
});

describe('a voter that is about to stop', () => {
  const asked = { updateId: 'u-1', acceptDowntime: false, epoch: 1 };
  const binary = join(root, 'next-etcd');
  const install = (version: string): void =>
    writeFileSync(binary, `#!/bin/sh\necho etcd Version: ${version}\n`, { mode: 0o755 });

  it("checks the host's etcd version before the quorum", async () => {
    const log: string[] = [];
    const queries = { quorumCheck: async () => void log.push('quorum') } as unknown as ClusterQueries;
    const raft = { getPeers: async () => [{ nodeId: 'n1', version: '3.5.16' }] as never };
    const nextEtcd = watchNextEtcd(watchProgram({ name: 'etcd', binary }, { path: '', cwd: '/' }), systemClock);
    const { quorumCheck } = withEtcdCheck(queries, { nodeId: 'n1', nextEtcd, raft });
    install('3.5.16');
    await quorumCheck(asked);
    expect(log).toEqual(['quorum']);
    install('3.6.4-from-an-upgrade-of-the-host');
    await expect(quorumCheck(asked)).rejects.toMatchObject({
      code: 'quorum-unsafe',
      message: expect.stringContaining('its next start would use etcd 3.6.4'),
    });
    rmSync(binary);
    await expect(quorumCheck(asked)).rejects.toThrow('etcd is not installed on this host');
    expect(log).toEqual(['quorum']);
  });
});
