/** A follower dies or hangs at each point of its own update, and between the updates of other nodes (P1 to P4). */
import { expect } from 'vitest';
import { faultSuite } from './support/case.ts';

const { fault } = faultSuite({ section: 'A follower' });

fault('follower killed while it is staged', 'P2 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('stage');
  c.kill(c.follower);
  await update.ends('committed');
});

fault('follower killed while it drains', 'P2', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('drain');
  c.kill(c.follower);
  const record = await update.ends(['committed', 'rolled-back']);
  if (record.outcome === 'rolled-back') expect(record.failure?.kind).toBe('unknown');
});

fault('follower killed while it is activated', 'P2 P3', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('activate');
  c.kill(c.follower);
  // On either side of the switch, a new process of the old release can count as a rollback.
  const record = await update.ends(['committed', 'rolled-back']);
  if (record.outcome === 'rolled-back') expect(record.failure?.kind).toBe('unknown');
});

fault('follower killed on trial', 'P3 P4', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.kill(c.follower);
  const record = await update.ends('rolled-back');
  expect(record.failure).toMatchObject({ nodeId: c.follower, kind: 'stability' });
});

fault('follower killed after its commit, before the next node starts', 'P1', async (c) => {
  const update = await c.update({ only: [c.follower, c.other] });
  await update.reaches('committed', c.follower);
  c.kill(c.follower);
  await update.ends('committed');
});

fault('next leader killed during the handover', 'P5 P6', async (c) => {
  const update = await c.update({ only: [c.leader] });
  const { step } = await update.reaches('handOver');
  if (step?.kind === 'handOver') c.kill(step.to);
  await update.ends('committed');
});

fault('follower frozen for a moment while it is staged', 'P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('stage');
  c.freeze(c.follower);
  await c.pause(4_000);
  c.thaw(c.follower);
  await update.ends('committed');
});

fault('follower frozen while it drains, past its lease', 'P1 P5', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('drain');
  c.freeze(c.follower);
  await c.pause(8_000);
  c.thaw(c.follower);
  await update.ends('committed');
});

fault('follower frozen for a moment on trial', 'P4', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.freeze(c.follower);
  await c.pause(4_000);
  c.thaw(c.follower);
  await update.ends('committed');
});

fault('follower frozen on trial until its deadlines expire', 'P3 P4', async (c) => {
  const flags = ['--health-timeout', '20s', '--stabilize-timeout', '6s', '--trial', '36s', '--rollback-timeout', '60s'];
  const update = await c.update({ only: [c.follower], flags });
  await update.reaches('trial');
  c.freeze(c.follower);
  // The node is not responding, so its guard ends the trial and kills the frozen processes.
  const record = await update.ends('rolled-back');
  expect(record.failure?.nodeId).toBe(c.follower);
});

fault('follower without power on trial, back before its deadline', 'P3 P4', async (c) => {
  const update = await c.update({ only: [c.follower] });
  await update.reaches('trial');
  c.powerOff(c.follower);
  await c.pause(1_000);
  c.powerOn(c.follower);
  await update.ends('rolled-back');
});
