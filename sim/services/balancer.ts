/** A load balancer's questions to one host, answered by the real readiness code in a process of its own. */
import { failedCheck, passedCheck } from '../../src/agent/services/health/probe.ts';
import { createAnswer } from '../../src/sandbox/readiness/answers.ts';
import type { RotationPaths } from '../../src/services/readiness-files.ts';
import { clockOf } from '../world/ports.ts';
import { instanceAt, serviceHostOf } from './service-host.ts';
import type { Host } from './types.ts';

export const askEveryMs = 250;

export function rotationPathsOf({ id, bootId }: Host): RotationPaths {
  return { dir: `/${id}`, askedFile: `/${id}.run/asked.json`, bootId };
}

/** Asks until the host goes down. All hosts are asked at the same moments. */
export function startAsking(host: Host): void {
  const { world } = host;
  const { sched } = world;
  const proc = host.spawn(`readiness@${host.id}`);
  const answer = createAnswer({
    ...rotationPathsOf(host),
    host: serviceHostOf(host, proc),
    clock: clockOf(world, host, proc),
    probe: async ({ port }) => {
      const illness = instanceAt(host, port).illness();
      return illness === '' ? passedCheck : failedCheck(illness);
    },
  });
  const ask = (): void => {
    for (const instance of host.instances)
      void answer(instance.service).then((state) => world.rotation.heard(instance, state));
    sched.after(proc, askEveryMs - (sched.now() % askEveryMs), ask);
  };
  sched.after(proc, 5, ask);
}
