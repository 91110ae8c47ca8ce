/**
 * Sets up the suite for the last release, whose CLI creates a cluster of three voters and a worker. In every case a
 * client writes throughout and must lose no write, and the cluster must end healthy. Each case names the build that it
 * starts from, and reuses the previous case's state if that matches.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ClusterStatus } from '../../../src/cluster/control/status.ts';
import { createFaultInjector, type FaultInjector } from '../../faults/support/fault-injector.ts';
import {
  expectIntactReleases,
  expectRecordMatchesNodes,
  waitForHealthyCluster,
} from '../../faults/support/invariants.ts';
import { startWatchedUpdate, type WatchedUpdate } from '../../faults/support/watched-update.ts';
import { type Build, type BuildOptions, makeBuild, readVersion } from '../../support/builds.ts';
import { dist } from '../../support/cli.ts';
import { type DevCluster, startDevCluster } from '../../support/dev-cluster.ts';
import { removeDir, tempDir } from '../../support/temp.ts';
import { waitFor } from '../../support/wait.ts';
import { startWriteProbe, type WriteProbe } from '../../support/write-probe.ts';
import { type Agent, startAgent } from './agent.ts';
import { buildDir, type Release } from './build.ts';

/** Selects the CLI or MCP server of the last release or of this checkout. */
export type Whose = 'old' | 'new';

export interface VersionCase extends FaultInjector {
  /** The cluster, accessed through either CLI. */
  cluster: Record<Whose, DevCluster>;
  /** The leader at the start of the case, and the two other voters. */
  leader: string;
  follower: string;
  other: string;
  worker: string;
  old: Build;
  /** Creates a copy of this checkout's build with a new hash. */
  build(options?: Pick<BuildOptions, 'behaviour'>): Promise<Build>;
  /** Starts an update with either CLI. */
  update(whose: Whose, build: Build, flags?: string[]): Promise<WatchedUpdate>;
  agent(whose: Whose): Promise<Agent>;
  base(nodeId: string): string;
  /** What each node runs now. */
  runs(): Promise<Record<string, string>>;
}

export type VersionTest = (title: string, begins: Whose | 'any', body: (c: VersionCase) => Promise<void>) => void;

export function versionSuite(release: Release): VersionTest {
  let cluster: DevCluster | null = null;
  let scratch = '';
  let builds = 0;
  const old = buildDir(release);
  const oldBundle = join(old, 'index.js');
  const start = (): Promise<DevCluster> => startDevCluster({ workers: 1, bundle: oldBundle });

  beforeAll(async () => {
    scratch = tempDir('versions');
    cluster = await start();
  });
  afterAll(async () => {
    await cluster?.stop();
    if (scratch !== '') removeDir(scratch);
  });

  const build: VersionCase['build'] = (options = {}) => {
    builds += 1;
    return makeBuild({ to: `${scratch}/build-${builds}`, note: randomBytes(8).toString('hex'), ...options });
  };

  return (title, begins, body) =>
    void it(title, async () => {
      cluster ??= await start();
      const held = cluster;
      cluster = null; // The cluster is reused only if the case passes.
      const running = createRun(held, { old, oldBundle, build });
      try {
        await running.begin(begins);
        await running.around(body);
        cluster = held;
      } catch (failed) {
        const error = failed as Error;
        error.message += `\n${held.logs(25)}`;
        running.hands.mend();
        await held.stop().catch((left: Error) => {
          error.message += `\n${left.message}`;
        });
        throw error;
      } finally {
        await running.close();
      }
    });
}

interface Run {
  hands: FaultInjector;
  begin(begins: Whose | 'any'): Promise<void>;
  around(body: (c: VersionCase) => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

interface Rooms {
  old: string;
  oldBundle: string;
  build: VersionCase['build'];
}

function createRun(held: DevCluster, { old, oldBundle, build }: Rooms): Run {
  const cluster = { old: held.through(oldBundle), new: held.through(undefined) };
  const bundles = { old: oldBundle, new: join(dist, 'index.js') };
  const oldBuild: Build = { dir: old, version: readVersion(old) };
  const hands = createFaultInjector(held.nodes);
  const agents: Agent[] = [];
  const watchedUpdates: WatchedUpdate[] = [];
  let probe: WriteProbe | null = null;

  const update: VersionCase['update'] = async (whose, to, flags = []) => {
    const watchedUpdate = startWatchedUpdate(cluster.new, to.dir, to.version.buildHash, flags, bundles[whose]);
    watchedUpdates.push(watchedUpdate);
    return watchedUpdate;
  };

  return {
    hands,
    /** Updates the cluster to the build that the case starts from, if necessary. */
    async begin(begins) {
      const status = await waitForHealthyCluster(cluster.new);
      const isOld = (hash: string): boolean => hash === oldBuild.version.buildHash;
      const there = Object.values(runsOf(status)).every((hash) => isOld(hash) === (begins === 'old'));
      if (begins === 'any' || there) return;
      const watchedUpdate = await update('new', begins === 'old' ? oldBuild : await build());
      await watchedUpdate.ends('committed');
      await waitForHealthyCluster(cluster.new);
      watchedUpdates.length = 0;
    },

    async around(body) {
      const before = await waitForHealthyCluster(cluster.new);
      const ran = runsOf(before);
      const leader = before.cluster.leader ?? '';
      const voters = before.nodes.filter(({ role }) => role === 'voter').map(({ nodeId }) => nodeId);
      const [follower = '', other = ''] = voters.filter((nodeId) => nodeId !== leader);
      probe = await startWriteProbe(held, { prefix: `/probe/${randomBytes(4).toString('hex')}/`, everyMs: 15 });
      await body({
        ...hands,
        cluster,
        leader,
        follower,
        other,
        worker: before.nodes.find(({ role }) => role === 'worker')?.nodeId ?? '',
        old: oldBuild,
        build,
        update,
        agent: async (whose) => {
          const agent = await startAgent(bundles[whose], held.config);
          agents.push(agent);
          return agent;
        },
        base: (nodeId) => held.nodes.find((node) => node.nodeId === nodeId)?.base ?? '',
        runs: async () => runsOf(await cluster.new.status()),
      });
      hands.mend();
      const status = await waitForHealthyCluster(cluster.new);
      await expectIntactReleases(held, status);
      // The record of the last update must match the releases that the nodes run.
      const record = watchedUpdates.length === 1 ? await cluster.new.record() : null;
      if (record !== null && record.kind === 'update') expectRecordMatchesNodes(record, status, ran);
      const { report: soFar } = probe;
      await waitFor('50 writes', async () => (await soFar()).acknowledged > 50, { timeoutMs: 30_000 });
      const report = await probe.stop();
      expect(report.lost, `${report.lost} of ${report.acknowledged} acknowledged writes are lost`).toBe(0);
    },

    async close() {
      probe?.kill();
      await Promise.all(agents.map((agent) => agent.close().catch(() => undefined)));
    },
  };
}

function runsOf(status: ClusterStatus): Record<string, string> {
  return Object.fromEntries(status.nodes.map((node) => [node.nodeId, node.release?.buildHash ?? '']));
}
