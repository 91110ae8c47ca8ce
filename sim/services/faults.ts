/** Up to three faults for each seed, each aimed at a moment of a deployment or a run. Every fault ends. */
import { keys } from '../../src/base/store-keys.ts';
import { generationOfEpoch } from '../../src/cluster/complete-recovery.ts';
import { existsSync, unlinkSync, writeFileSync } from '../world/fs-shim.ts';
import type { Moment } from './moments.ts';
import { changeTier } from './story.ts';
import { type Host, type Instance, required, type Trouble, type World } from './types.ts';

/** Begins a fault of `ms`, and returns what ends it, if anything must. */
type Fault = (instance: Instance, ms: number) => (() => void) | undefined;

function stopDaemon(host: Host | undefined): () => void {
  host?.world.impact.hit(host, 'daemon stopped');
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

/** `nodes remove`, some time after the host has gone off for good. */
function removeNode(host: Host): (() => void) | undefined {
  const { world } = host;
  const { hosts, store } = world;
  const otherVoters = hosts.filter((one) => one !== host && one.role === 'voter' && one.isUp);
  if (!host.isUp || otherVoters.length === 0 || host.ownUpdate !== null) return undefined;
  host.isGone = true;
  host.reboot('power cut');
  return () => {
    world.trace.line(`${host.id} is removed`);
    hosts.splice(hosts.indexOf(host), 1);
    for (const key of [keys.member, keys.labelsOf, keys.hostKey]) store.remove(key(host.id));
  };
}

/**
 * `recover`, with a backup from the beginning of the fault. The checkers of deployments cannot go back in time, so the
 * recovery waits until none runs, and loses nothing if one has run since the backup.
 */
function recover({ world, host }: Instance): () => void {
  const { store, checker } = world;
  const backup = new Map(store.kvs);
  const deployments = checker.ended.length;
  const hostCount = world.hosts.length;
  const restoreChecker = world.schedules.backUp();
  // A singleton may move after the backup.
  if (world.features.processes) changeTier(host);
  const restoreStore = (): void => {
    for (const key of store.kvs.keys()) if (!backup.has(key)) store.remove(key);
    for (const [key, { value }] of backup) if (store.get(key)?.value !== value) store.put(key, value);
  };
  const complete = (): void => {
    if (checker.running.size > 0) return void world.finishAfter(500, complete);
    const hasBackup = checker.ended.length === deployments && world.hosts.length === hostCount;
    world.trace.line(`the cluster is recovered from ${hasBackup ? 'a backup' : 'a survivor'}`);
    for (const voter of world.hosts.filter(({ role }) => role === 'voter'))
      world.finishAfter(world.random.int(500, 5_000), stopDaemon(voter));
    if (hasBackup) restoreChecker(restoreStore);
    world.leader = null;
    world.epoch = (generationOfEpoch(world.epoch) + 1) * 1_000_000;
    store.put(keys.epoch, String(world.epoch));
  };
  return complete;
}

/** The wall clock of one host or of all hosts is wrong for a while. */
function jumpClocks({ world, host }: Instance): () => void {
  const { random } = world;
  const hosts = random.pick([[host], [world.leader?.host ?? host], [...world.hosts]]);
  const ms = random.pick([-1, 1]) * random.pick([5_000, 45_000, 100_000, 100_000, 3_600_000]);
  const move = (byMs: number): void => {
    world.trace.line(`the clocks of ${hosts.map(({ id }) => id)} jump by ${byMs} ms`);
    for (const one of hosts) {
      one.wallOffsetMs += byMs;
      world.impact.hit(one, 'clock jump');
    }
  };
  const jump = { byMs: ms, fromMs: world.wallMs(), toMs: Infinity };
  world.clockJumps.push(jump);
  move(ms);
  return () => {
    jump.toMs = world.wallMs();
    move(-ms);
  };
}

function reloadProxy({ instances }: Host, lingersMs: number): void {
  for (const { load } of instances) load.reload(lingersMs);
}

const afflict =
  (trouble: Trouble): Fault =>
  (instance) =>
    instance.world.quorums.get(instance.service)?.afflict(instance, trouble);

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
    world.net.onCommand = (_, to) => {
      world.impact.hit(world.host(to), 'late call', ms);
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

/** Only the seeds with some features have these. */
const furtherFaults: Record<string, Fault> = {
  'host off': ({ host }, ms) => void host.reboot('power cut', ms),
  'no quorum': ({ world }) => isolate(world, 'store'),
  'node removed': ({ host }) => removeNode(host),
  recovery: recover,
  'clock jump': jumpClocks,
  'labels changed': ({ host }) => void changeTier(host),
  'replica killed': ({ world, replicas }) => void replicas.crash(world.random.pick(['worker.1', 'beat.1'])),
  'proxy reloaded': ({ host }, ms) => void reloadProxy(host, ms),
  'proxy restarted': ({ host }) => void reloadProxy(host, 0),
  'watcher restarted': (instance) => void instance.restartWatcher(),
  'dependency down': ({ world, service }) => world.errors.dependencyDown(service),
  'database down': ({ surroundings }) => surroundings.stopDatabase(),
  'memory short': ({ surroundings }) => surroundings.limitMemory(),
  'member lags': afflict('lags'),
  'member objects': afflict('objects'),
  'status hangs': afflict('status hangs'),
  'status fails': afflict('status fails'),
  'process killed': ({ world, web, app, checker }) => {
    if (app !== null && checker.trial !== null) world.checker.mistaken.set(app.release.hash, 'a process was killed');
    return void web.crash();
  },
  // The leader takes 30 s without a quorum for an outage.
  election: ({ world, service }, ms) => {
    world.quorums.get(service)?.holdElection(Math.min(ms, 20_000));
    return () => {};
  },
  'no daemons': ({ world }) => {
    const starts = world.hosts.map(stopDaemon);
    return () => {
      for (const start of starts) start();
    };
  },
};

/** These affect every host of their service. */
const serviceFaults = ['dependency down', 'election'];
/** These leave their hosts within reach while they last. */
const hiddenFaults = [
  ...serviceFaults,
  'database down',
  'memory short',
  'member lags',
  'member objects',
  'status hangs',
  'status fails',
];

/** Returns the fault, which also records the hosts that it affects. */
export const faultNamed =
  (name: string): Fault =>
  (instance, ms) => {
    const { world, service } = instance;
    const aimed = (name.startsWith('leader') && world.leader?.host) || instance.host;
    const others = serviceFaults.includes(name) ? world.hosts.filter((one) => one.instance(service).exists()) : [];
    for (const host of [aimed, ...others]) world.impact.hit(host, name, hiddenFaults.includes(name) ? ms : 0);
    const end = required(faults[name] ?? furtherFaults[name], name)(instance, ms);
    world.impact.observe();
    return end;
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
  if (features.snapshots)
    found.push([
      ['shareSnapshotKeys', 'snapshotTask'],
      ['late call', 'leader killed', 'power cut'],
    ]);
  if (features.localCopies) found.push([['snapshotTask'], ['late call', 'leader killed', 'power cut']]);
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
  if (features.processes)
    found.push(
      [['at rest'], ['labels changed', 'labels changed', 'recovery', 'node removed']],
      [['at rest'], ['labels changed', 'recovery']],
      [['singleton starts'], ['labels changed', 'labels changed', 'node removed', 'recovery', 'partition']],
      [
        ['singleton stops', 'assign'],
        ['late call', 'leader killed', 'power cut between writes', 'disk full'],
      ],
      [
        ['start', 'activate'],
        ['labels changed', 'replica killed', 'daemon stopped'],
      ],
    );
  if (features.domains)
    found.push(
      [
        ['startBeside', 'starts beside', 'healthy beside'],
        ['late call', 'leader killed', 'daemon stopped', 'reboot', 'power cut between writes'],
      ],
      [
        ['start', 'healthy'],
        ['daemon stopped', 'power cut', 'reboot', 'leader killed'],
      ],
      [
        ['stopBeside', 'site'],
        ['late call', 'leader killed', 'power cut between writes', 'disk full', 'partition'],
      ],
    );
  if (features.sharedTrials)
    found.push(
      [['shared trial'], ['daemon stopped', 'daemon stopped', 'leader killed', 'power cut', 'own update']],
      [['shared trial'], ['daemon stopped', 'own update']],
      [['hold'], ['late call', 'power cut between writes', 'disk full', 'own update']],
    );
  if (features.errors)
    found.push(
      [['gets requests'], ['proxy reloaded', 'proxy restarted', 'watcher restarted']],
      [['gets requests'], ['no daemons', 'no daemons', 'leader killed', 'disk full']],
      [['gets requests', 'activate'], ['dependency down']],
      [
        ['gets requests', 'activate'],
        ['dependency down', 'proxy reloaded'],
      ],
      [['share'], ['late call', 'late call', 'leader killed', 'partition', 'power cut between writes']],
      [['watched'], ['leader killed', 'leader frozen', 'proxy restarted', 'dependency down']],
    );
  if (features.quorum > 0) {
    const losses = ['host off', 'process killed', 'stop by hand', 'member lags', 'partition'];
    const doubts = ['status hangs', 'status fails', 'member objects', 'election'];
    found.push(
      [['request'], [...losses, ...doubts]],
      [['hold'], [...losses, ...doubts]],
      [['hold', 'commit'], losses],
      [
        ['request', 'hold'],
        ['member objects', 'member objects', 'status fails'],
      ],
      [
        ['start', 'operate'],
        [...losses, ...doubts, 'leader killed'],
      ],
      [['stepDown'], ['leader killed', 'late call', 'host off', 'election']],
    );
  }
  if (features.oneWay)
    found.push(
      [
        ['request', 'approval'],
        ['host off', 'daemon stopped', 'partition', 'disk full'],
      ],
      [['floor'], ['leader killed', 'late call', 'power cut between writes', 'disk full']],
      [
        ['start', 'starts beside', 'job runs'],
        ['process killed', 'power cut', 'reboot', 'disk full'],
      ],
    );
  if (features.schedules)
    found.push(
      [['at rest'], ['recovery']],
      [['run runs'], ['partition', 'daemon stopped']],
      [
        ['startRun', 'nearly due'],
        ['late call', 'leader killed', 'leader frozen', 'power cut between writes', 'disk full'],
      ],
      [['run runs'], ['host off', 'partition', 'reboot', 'node removed', 'leader killed']],
      [
        ['nearly due', 'run runs'],
        ['clock jump', 'clock jump', 'no quorum', 'recovery'],
      ],
    );
  return found;
}

interface PlannedFault {
  name: string;
  aim: Moment[];
  skips: number;
  /** It outlasts the deadlines. Default: by chance. */
  isLong?: boolean;
}

/** For the stories `watch` and `brokenMigration`. */
function pickAimedFault({ random, features }: World, name: string): PlannedFault {
  const isLong = random.chance(0.15);
  if (random.chance(0.15)) return { name, aim: random.pick(aims), skips: 0, isLong };
  if (features.brokenMigration) {
    const moment = random.pick(['pages', 'job runs', 'page broken', 'page broken', 'page broken'] as const);
    return { name, aim: [moment], skips: moment === 'job runs' ? 0 : random.pick([0, 0, 1, 6]), isLong };
  }
  if (random.chance(0.25))
    return {
      name: random.pick(['host off', 'daemon stopped', 'missing variable']),
      aim: ['watched'],
      skips: 0,
      isLong: true,
    };
  return { name, aim: [random.pick(['commit', 'watched', 'watch rolls back'] as const)], skips: 0, isLong };
}

function pickSurroundingFault({ random, features }: World): PlannedFault {
  if (random.chance(0.25)) return { name: 'memory short', aim: ['stage'], skips: 0, isLong: random.chance(0.3) };
  const moments: Moment[] = ['startBeside', 'starts beside', 'healthy beside', 'activate', 'start', 'healthy'];
  const aim = features.watch && random.chance(0.6) ? 'watched' : random.pick(moments);
  return { name: 'database down', aim: [aim], skips: 0, isLong: random.chance(0.15) };
}

function pickFault(world: World): PlannedFault {
  const { random, hosts, features } = world;
  const special = featureAims(world);
  const name = random.pick(choices);
  if (features.surroundings && random.chance(0.75)) return pickSurroundingFault(world);
  if (features.watch || features.brokenMigration) return pickAimedFault(world, name);
  if (features.unattendedTrial && random.chance(0.7))
    return { name: 'daemon stopped', aim: ['gets requests'], skips: 0, isLong: true };
  // No other host shows that the previous release serves.
  if (features.errors && hosts.length === 1 && random.chance(0.4))
    return { name: 'process killed', aim: ['hold'], skips: 0 };
  if (
    special.length === 0 ||
    random.chance(features.processes || features.schedules || features.errors || features.quorum > 0 ? 0.25 : 0.5)
  )
    return { name, aim: random.pick(aims), skips: random.chance(0.5) ? 0 : random.int(0, hosts.length - 1) };
  const [aim, names] = random.pick(special);
  return {
    name: random.chance(0.6) ? random.pick(names) : name,
    aim,
    skips: Number(random.chance(0.25) && aim[0] !== 'at rest' && aim[0] !== 'request'),
  };
}

function announceDueTimes(world: World): void {
  const { random, hosts, services } = world;
  const firstMs = 60_000 - (world.wallMs() % 60_000);
  for (const ms of [firstMs, firstMs + 60_000])
    world.after(ms - 100, () => world.reach('nearly due', random.pick(hosts).instance(random.pick(services))));
}

/** The users have finished for the first time. The instance is the one with the singleton, if any runs. */
function announceRest(world: World): void {
  if (world.unfinished > 0 || world.checker.running.size > 0) return void world.after(1_000, () => announceRest(world));
  const instances = world.hosts.flatMap((host) => host.instances);
  world.reach(
    'at rest',
    instances.find(({ replicas }) => replicas.running.has('beat.1')) ?? world.random.pick(instances),
  );
}

export function planFaults(world: World): void {
  const { random, hosts, features } = world;
  if (features.schedules) announceDueTimes(world);
  const hasParts = features.processes || features.schedules;
  if (hasParts) world.after(999, () => announceRest(world));
  // Many promises about deployments and members hold only without faults.
  if ((features.domains || features.quorum > 0) && random.chance(features.domains ? 0.25 : 0.15)) return;
  for (let left = random.pick(hasParts ? [0, 1, 2, 2, 3, 3] : [0, 1, 1, 1, 2, 2, 2]); left > 0; left -= 1) {
    const { name, aim, skips, ...planned } = pickFault(world);
    const begin = faultNamed(name);
    let skipped = skips;
    // A few faults outlast the deadlines of the trial and of the leader.
    const isLong =
      planned.isLong ??
      random.chance(features.schedules ? (name === 'recovery' ? 0.7 : 0.35) : features.quorum > 0 ? 0.15 : 0.04);
    const longestMs = name === 'no quorum' || name === 'host off' ? 200_000 : 75_000;
    const usualMs = name === 'dependency down' ? 25_000 : 5_000;
    const ms = isLong ? random.int(20_000, longestMs) : random.int(100, usualMs);
    const hit = (instance: Instance): void => {
      if (instance.host.isGone) return;
      world.hasNoFaults = false;
      world.count(`fault: ${name}`);
      world.trace.line(`fault: ${name} at ${instance.name} for ${ms} ms`);
      const end = begin(instance, ms);
      if (end !== undefined || name.endsWith('frozen')) world.finishAfter(ms, end);
    };
    world.onMoment.push((moment, instance) => {
      if (!aim.includes(moment) || skipped-- !== 0) return;
      const target = random.chance(features.quorum > 0 ? 0.4 : 0.8)
        ? instance
        : random.pick(hosts).instance(instance.service);
      if (name === 'late call') hit(target);
      else world.finishAfter(random.int(0, random.pick([0, 30, 30, 600])), () => hit(target));
    });
  }
}
