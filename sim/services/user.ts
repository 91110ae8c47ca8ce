/** How the users of a story reach the leader. */
import type { Control, ControlAction } from '../../src/cluster/control/control-api.ts';
import { nobody } from '../world/scheduler.ts';
import type { Daemon, World } from './types.ts';

export const pause = ({ sched }: World, ms: number): Promise<void> => sched.later(nobody, ms, () => {});

/** Returns when the work has ended, or the leader has died. */
export async function atLeader(world: World, what: string, work: (leader: Daemon) => Promise<unknown>): Promise<void> {
  while (world.leader?.proc.dead !== false) await pause(world, 1_000);
  const { leader } = world;
  let isDone = false;
  world.trace.line(`user: ${what}`);
  world.sched.after(leader.proc, 0, async () => {
    await work(leader).catch((thrown: unknown) => world.checker.failed(what, thrown));
    isDone = true;
  });
  while (!isDone && !leader.proc.dead) await pause(world, 150);
}

export function controlDeployment(
  world: World,
  { id, service }: { id: string; service: string },
  action: ControlAction,
): Promise<void> {
  if (action === 'abort' || action === 'revert') {
    world.hasNoFaults = false;
    world.impact.aborted.add(id);
  }
  // The id of a deployment never reaches the control of updates.
  return atLeader(world, `${action} ${service}`, ({ deployments }) =>
    deployments.route({} as Control).controlUpdate(id, action, 'user', ''),
  );
}
