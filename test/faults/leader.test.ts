/** The leader dies or hangs at each point of an update. The next leader resumes from the record (P5, P6). */
import { expect } from 'vitest';
import { faultSuite } from './support/case.ts';

const { fault } = faultSuite({ section: 'The leader' });

fault('leader killed while it stages', 'P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('stage');
  c.kill(c.leader);
  await update.ends('committed');
});

fault('leader without power while it stages; it alone has the build', 'P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('stage');
  c.powerOff(c.leader);
  await update.nextLeader();
  c.powerOn(c.leader);
  await update.ends('committed');
});

fault('leader killed while a follower drains and switches', 'P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('drain');
  c.kill(c.leader);
  await update.ends('committed');
});

fault('leader without power while a follower is activated', 'P1 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('drain');
  c.powerOff(c.leader);
  // Only two of three voters are left, so the follower must not stop.
  const record = await update.ends('failed');
  // Either the gate's health check fails, or the node's final check is refused or times out.
  expect(record.failure).toMatchObject({ nodeId: c.follower, kind: expect.stringMatching(/^(quorum|activate)$/) });
});

fault('leader killed while a follower is on trial', 'P4 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.kill(c.leader);
  await update.ends('committed');
});

fault('leader killed while it commits a follower', 'P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('commit');
  c.kill(c.leader);
  await update.ends('committed');
});

fault('leader killed between two nodes', 'P1 P5', async (c) => {
  const update = await c.update({ only: [c.follower, c.other] });
  await update.reaches('committed', c.follower);
  c.kill(c.leader);
  await update.ends('committed');
});

fault('leader killed while it hands over', 'P5 P6', async (c) => {
  const update = await c.update({ only: [c.leader] });
  await update.reaches('handOver');
  c.kill(c.leader);
  await update.ends('committed');
});

fault('leader killed during a trial, and the next leader too', 'P3 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.kill(c.leader);
  const next = await update.nextLeader();
  c.kill(next);
  // A node that is killed on trial is not stable (P4), so it rolls back.
  await update.ends(next === c.follower ? 'rolled-back' : 'committed');
});

fault('leader frozen while it stages, and woken up', 'P5 P6', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('stage');
  c.freeze(c.leader);
  await update.nextLeader();
  c.thaw(c.leader);
  await update.ends('committed');
});

fault('leader frozen while a follower is on trial, and woken up', 'P4 P6', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.freeze(c.leader);
  const next = await update.nextLeader();
  c.thaw(c.leader);
  expect(next).not.toBe(c.leader);
  await update.ends('committed');
});

fault('leader frozen between two nodes, and woken up', 'P1 P6', async (c) => {
  const update = await c.update({ only: [c.follower, c.other] });
  await update.reaches('committed', c.follower);
  c.freeze(c.leader);
  await update.nextLeader();
  c.thaw(c.leader);
  await update.ends('committed');
});

fault('leader frozen while it hands over, and woken up', 'P6', async (c) => {
  const update = await c.update({ only: [c.leader] });
  await update.reaches('handOver');
  c.freeze(c.leader);
  await update.nextLeader();
  c.thaw(c.leader);
  await update.ends('committed');
});
