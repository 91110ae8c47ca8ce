/** The users of a seed with `sharedTrials`: each sends several requests in a row, so their trials meet on the hosts. */
import type { Flaw } from './applications.ts';
import { everywhere, newRelease, send, steer } from './story.ts';
import type { UserRequest, World } from './types.ts';
import { pause } from './user.ts';

/** Most of them show only after the switch. */
const flaws: Flaw[] = ['healthy, then dead', 'healthy, then dead', 'healthy, then failing', 'crashes'];

function pickRequest(world: World, service: string, label: string, before: UserRequest | null): UserRequest {
  const { random } = world;
  const request = { service, by: 'user', isOperator: true };
  const current = world.definition(service)?.current ?? null;
  const hasFailed = before?.action === 'deploy' && before.release !== current;
  if (hasFailed && random.chance(0.75)) return { ...before, options: { again: random.chance(0.5) } };
  if (current !== null && random.chance(0.15)) return { ...request, action: random.pick(['restart', 'rollback']) };
  const release = newRelease(world, service, label, everywhere, random.chance(0.35) ? random.pick(flaws) : null);
  return { ...request, action: 'deploy', release: release.hash };
}

export async function deployInARow(world: World, service: string): Promise<void> {
  const { random, checker } = world;
  world.unfinished += 1;
  let request: UserRequest | null = null;
  for (const label of ['v3', 'v4', 'v5', 'v6'].slice(0, random.int(2, 4))) {
    request = pickRequest(world, service, label, request);
    await send(world, request);
    await steer(world, request);
    while (checker.running.has(service)) await pause(world, 100);
    await pause(world, random.pick([0, 0, 400]));
  }
  world.unfinished -= 1;
}
