/** Puts one run together from its seed: the cluster, its faults, its operators, its checkers. */

import { keys } from '../../src/base/store-keys.ts';
import { defaultOptions, type UpdateOptions } from '../../src/cluster/update/options.ts';
import { createCheckers } from '../checkers/index.ts';
import { planFaults } from '../faults.ts';
import { startMemberChanges } from '../members.ts';
import { forgetBuilds, makeBuild } from './builds.ts';
import type { FsTarget } from './fs-shim.ts';
import { createGroup } from './group.ts';
import { bootHost, createHost, powerCut, provision } from './host.ts';
import { startManualTrials } from './manual-trials.ts';
import { createNetwork } from './network.ts';
import { startOperators } from './operator.ts';
import { createRandom, type Random } from './random.ts';
import { createScheduler, endProc, newProc, nobody } from './scheduler.ts';
import { createStore } from './store.ts';
import { installSystem } from './system.ts';
import { createTrace } from './trace.ts';
import type { Host, Side, Violation, World } from './types.ts';
import { createVersionPlan, type VersionPlan } from './version-plan.ts';

export interface RunResult {
  seed: number;
  hash: string;
  violation: Violation | null;
  events: number;
  virtualMs: number;
  outcomes: Record<string, number>;
  lines: string[];
}

/** Nothing lasts longer than this after the last fault: liveness has its own, tighter bound. */
const longestMs = 900_000;

/** `sides`: this version's, and in a mixed world that of the previous release. */
export function runSeed(seed: number, keepLines: boolean, sides: Side[]): RunResult {
  const world = openWorld(seed, keepLines, sides);
  const done = { value: false };
  const isAlone = planFaults(world);
  tick(world);
  startManualTrials(world);
  if (!isAlone) startMemberChanges(world);
  startOperators(world, () => {
    done.value = true;
  });
  const events = world.sched.run(longestMs, () => done.value || world.violations.length > 0);
  if (world.violations.length === 0) {
    if (!done.value) world.violate('liveness', `not at rest after ${longestMs} ms`);
    world.checkers.atEnd();
  }
  const [violation = null] = world.violations;
  const changed = world.hosts.filter(({ ran }) => ran.size > 1).length;
  if (changed > 0) world.stats.outcomes['changed over'] = changed;
  return {
    seed,
    hash: world.trace.hash(),
    violation,
    events,
    virtualMs: world.sched.now(),
    outcomes: world.stats.outcomes,
    lines: world.trace.lines(),
  };
}

/** Overrides the cluster size and update options that the seed would choose. */
export interface Shape {
  voters: number;
  workers: number;
  /** ms. */
  heartbeatMs: number;
  leaseMs: number;
  asked: Partial<UpdateOptions>;
}

/** Every host has booted, and nothing breaks yet. */
export function openWorld(seed: number, keepLines: boolean, sides: Side[], shape?: Shape): World {
  const versions = createVersionPlan(sides, createRandom(seed).fork('versions'));
  const world = createWorld(seed, keepLines, versions, shape);
  installGlobals(world);
  provisionAll(world, versions);
  for (const host of world.hosts) bootHost(world, host);
  return world;
}

/** Time-based checkers run once a second. */
function tick(world: World): void {
  world.checkers.tick();
  world.sched.after(nobody, 1_000, () => tick(world));
}

function workersOf(random: Random): number {
  const fate = random.next();
  if (fate < 0.72) return 0;
  if (fate < 0.94) return random.int(1, 3);
  return fate < 0.99 ? random.int(4, 8) : random.int(9, 20);
}

function createWorld(seed: number, keepLines: boolean, versions: VersionPlan, given?: Shape): World {
  const random = createRandom(seed);
  const shape = random.fork('shape');
  const timing = random.fork('timing');
  let now = (): number => 0;
  const trace = createTrace(keepLines, () => now());
  const sched = createScheduler(trace);
  now = sched.now;
  const size = { voters: shape.pick([3, 3, 3, 3, 5, 5, 7]), workers: workersOf(shape) };
  const voters = Array.from({ length: given?.voters ?? size.voters }, (_, at) => `n${at + 1}`);
  const workers = Array.from({ length: given?.workers ?? size.workers }, (_, at) => `w${at + 1}`);
  // It joins where an operator wants it (sim/members.ts).
  const spares = given === undefined && !globalThis.simMixed ? [createHost(`n${voters.length + 1}`, 'voter')] : [];
  const hosts = [...voters.map((id) => createHost(id, 'voter')), ...workers.map((id) => createHost(id, 'worker'))];
  const net = createNetwork(sched, random.fork('net'));
  const rates = { writesPerS: shape.pick([20, 200, 800]), catchUpPerS: shape.pick([500, 2_000, 10_000]) };
  const group = createGroup(voters, rates, { sched, random: random.fork('raft'), net, trace });
  const byId = new Map([...hosts, ...spares].map((host) => [host.id, host]));
  const store = createStore({ sched, group, net, isVoter: (id) => byId.get(id)?.role === 'voter' });
  group.onLeader = () => store.refreshLeases();
  group.onVoters = (what, id) => {
    voters.splice(0, voters.length, ...group.members.flatMap((one) => (one.kind === 'voter' ? [one.id] : [])));
    world.checkers.votersChanged(what, id);
  };
  const heartbeatMs = given?.heartbeatMs ?? 500;
  const sides = new Map<string, Side>();
  let lastPid = 100;
  /** The update options that operators set. The leader's version supplies the defaults. */
  const asked: Partial<UpdateOptions> = {
    healthTimeoutMs: 6_000,
    stabilizeTimeoutMs: 5_000,
    trialMs: 21_000,
    drainTimeoutMs: 2_000,
    gateTimeoutMs: 8_000,
    rollbackTimeoutMs: 40_000,
    stageTimeoutMs: 8_000,
    bootsMax: shape.int(1, 3),
    maxLagEntries: shape.pick([100, 1_000]),
    onFailure: shape.pick(['abort', 'revert']),
    maxUnavailableWorkers: shape.pick([1, 1, 2, 3, 5]),
    maxFailedWorkers: shape.pick([0, 0, 1, 2]),
    ...given?.asked,
  };
  const world: World = {
    seed,
    trace,
    sched,
    random: random.fork('ids'),
    timing,
    hosts,
    voters,
    spares,
    changing: '',
    builds: new Map(),
    net,
    group,
    store,
    heartbeatMs,
    leaseMs: given?.leaseMs ?? 3_000,
    asked,
    options: { ...defaultOptions, ...asked },
    checkers: null as never, // Set below, because they need the world.
    violations: [],
    ownFault: '',
    lostUpdates: [],
    faultsEndMs: 0,
    stats: { events: 0, updates: 0, outcomes: {}, faults: 0 },
    violate(promise, text) {
      if (world.violations.length > 0) return;
      world.violations.push({ promise, text, atMs: sched.now() });
      trace.line(`VIOLATION ${promise}: ${text}`);
    },
    ask: () => undefined,
    sideOf(hash) {
      const found = sides.get(hash);
      if (found === undefined) throw new Error(`no version has a build ${hash}`);
      return found;
    },
    newBuild(behaviour, random, side = versions.next()) {
      const build = makeBuild(world.builds.size + 1, behaviour, random, side.protocol);
      world.builds.set(build.hash, build);
      sides.set(build.hash, side);
      return build;
    },
    host(id) {
      const found = byId.get(id);
      if (found === undefined) throw new Error(`no host ${id}`);
      return found;
    },
    newProc(host, name) {
      lastPid += 1;
      const proc = newProc(name, host.id, lastPid);
      host.procs.set(proc.pid, proc);
      return proc;
    },
  };
  world.checkers = createCheckers(world);
  store.onPut = world.checkers.storePut;
  return world;
}

/** Every node runs the first release, and ran an older one before it; a straggler still does. */
function provisionAll(world: World, versions: VersionPlan): void {
  forgetBuilds();
  const first = world.newBuild('good', world.random, versions.first);
  const older = world.newBuild('good', world.random, versions.older);
  const straggler = versions.straggler ? world.random.pick(world.hosts) : null;
  for (const host of world.hosts) {
    provision(world, host, { hash: first.hash, older: older.hash, behind: host === straggler });
  }
  // An installed host has the release of its package.
  for (const host of world.spares) {
    provision(world, host, { hash: first.hash, older: older.hash, behind: false });
    host.gone = true;
  }
  const release = { buildHash: first.hash, previous: older.hash, history: [older.hash], at: '' };
  world.store.put(keys.release, JSON.stringify(release));
}

/** The disk, the processes and the clock that src/ sees instead of Node.js's. */
function installGlobals(world: World): void {
  const { sched } = world;
  const byId = new Map([...world.hosts, ...world.spares].map((host) => [host.id, host]));
  const hostNow = (): Host | undefined => byId.get(sched.actor().hostId);
  const target: Omit<FsTarget, 'proc' | 'procNames'> = {
    diskOf(id) {
      const host = byId.get(id);
      if (host === undefined) throw new Error(`no disk of ${id}`);
      return host.disk;
    },
    nowMs: sched.now,
    before(hostId, change, path) {
      const actor = sched.actor();
      if (actor.dead) throw new Error(`${actor.name} has ended`);
      const host = byId.get(hostId);
      if (host === undefined || host.crashIn === null || actor === nobody) return;
      if (host.crashIn.namesOnly && !(change === 'fsync' && (path === '/' || path === '/releases'))) return;
      host.crashIn.changes -= 1;
      if (host.crashIn.changes > 0) return;
      const { power } = host.crashIn;
      host.crashIn = null;
      world.trace.line(
        `${hostId}: ${power ? 'power cut' : `${actor.name} ends`} before ${change} ${path.slice(0, 24)}`,
      );
      if (power) powerCut(world, host);
      else endProc(actor);
      throw new Error(`${actor.name} has ended`);
    },
    afterChange(hostId, change, path) {
      const host = byId.get(hostId);
      if (host === undefined || sched.actor() === nobody) return;
      world.checkers.diskChanged(host, change, path);
    },
  };
  installSystem(target, hostNow);
}
