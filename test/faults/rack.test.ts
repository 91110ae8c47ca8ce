/** The power of the whole rack fails in the middle of an update, and comes back (P2, P3, P5). */
import { readlinkSync } from 'node:fs';
import { nodePaths } from '../../src/base/paths.ts';
import { cliOk } from '../support/cli.ts';
import { waitFor } from '../support/wait.ts';
import { type Case, faultSuite } from './support/case.ts';

const { fault } = faultSuite({ section: 'The whole cluster' });

/** kill -9 of everything at once; then every node starts again, as at boot. */
async function powerCut(c: Case): Promise<void> {
  const all = c.cluster.nodes.map(({ nodeId }) => nodeId);
  c.powerOff(...all);
  await c.pause(500);
  c.powerOn(...all);
}

fault('power cut while nodes are staged', 'P2 P5', async (c) => {
  const update = await c.update({ only: [c.follower, c.other] });
  await update.reaches('stage');
  await powerCut(c);
  await update.ends('committed');
});

fault('power cut right before the switch of a follower', 'P2 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('activate');
  await powerCut(c);
  // The node restarts on the old release without having switched, so the leader repeats the activation.
  await update.ends('committed');
});

fault('power cut right after the switch of a follower', 'P2 P3 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('activate');
  const { dist } = nodePaths(c.base(c.follower));
  await waitFor('the switch', () => readlinkSync(dist).includes(update.to), { timeoutMs: 120_000, everyMs: 2 });
  await powerCut(c);
  await update.ends('committed');
});

fault('power cut while a follower is on trial', 'P2 P3 P4', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  await powerCut(c);
  // The extra restart on trial makes the node unstable, so it rolls back.
  await update.ends('rolled-back');
});

fault('power cut between two nodes, and `dev up` afterwards', 'P1 P5', async (c) => {
  const update = await c.update({ only: [c.follower, c.other] });
  await update.reaches('committed', c.follower);
  c.powerOff(...c.cluster.nodes.map(({ nodeId }) => nodeId));
  update.stopWatching();
  await cliOk(['dev', 'up', '--dir', c.cluster.dir, '--detach', '--json']);
  await update.ends('committed');
});

fault('power cut while the leadership is handed over', 'P5 P6', async (c) => {
  const update = await c.update({ only: [c.leader] });
  await update.reaches('handOver');
  await powerCut(c);
  await update.ends('committed');
});
