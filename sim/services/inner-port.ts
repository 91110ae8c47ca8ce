/** A model of the inner server of `web`, which listens on a further port of the host, and its checker. */
import type { Random } from '../world/random.ts';
import type { InnerServer } from './applications.ts';
import type { App, Instance } from './types.ts';

const fixedPort = 9_000;

export const pickInnerServer = (random: Random): InnerServer | undefined =>
  random.pick(['random', 'retries', 'retries', 'exits', undefined] as const);

const wantsFixedPort = ({ release: { innerServer } }: App): boolean =>
  innerServer === 'retries' || innerServer === 'exits';

/** The process that asked for the port first has it until it exits. */
export function holderOfInnerPort({ web, world }: Instance): App | undefined {
  const asking = [...web.apps.values()].filter((app) => wantsFixedPort(app) && app.innerAtMs <= world.sched.now());
  return asking.toSorted((one, two) => one.innerAtMs - two.innerAtMs)[0];
}

export function furtherPortsOf(instance: Instance, app: App | undefined): number[] {
  if (app === undefined || app.innerAtMs > instance.world.sched.now()) return [];
  if (app.release.innerServer === 'random') return [30_000 + (Math.round(app.innerAtMs) % 30_000)];
  return holderOfInnerPort(instance) === app ? [fixedPort] : [];
}

/** Call it for each request that a process gets. */
export function checkInnerPort(instance: Instance, app: App): void {
  const { world, name } = instance;
  const holder = holderOfInnerPort(instance);
  if (!wantsFixedPort(app) || holder === undefined || holder === app) return;
  const [own, other] = [app, holder].map(({ release, unit }) => `${release.spec.version} in ${unit}`);
  const hasCrashed =
    app.flaw === 'healthy, then dead' && 'the process has crashed, and lost its port to the one beside';
  const wasStarting =
    app.launchedAtMs < holder.launchedAtMs && 'the old process was still starting when the one beside took its port';
  const exemption = hasCrashed || wasStarting || world.impact.whyAffected(instance);
  world.violate('inner port', `${name} sends a request to ${own}, and ${other} answers it`, exemption);
}
