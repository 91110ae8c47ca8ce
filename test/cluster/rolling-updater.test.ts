/** The public methods of RollingUpdater on real ports: the daemons, etcd, rsync and certificates of a cluster. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { importHere } from '../../src/cli/compose/transfer.ts';
import { makeBuild } from '../support/builds.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { patience } from '../support/patience.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { type ActingLeader, actAsLeader } from './support/acting-leader.ts';

const stableMs = 15_000 * patience;
const options = {
  healthTimeoutMs: 15_000 * patience,
  stabilizeTimeoutMs: stableMs,
  trialMs: 45_000 * patience,
  rollbackTimeoutMs: 70_000 * patience,
};

let scratch: string;
let cluster: DevCluster;
let worker: DevNode;
let acting: ActingLeader | null = null;

beforeAll(async () => {
  scratch = tempDir('updater');
  cluster = await startDevCluster({ workers: 1 });
  const found = cluster.nodes.find(({ nodeId }) => !['n1', 'n2', 'n3'].includes(nodeId));
  if (found === undefined) throw new Error('the cluster has no worker');
  worker = found;
});

afterAll(async () => {
  await acting?.stop();
  await cluster?.stop();
  removeDir(scratch);
});

/**
 * Imports a new build on the worker and on a voter, because the leader uses voters as sources. Then makes the worker
 * the leader.
 */
async function leadWithBuild(note: string): Promise<{ leader: ActingLeader; buildHash: string }> {
  await acting?.stop();
  acting = null;
  const build = await makeBuild({ to: join(scratch, note), note: `${note} ${randomBytes(8).toString('hex')}` });
  const { buildHash } = build.version;
  const [voter] = cluster.nodes as [DevNode];
  for (const { base } of [voter, worker]) await importHere(base, build.dir);
  acting = await actAsLeader(worker, voter);
  return { leader: acting, buildHash };
}

/** Preflight requires heartbeats that this leader has observed. */
const whenReady = (leader: ActingLeader, buildHash: string) =>
  waitFor(
    'a plan without refusals',
    async () => {
      const plan = await leader.updater.preflight({ buildHash, options });
      if (plan.refusals.length > 0) throw new Error(JSON.stringify(plan.refusals));
      return plan;
    },
    { timeoutMs: 20_000, everyMs: 300 },
  );

const ended = (updateId: string) =>
  waitFor(
    'the update to end',
    async () => {
      const record = await cluster.record(updateId);
      return record.outcome === null ? null : record;
    },
    { timeoutMs: 90_000, everyMs: 500 },
  );

describe('RollingUpdater on real ports', () => {
  it('plans in preflight and a dry run, upgrades nodes one at a time until stable, and hands over before updating the leader', async () => {
    const { leader, buildHash } = await leadWithBuild('first');
    const { updater, journal } = leader;
    const plan = await whenReady(leader, buildHash);
    expect(plan.order.at(-1)).toMatchObject({ nodeId: worker.nodeId, skip: false });
    expect(await updater.execute({ buildHash, options, dryRun: true })).toMatchObject({ record: null });
    expect(await journal.current()).toBeNull();
    const refused = await updater.preflight({ buildHash, options: { ...options, only: ['n9'] } });
    expect(refused.refusals.map((one) => one.code)).toContain('unknown-node');

    const { record } = await updater.start({ buildHash, options, planHash: plan.planHash.slice(0, 8), by: 'test' });
    const after = await updater.upgradeFollower({ nodeId: 'n1' });
    expect(after?.tasks.map((task) => [task.nodeId, task.phase])).toEqual([
      ['n1', 'committed'],
      ['n2', 'staged'],
      ['n3', 'staged'],
      [worker.nodeId, 'staged'],
    ]);
    await updater.waitForStabilization({ nodeId: 'n1' }, stableMs);
    await expect(updater.waitForStabilization({ nodeId: 'n9' }, 1)).rejects.toMatchObject({ code: 'not-found' });

    const handed = await updater.upgradeLeader();
    expect(handed).toMatchObject({ id: record.id, outcome: null });
    expect(await leader.leader()).toMatch(/^n[123]$/);
    const end = await ended(record.id);
    expect(end).toMatchObject({ outcome: 'committed', operatorMust: null });
    expect(end.tasks.every((task) => task.phase === 'committed')).toBe(true);
    const { nodes } = await cluster.status();
    expect(nodes.map((node) => node.release?.buildHash)).toEqual(nodes.map(() => buildHash));
  });

  it('execute stops when a node on trial is rolled back, with every node on its known-good release', async () => {
    const before = (await cluster.status()).nodes.map((node) => node.release?.buildHash);
    const { leader, buildHash } = await leadWithBuild('second');
    const { updater, journal } = leader;
    await whenReady(leader, buildHash);
    const executed = updater.execute({ buildHash, options, by: 'test' });
    const nodeId = await waitFor(
      'a node on trial',
      async () => (await journal.current())?.tasks.find((task) => task.phase === 'trial')?.nodeId,
      { timeoutMs: 60_000 },
    );
    const back = await updater.rollbackNode({ nodeId });
    expect(back?.tasks.find((task) => task.nodeId === nodeId)).toMatchObject({ phase: 'rolled-back' });
    const { record } = await executed;
    expect(record).toMatchObject({ outcome: 'rolled-back', failure: { nodeId, kind: 'operator' } });
    expect(await journal.quarantine(buildHash)).toBeNull();
    await updater.waitForStabilization({ nodeId }, 20_000);
    expect((await cluster.status()).nodes.map((node) => node.release?.buildHash)).toEqual(before);
  });
});
