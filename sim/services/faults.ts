/** Up to two faults for each seed, each aimed at a moment of a deployment. Every fault ends. */
import { existsSync, unlinkSync, writeFileSync } from '../world/fs-shim.ts';
import { type Host, type Instance, type Moment, required, type World } from './types.ts';

/** Begins a fault of `ms`, and returns what ends it, if anything must. */
type Fault = (instance: Instance, ms: number) => (() => void) | undefined;

function stopDaemon(host: Host | undefined): () => void {
  host?.stopDaemon();
  return () => host?.startDaemon();
}

function setUntilEnd<T extends object>(objects: T[], during: Partial<T>, after: Partial<T>): () => void {
  for (const one of objects) Object.assign(one, during);
  return () => {
    for (const one of objects) Object.assign(one, after);
  };
}

function isolate({ net, hosts }: World, id: string): () => void {
  const links = ['store', ...hosts.map((host) => host.id)].flatMap((other) => [`${id}>${other}`, `${other}>${id}`]);
  for (const link of links) net.blocked.add(link);
  return () => {
    for (const link of links) net.blocked.delete(link);
  };
}

/** claudecluster's own update: a drain, then a trial with a new daemon as soon as no deployment holds the host. */
function updateDaemon(host: Host): void {
  const { world } = host;
  if (host.ownUpdate !== null) return;
  const trial = `/${host.id}/trial.json`;
  const activate = (): void => {
    if (!host.daemon?.isConnected() || host.daemon.node.heldBy() !== null || host.disks.some(({ full }) => full)) {
      world.finishAfter(300, activate);
      return;
    }
    const other = host.instances.find(({ checker }) => checker.isDisrupted());
    if (other !== undefined)
      world.violate('one disruption', `claudecluster is updated during a disruption of ${other.name}`);
    world.trace.line(`${host.id} puts claudecluster on trial`);
    host.ownUpdate = 'trial';
    writeFileSync(trial, '{}');
    host.disks[0]?.syncAll();
    world.finishAfter(300, stopDaemon(host));
    world.finishAfter(world.random.int(1_000, 5_000), () => {
      if (existsSync(trial)) unlinkSync(trial);
      host.disks[0]?.syncAll();
      host.ownUpdate = null;
    });
  };
  host.ownUpdate = 'drain';
  world.finishAfter(world.random.int(0, 500), activate);
}

const faults: Record<string, Fault> = {
  'leader killed': ({ world }) => stopDaemon(world.leader?.host),
  'leader frozen': ({ world }, ms) => void world.leader?.freeze(ms),
  'daemon stopped': ({ host }) => stopDaemon(host),
  'daemon frozen': ({ host }, ms) => void host.daemon?.freeze(ms),
  reboot: ({ host }) => void host.reboot('orderly'),
  'power cut': ({ host }) => void host.reboot('power cut'),
  'power cut between writes': ({ host, world }) =>
    setUntilEnd([host], { cutInWrites: world.random.int(1, 60) }, { cutInWrites: 0 }),
  partition: ({ world, host }) => isolate(world, world.random.chance(0.7) ? host.id : 'store'),
  'lost calls': ({ world }) =>
    setUntilEnd(
      [world.net],
      { loss: 0.1, doubling: 0.2, delay: 0.1, delayMs: 4_000 },
      { loss: 0, doubling: 0, delay: 0 },
    ),
  'late call': ({ world }, ms) => {
    world.net.onCommand = () => {
      world.finishAfter(ms + 500);
      return world.random.chance(0.4) ? { byMs: ms, againMs: [] } : { byMs: 0, againMs: [ms] };
    };
    return undefined;
  },
  'disk full': ({ host }) => setUntilEnd(host.disks, { full: true }, { full: false }),
  'port taken': (instance) => setUntilEnd([instance], { portWanted: true }, { portWanted: false }),
  'missing variable': (instance) => setUntilEnd([instance], { lacksVariable: true }, { lacksVariable: false }),
  'stop by hand': (instance) => {
    instance.manually('stop');
    return () => instance.manually('start');
  },
  'restart by hand': (instance) => void instance.manually('restart'),
  outage: ({ world, service }) => {
    world.outages.add(service);
    return () => world.outages.delete(service);
  },
  'own update': ({ host }) => void updateDaemon(host),
};

const frequent = ['power cut between writes', 'late call'];
const choices = Object.keys(faults).flatMap((one) => (frequent.includes(one) ? [one, one] : [one]));
const aims: Moment[][] = [
  ['inspect', 'stage', 'hold'],
  ['hold'],
  ['activate', 'operate'],
  ['activate', 'operate'],
  ['start', 'operate'],
  ['healthy', 'rollback'],
  ['commit', 'rollback', 'remove'],
];

/** The moments that only a feature has, each with the faults that matter most there. */
function featureAims({ features }: World): [Moment[], string[]][] {
  const found: [Moment[], string[]][] = [];
  if (features.balancer !== null)
    found.push([
      ['draining', 'lastResort'],
      ['leader killed', 'daemon stopped', 'outage'],
    ]);
  if (features.jobs)
    found.push(
      [['startJob'], ['late call', 'leader killed', 'power cut between writes']],
      [['job runs'], ['power cut', 'reboot']],
    );
  if (features.secrets)
    found.push([
      ['storeSecrets', 'shareSecrets', 'commit'],
      ['power cut between writes', 'partition'],
    ]);
  // The host misses the change, and has to catch up.
  if (features.secrets) found.push([['hostKey'], ['daemon stopped', 'reboot']]);
  return found;
}

function pickFault(world: World): { name: string; aim: Moment[]; skips: number } {
  const { random, hosts } = world;
  const special = featureAims(world);
  const name = random.pick(choices);
  if (special.length === 0 || random.chance(0.5))
    return { name, aim: random.pick(aims), skips: random.chance(0.5) ? 0 : random.int(0, hosts.length - 1) };
  const [aim, names] = random.pick(special);
  return { name: random.chance(0.6) ? random.pick(names) : name, aim, skips: Number(random.chance(0.25)) };
}

export function planFaults(world: World): void {
  const { random, hosts } = world;
  for (let left = random.pick([0, 1, 1, 1, 2, 2, 2]); left > 0; left -= 1) {
    const { name, aim, skips } = pickFault(world);
    const begin = required(faults[name], name);
    let skipped = skips;
    // A few faults outlast the deadlines of the trial and of the leader.
    const ms = random.chance(0.04) ? random.int(20_000, 75_000) : random.int(100, 5_000);
    const hit = (instance: Instance): void => {
      world.hasNoFaults = false;
      world.hadFault = true;
      world.count(`fault: ${name}`);
      world.trace.line(`fault: ${name} at ${instance.name} for ${ms} ms`);
      const end = begin(instance, ms);
      if (end !== undefined || name.endsWith('frozen')) world.finishAfter(ms, end);
    };
    world.onMoment.push((moment, instance) => {
      if (!aim.includes(moment) || skipped-- !== 0) return;
      const target = random.chance(0.8) ? instance : random.pick(hosts).instance(instance.service);
      if (name === 'late call') hit(target);
      else world.finishAfter(random.int(0, random.pick([0, 30, 30, 600])), () => hit(target));
    });
  }
}
