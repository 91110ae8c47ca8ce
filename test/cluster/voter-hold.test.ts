/**
 * Manual node commands on a real cluster: only one voter stops at a time (P1), and only real epochs are accepted (P6).
 */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { nodePaths } from '../../src/base/paths.ts';
import type { ClusterStatus } from '../../src/cluster/control/status.ts';
import { type Build, makeBuild } from '../support/builds.ts';
import { type CliResult, cli } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { itWithOwnEtcd } from '../support/own-etcd.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const dir = tempDir('by-hand');
let cluster: DevCluster;
let build: Build;
let followers: DevNode[];
let epoch = 0;
const mistyped = 700_007;

beforeAll(async () => {
  cluster = await startDevCluster();
  build = await makeBuild({ to: join(dir, 'build'), note: 'by hand' });
  const status = await cluster.status();
  epoch = status.cluster.epoch;
  followers = cluster.nodes.filter(({ nodeId }) => nodeId !== status.cluster.leader);
  for (const { base } of cluster.nodes) {
    cpSync(build.dir, join(nodePaths(base).releases, build.version.buildHash), { recursive: true });
  }
}, 120_000);
afterAll(async () => {
  await cluster?.stop();
  removeDir(dir);
}, 60_000);

const nodeCommand = (node: DevNode, ...argv: string[]): Promise<CliResult> =>
  cli(['node', ...argv, '--json'], { config: join(node.base, 'config.yaml') });
const activate = (node: DevNode, update: string, at = epoch): Promise<CliResult> =>
  nodeCommand(node, 'activate', build.version.buildHash, '--update', update, '--epoch', String(at), '--trial', '60s');
const errorOf = ({ json }: CliResult) => (json.at(-1) as { error?: { code: string; seen?: string } }).error;
const storedEpochOf = ({ base }: DevNode): unknown => JSON.parse(readFileSync(nodePaths(base).epoch, 'utf8'));

const statusWhen = (what: string, holds: (status: ClusterStatus) => boolean): Promise<ClusterStatus> =>
  waitFor(
    what,
    async () => {
      const status = await cluster.status();
      return holds(status) ? status : null;
    },
    { timeoutMs: 40_000, everyMs: 200 },
  );
const allHealthy = ({ cluster: { voters, healthyVoters }, nodes }: ClusterStatus): boolean =>
  voters === 3 && healthyVoters === 3 && nodes.every((node) => node.healthy && node.trial === null);

describe('manual node commands', () => {
  it('refuse an epoch that never existed, and accept the current epoch afterwards', async () => {
    const [first] = followers as [DevNode];
    const refused = await activate(first, 'typo-1', mistyped);
    expect([refused.code, errorOf(refused)]).toMatchObject([3, { code: 'refused', seen: `epoch ${mistyped}` }]);
    const commit = await nodeCommand(first, 'commit', '--update', 'typo-1', '--epoch', String(mistyped));
    expect(errorOf(commit)).toMatchObject({ code: 'refused' });
    // The node discards an invalid epoch that an older build stored when a command of the current leader arrives.
    writeFileSync(nodePaths(first.base).epoch, `{"epoch":${Number.MAX_SAFE_INTEGER}}`);
    expect((await nodeCommand(first, 'commit', '--update', 'none-1', '--epoch', String(epoch))).code).toBe(0);
    expect(storedEpochOf(first)).toEqual({ epoch });
  });

  // With external etcd, a stopped voter does not affect the store and needs no voter hold.
  itWithOwnEtcd(
    'refuse one of two concurrent voter activations, block updates, and release the voter hold on commit',
    async () => {
      const both = await Promise.all(followers.map((node, at) => activate(node, `hand-${at}`)));
      expect(both.map(({ code }) => code).sort(), JSON.stringify(both)).toEqual([0, 3]);
      const won = followers[both.findIndex(({ code }) => code === 0)] as DevNode;
      const lost = both.find(({ code }) => code === 3) as CliResult;
      expect(errorOf(lost)).toMatchObject({ code: 'quorum-unsafe' });
      const held = await statusWhen('the node on trial to be healthy', ({ nodes }) =>
        nodes.some((node) => node.nodeId === won.nodeId && node.healthy && node.trial?.bootsUsed === 1),
      );
      expect(held.byHand).toMatchObject({ nodeId: won.nodeId });
      const update = await cluster.cli(['update', build.dir, '--dry-run', '--json']);
      expect([update.code, update.stdout]).toEqual([
        3,
        expect.stringContaining(`${won.nodeId} has the voter hold for hand-`),
      ]);
      const name = held.byHand?.updateId ?? '';
      const commit = await nodeCommand(won, 'commit', '--update', name, '--epoch', String(held.cluster.epoch));
      expect(commit.code, commit.stdout).toBe(0);
      await statusWhen('the voter hold to be released', (status) => status.byHand === undefined && allHealthy(status));
    },
  );

  itWithOwnEtcd('release the voter hold after a rollback, once the node is healthy', async () => {
    const status = await cluster.status();
    const next = cluster.nodes.find(
      ({ nodeId }) =>
        nodeId !== status.cluster.leader &&
        status.nodes.find((node) => node.nodeId === nodeId)?.release?.buildHash !== build.version.buildHash,
    ) as DevNode;
    expect((await activate(next, 'back-1', status.cluster.epoch)).code).toBe(0);
    expect((await nodeCommand(next, 'rollback', '--why', 'a test')).code).toBe(0);
    await statusWhen('the voter hold to be released', (now) => now.byHand === undefined && allHealthy(now));
  });

  it('`clear-hold` changes nothing if the named voter has no hold', async () => {
    const [one, two] = cluster.nodes as [DevNode, DevNode];
    expect(await nodeCommand(one, 'clear-hold', two.nodeId)).toMatchObject({ code: 0, json: [{ changed: false }] });
  });
});
