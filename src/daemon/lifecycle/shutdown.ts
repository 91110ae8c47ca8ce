/** Shuts a node down in the least disruptive order: drain, hand over, stop tasks, stop heartbeats, stop the server. */
import type { GrpcServer } from '../../api/server.ts';
import { within } from '../../base/within.ts';
import type { Clock } from '../../ports/clock.ts';
import type { LifecycleParts, RoleLifecycle } from './parts.ts';

/** Time for running tasks to finish, in ms. A planned restart drains the node beforehand. */
const tasksMs = 2_000;
/** Time for node commands to respond, in ms. */
const nodeCommandsMs = 1_000;
/** Deadline of each shutdown step that needs the store, in ms. Without a quorum none succeeds. */
export const shutdownStepMs = 1_000;
/** Time for calls in progress when the server stops, in ms. */
const serverGraceMs = 300;

/** @param server null if the node never listened */
export async function shutDownNode(
  parts: LifecycleParts,
  role: RoleLifecycle,
  server: GrpcServer | null,
): Promise<void> {
  const { clock, logger, tasks, heartbeat } = parts;
  parts.state.stopping = true;
  server?.setServing(false);
  tasks.drain(true);
  parts.ending.abort();
  await attemptStep(clock, shutdownStepMs / 2, heartbeat.touch());
  await waitForTasks(parts);
  await role.handOver();
  const ended = await tasks.endAll();
  if (ended.length > 0) logger.warn({ count: ended.length, programs: ended }, 'stopped tasks that were still running');
  // Let the node command that requested this restart respond, or its caller would retry.
  await tasks.nodeCommandsEnded(nodeCommandsMs);
  await tasks.endAll({ nodeCommands: true });
  await role.leave();
  await server?.stop(serverGraceMs);
  await role.close();
  await attemptStep(clock, shutdownStepMs, parts.disconnect());
}

/** Waits for a step of the shutdown for at most `ms`. If it fails, the other nodes still see the lease expire. */
export async function attemptStep(clock: Clock, ms: number, step: Promise<unknown>): Promise<void> {
  await within(clock, ms, step).catch(() => undefined);
}

async function waitForTasks({ clock, tasks }: LifecycleParts): Promise<void> {
  const until = clock.nowMs() + tasksMs;
  while (tasks.running() > 0 && clock.nowMs() < until) await clock.sleep(50);
}
