/**
 * Runs fault cases. Each case names a fault, its moment in an update, and the outcome. In every case a client writes
 * throughout and must lose no acknowledged write, and the cluster must be healthy afterwards.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { UpdateRecord } from '../../../src/cluster/update/record.ts';
import { type Build, type BuildOptions, makeBuild } from '../../support/builds.ts';
import { type DevCluster, startDevCluster } from '../../support/dev-cluster.ts';
import { removeDir, tempDir } from '../../support/temp.ts';
import { nowMs, waitFor } from '../../support/wait.ts';
import { startWriteProbe, type WriteProbe } from '../../support/write-probe.ts';
import { createFaultInjector, type FaultInjector } from './fault-injector.ts';
import { expectIntactReleases, expectRecordMatchesNodes, waitForHealthyCluster } from './invariants.ts';
import { isRoot } from './network.ts';
import { noteRow } from './table.ts';
import { startWatchedUpdate, type WatchedUpdate } from './watched-update.ts';

export interface Case extends FaultInjector {
  cluster: DevCluster;
  /** The leader at the start of the case, and two other nodes. An update takes nodes in name order, the leader last. */
  leader: string;
  follower: string;
  other: string;
  /** A temporary directory that is removed after this test file. */
  scratch: string;
  probe: WriteProbe;
  build(options?: Pick<BuildOptions, 'behaviour'>): Promise<Build>;
  /** Begins an update to a new build, or to the one given. */
  update(options?: { build?: Build; only?: string[]; flags?: string[] }): Promise<WatchedUpdate>;
  base(nodeId: string): string;
  /** Waits, to let the fault last for the given time. */
  pause(ms: number): Promise<void>;
  /** Adds a note to the outcome in the table. */
  note(text: string): void;
}

export interface FaultSuiteOptions {
  /** Starts the test file's cluster. It is called again after a failed case. */
  start?: () => Promise<DevCluster>;
  /** Section of the table. */
  section: string;
  /** The cases need root and are skipped for other users. */
  root?: boolean;
}

export type FaultTest = (title: string, promises: string, body: (c: Case) => Promise<void>) => void;

/** Sets up a test file's cluster and returns the functions that declare its cases. */
export function faultSuite(suite: FaultSuiteOptions): { fault: FaultTest; rootFault: FaultTest } {
  const start = suite.start ?? (() => startDevCluster());
  let cluster: DevCluster | null = null;
  let scratch = '';
  let builds = 0;
  beforeAll(async () => {
    if (suite.root === true && !isRoot) return;
    scratch = tempDir('faults');
    cluster = await start();
  });
  afterAll(async () => {
    await cluster?.stop();
    if (scratch !== '') removeDir(scratch);
  });

  const build: Case['build'] = (options = {}) => {
    builds += 1;
    const note = `build ${builds} ${randomBytes(8).toString('hex')}`;
    return makeBuild({ to: `${scratch}/build-${builds}`, note, ...options });
  };

  const run = async (title: string, promises: string, body: (c: Case) => Promise<void>): Promise<void> => {
    cluster ??= await start();
    const held = cluster;
    cluster = null; // The cluster is reused only if the case passes.
    const injector = createFaultInjector(held.nodes);
    const probes: WriteProbe[] = [];
    try {
      await runOn(held, injector, probes, { title, promises, body, section: suite.section, scratch, build });
      cluster = held;
    } catch (failed) {
      const error = failed as Error;
      error.message += `\n${held.logs(25)}`;
      injector.mend();
      for (const probe of probes) probe.kill();
      await held.stop().catch((left: Error) => {
        error.message += `\n${left.message}`;
      });
      throw error;
    } finally {
      for (const probe of probes) probe.kill();
    }
  };

  const fault: FaultTest = (title, promises, body) => void it(title, () => run(title, promises, body));
  const rootFault: FaultTest = isRoot
    ? fault
    : (title) => void it(title, () => Promise.reject(new Error('this case needs root, for namespaces and mounts')));
  return { fault: suite.root === true ? rootFault : fault, rootFault };
}

interface Running extends Pick<Case, 'scratch' | 'build'> {
  title: string;
  promises: string;
  section: string;
  body: (c: Case) => Promise<void>;
}

async function runOn(
  cluster: DevCluster,
  injector: FaultInjector,
  probes: WriteProbe[],
  running: Running,
): Promise<void> {
  const before = await waitForHealthyCluster(cluster);
  const ran = Object.fromEntries(before.nodes.map((node) => [node.nodeId, node.release?.buildHash ?? '']));
  const leader = before.cluster.leader ?? '';
  const [follower = '', other = ''] = before.nodes.map(({ nodeId }) => nodeId).filter((nodeId) => nodeId !== leader);
  const [probe, ready] = await Promise.all([
    startWriteProbe(cluster, { prefix: `/probe/${randomBytes(4).toString('hex')}/`, everyMs: 15 }),
    running.build(),
  ]);
  probes.push(probe);
  const watchedUpdates: WatchedUpdate[] = [];
  const notes: string[] = [];
  const c: Case = {
    ...injector,
    cluster,
    leader,
    follower,
    other,
    scratch: running.scratch,
    probe,
    build: running.build,
    update: async ({ build, only = [], flags = [] } = {}) => {
      const made = build ?? (watchedUpdates.length === 0 ? ready : await running.build());
      const named = only.length === 0 ? [] : ['--only', ...only];
      const watchedUpdate = startWatchedUpdate(cluster, made.dir, made.version.buildHash, [...named, ...flags]);
      watchedUpdates.push(watchedUpdate);
      return watchedUpdate;
    },
    base: (nodeId) => cluster.nodes.find((node) => node.nodeId === nodeId)?.base ?? '',
    pause: (ms) => sleep(ms),
    note: (text) => void notes.push(text),
  };
  await running.body(c);

  injector.mend();
  const status = await waitForHealthyCluster(cluster);
  const healthyAtMs = nowMs();
  await expectIntactReleases(cluster, status);
  const record = watchedUpdates.some((watchedUpdate) => watchedUpdate.events().length > 0)
    ? await cluster.record()
    : null;
  if (record !== null) expectRecordMatchesNodes(record, status, ran);
  await waitFor('50 writes', async () => (await probe.report()).acknowledged > 50, { timeoutMs: 30_000 });
  const report = await probe.stop();
  expect(report.lost, `${report.lost} of ${report.acknowledged} acknowledged writes are lost`).toBe(0);
  noteRow(running.section, {
    fault: running.title,
    happened: [...notes, ...(record === null ? [] : [summary(record)])].join('; '),
    healthyMs: healthyAtMs - (injector.firstFaultMs() ?? healthyAtMs),
    gapMs: report.longestGapMs,
    promises: running.promises,
  });
}

/** How the update ended, in a few words. */
function summary(record: UpdateRecord): string {
  const moves =
    record.leaderMoves === 0 ? '' : `, leader changed ${record.leaderMoves} time${record.leaderMoves === 1 ? '' : 's'}`;
  const why = record.failure === null ? '' : ` (${record.failure.kind})`;
  return `${record.outcome}${why}${moves}`;
}
