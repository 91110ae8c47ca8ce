/** Faults of a node's etcd member and its data (P1, P4). */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { removeDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { type Case, faultSuite } from './support/case.ts';

const { fault } = faultSuite({ section: 'The store' });

fault('etcd of a follower killed while another node is staged', 'P1', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('stage');
  c.killEtcd(c.other);
  await update.ends('committed');
});

fault('etcd of the node on trial killed', 'P4', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.killEtcd(c.follower);
  // The daemon keeps its incarnation. Its member must catch up, and the heartbeat count restarts.
  await update.ends('committed');
});

fault('etcd of the leader killed while a follower is on trial', 'P4 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.killEtcd(c.leader);
  await update.ends('committed');
});

/** Restarts the node without its etcd data. Returns a function that restores the data. */
function loseData(c: Case, nodeId: string): () => void {
  const data = join(c.base(nodeId), 'data', 'etcd');
  c.powerOff(nodeId);
  renameSync(data, `${data}.lost`);
  c.powerOn(nodeId);
  return () => {
    c.powerOff(nodeId);
    removeDir(data);
    renameSync(`${data}.lost`, data);
    c.powerOn(nodeId);
  };
}

fault('data directory of etcd removed: no update begins', 'P1 P8', async (c) => {
  const restore = loseData(c, c.follower);
  const reason = await waitFor(
    'the node to say that its data is gone',
    async () => {
      const node = (await c.cluster.status()).nodes.find(({ nodeId }) => nodeId === c.follower);
      return node?.reasons.find((one) => one.includes('is gone'));
    },
    { timeoutMs: 120_000, everyMs: 300 },
  );
  // The node may have lost writes that it acknowledged. It waits, and no other voter may stop meanwhile.
  expect(reason).toContain('is gone');
  const refused = await (await c.update({ only: [c.other] })).isRefused();
  expect(refused).toMatch(/node-unhealthy|node-offline|quorum-unsafe/);
  c.note('the node waits and reports the loss; an update is refused');
  restore();
});

fault('data directory of etcd removed during the trial of another node', 'P1 P8', async (c) => {
  const update = await c.update({ only: [c.follower, c.other], flags: ['--gate-timeout', '5s'] });
  await update.reaches('trial', c.follower);
  const restore = loseData(c, c.other);
  // The node on trial is committed. The next node is never taken out of service.
  const record = await update.ends('failed');
  expect(record.failure).toMatchObject({ nodeId: c.other, kind: 'quorum' });
  expect(record.tasks.map(({ nodeId, phase }) => [nodeId, phase])).toEqual([
    [c.follower, 'committed'],
    [c.other, 'failed'],
  ]);
  restore();
});
