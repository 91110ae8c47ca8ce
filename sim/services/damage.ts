/** Damage to the files of releases, power cuts while they travel, the hourly hash, and what must follow (P7). */
import { neededReleases } from '../../src/guard/service/releases/damage.ts';
import { hashNeededReleases } from '../../src/guard/service/releases/verify.ts';
import type { Moment } from './moments.ts';
import type { Instance, World } from './types.ts';

/** The hour of the story. */
const hashEveryMs = 20_000;

export function planDamage(world: World): void {
  if (world.copies !== 'damaged') return;
  const random = world.random.fork('damage');
  const atMoment = (moment: Moment, name: string, hit: (instance: Instance) => void): void => {
    let skips = random.pick([0, 0, 1]);
    world.onMoment.push((now, instance) => {
      if (now !== moment || skips-- !== 0) return;
      world.finishAfter(random.pick([0, 0, 3, 40]), () => {
        world.hasNoFaults = false;
        world.impact.hit(instance.host, name);
        world.count(`fault: ${name}`);
        hit(instance);
      });
    });
  };
  atMoment(random.pick(['stage', 'hold', 'hold', 'activate', 'healthy', 'commit']), 'damaged file', ({ copies }) => {
    const file = random.pick(['shared', copies.all().at(-1), random.pick(copies.all())]);
    if (file !== undefined) copies.spoil(file, { isHidden: random.chance(0.7), isFatal: random.chance(0.8) });
  });
  if (random.chance(0.4)) {
    const moment = random.pick(['upload', 'import', 'activate'] as const);
    atMoment(moment, `power cut in ${moment}`, ({ host }) => {
      if (moment === 'upload' || random.chance(0.3)) return host.reboot('power cut');
      host.cutInWrites = random.int(1, moment === 'import' ? 3 : 25);
      world.finishAfter(2_000, () => Object.assign(host, { cutInWrites: 0 }));
    });
  }
  for (const instance of world.hosts.flatMap(({ instances }) => instances)) {
    const hash = (): void => {
      if (instance.host.isUp && instance.exists()) instance.inBackground(hashNeededReleases);
      world.after(hashEveryMs, hash);
    };
    world.after(random.int(0, random.pick([1_000, hashEveryMs])), hash);
  }
}

export const hasIntactCopy = ({ world, service }: Instance, hash: string): boolean =>
  world.instancesOf(service).some(({ copies }) => copies.isIntact(hash));

/** Returns what the cluster still has to do about the damage on this host, or ''. */
export function findUnrepaired(instance: Instance): string {
  const { world, host, copies, service } = instance;
  if (world.copies !== 'damaged' || !instance.exists() || world.definition(service)?.removedAt !== null) return '';
  const reported = host.daemon?.heartbeat.services[service]?.damaged ?? [];
  for (const hash of new Set([...neededReleases(instance.base), ...reported])) {
    const label = world.label(hash);
    if (copies.isIntact(hash)) {
      if (reported.includes(hash)) return `reports its intact ${label} as damaged`;
    } else if (hasIntactCopy(instance, hash)) return `keeps a damaged ${label}, although another host has it intact`;
    else if (!reported.includes(hash)) return `hides its damaged ${label}`;
  }
  return '';
}
