/** Reboots in the world of services: with a load balancer, members of a quorum, and a deployment that begins meanwhile. */
import { quorumCheck } from '../../src/cluster/quorum-check.ts';
import { askEveryMs } from '../services/balancer.ts';
import { defaults } from '../services/check-rotation.ts';
import { findPending } from '../services/convergence.ts';
import { faultNamed } from '../services/faults.ts';
import { type Features, noFeatures } from '../services/features.ts';
import { everywhere, newRelease, provision, send } from '../services/story.ts';
import type { Daemon, Instance, World } from '../services/types.ts';
import { SimWorld } from '../services/world.ts';
import { clockOf } from '../world/ports.ts';
import { createRandom, type Random } from '../world/random.ts';
import type { Cluster, Fault, Leader, Machines } from './types.ts';
import { externalRaft, startUpdater } from './updater.ts';

const hostFaults = ['leader killed', 'leader frozen', 'daemon stopped', 'partition', 'lost calls', 'host off'];
const memberFaults = ['member lags', 'member objects', 'status hangs', 'status fails', 'election'];
/** The pause between two health checks of a failing instance, and the way of the result to the leader. */
const noticeMs = 2_500;

function pickFeatures(random: Random): Features {
  const quorum = random.chance(0.5) ? random.pick([1, 2, 3, 3, 3, 3, 3, 5]) : 0;
  if (quorum === 0 && random.chance(0.15)) return { ...noFeatures, domains: true };
  const times = random.chance(0.15) ? {} : { drainMs: random.pick([800, 2_000]), settleMs: random.pick([0, 6_000]) };
  return { ...noFeatures, quorum, balancer: quorum === 0 || random.chance(0.3) ? times : null };
}

export function openServices(seed: number, keepLines: boolean, machines: Machines): Cluster {
  const random = createRandom(seed, 'reboots of services');
  const features = pickFeatures(random);
  const size = { hosts: features.quorum || random.pick([1, 2, 2, 2, 3, 4]), services: random.chance(0.15) ? 2 : 1 };
  const world: World = new SimWorld(seed, keepLines, { ...size, features });
  const { hosts, services } = world;
  const leaders = new WeakMap<Daemon, Leader>();
  // To a deployment, a host that reboots is a fault.
  machines.onMoment.push((moment, id) => moment !== 'inspect' && world.impact.hit(world.host(id), 'reboot'));
  world.rebootHostOf = (host, proc) => {
    const deps = { store: world.store.port(proc, false), raft: externalRaft, clock: clockOf(world, host, proc) };
    return { ...machines.portOf(host.id), quorumCheck: (asked) => quorumCheck(deps, host.id, asked) };
  };
  for (const name of services)
    provision(world, newRelease(world, name, 'v1', everywhere, null), newRelease(world, name, 'v2', everywhere, null));
  for (const host of hosts) {
    host.boot();
    host.startDaemon();
  }
  if (features.domains) world.traffic.start();
  if (random.chance(0.35)) planDeployment(world, machines);
  /** The instances that have been unhealthy before their host's reboot, and so need not return. */
  const excused = new Set<Instance>();
  return {
    world,
    hostIds: hosts.map(({ id }) => id),
    outcomes: world.outcomes,
    faults: [...hostFaults, 'process killed', ...(features.quorum > 0 ? memberFaults : [])].map(
      (name): [string, Fault] => [name, (id, ms) => faultNamed(name)(random.pick(world.host(id).instances), ms)],
    ),
    lastVote: ['hold', (id, ms) => takeOthersAway(random.pick(world.host(id).instances), ms)],
    violation: () => world.violation,
    leader: () => (world.leader && leaders.get(world.leader)) ?? null,
    bootIdOf: (id) => (world.host(id).isUp ? world.host(id).bootId : null),
    canSpare: () => hosts.length > 1,
    isHealthy(id) {
      const { daemon, instances } = world.host(id);
      return daemon !== null && instances.every((one) => excused.has(one) || isHealthy(one));
    },
    accepted(id) {
      for (const one of world.host(id).instances) {
        // After a fault, the leader may not have seen a new process pass a check yet.
        const isNew = !machines.isCalm && (one.app?.listensAtMs ?? 0) > 1_000;
        if (isNew || !isHealthy(one)) excused.add(one);
        else checkDeparture(one, machines);
      }
    },
    shutDown(id) {
      const host = world.host(id);
      const keepsQuorum = features.quorum > 2 && ![...world.checker.requests.values()].some((one) => one.options);
      for (const one of host.instances) {
        if (one.checker.trial !== null) world.violate('one disruption', `${id} reboots while ${one.name} is on trial`);
        if (keepsQuorum && one.app?.release.spec.quorum) world.members.stops(one, one.app);
      }
      host.isGone = true;
      host.reboot('orderly');
      return () => {
        host.isGone = false;
        for (const disk of host.disks) disk.syncAll();
        world.trace.line(`${id} boots`);
        host.boot();
        world.finishAfter(random.pick([0, 300, 2_500]), () => host.startDaemon());
      };
    },
    hinder: (id) => faultNamed('port taken')(random.pick(world.host(id).instances), 0),
    tick() {
      world.tick();
      // The story's late commands can reach any host.
      if (!machines.isCalm) for (const host of hosts) world.impact.hit(host, 'late call');
      const { leader } = world;
      if (leader !== null && !leaders.has(leader)) leaders.set(leader, startUpdater(leader, machines));
    },
    findPending: () => findPending(world),
  };
}

function takeOthersAway(instance: Instance, ms: number): () => void {
  const { world, service } = instance;
  const others = world.instancesOf(service).filter((one) => one !== instance);
  const begin = faultNamed(world.random.pick(['host off', 'host off', 'member lags', 'status fails']));
  const ends = others.slice(others.length / 2).map((one) => begin(one, ms));
  return () => {
    for (const end of ends) end?.();
  };
}

function planDeployment(world: World, machines: Machines): void {
  const { random } = world;
  const [service, wanted] = [random.pick(world.services), random.pick(['inspect', 'hold', 'reboot', 'boots'])];
  let skips = random.int(0, world.hosts.length - 1);
  machines.onMoment.push((moment) => {
    if (moment !== wanted || skips-- !== 0) return;
    // A new quorum of two would be downtime that the operator has not accepted, and so end the reboot.
    if (world.features.quorum === 2 && !world.release(world.definition(service)?.current ?? '').spec.quorum) return;
    const { hash: release } = newRelease(world, service, 'v3', everywhere, random.chance(0.2) ? 'crashes' : null);
    world.unfinished += 1;
    world.after(random.pick([0, 0, 700]), async () => {
      await send(world, { service, by: 'user', isOperator: true, action: 'deploy', release });
      world.unfinished -= 1;
    });
  });
}

function isHealthy(instance: Instance): boolean {
  const quorum = instance.app?.release.spec.quorum && instance.world.quorums.get(instance.service);
  const member = quorum?.memberOf(instance);
  return instance.illness() === '' && (member === undefined || quorum?.counts(member) === true);
}

/** Without faults, the reboot of this instance's host loses no request and causes no election. */
function checkDeparture(instance: Instance, machines: Machines): void {
  const { world, name, service, app } = instance;
  const quorum = app?.release.spec.quorum && world.quorums.get(service);
  const others = world.instancesOf(service).filter((one) => one !== instance);
  const running = world.checker.running.get(service);
  if (running !== undefined && world.wallMs() - Date.parse(running.startedAt) > 500)
    machines.violateIfCalm('other work', `the host of ${name} reboots during ${running.id}`);
  if (others.length === 0) return;
  if (quorum?.stepDown === 'works' && quorum.leader?.instance === instance)
    machines.violateIfCalm('hand-over', `the host of ${name} reboots while it leads its service`);
  if (world.features.balancer === null) return;
  const { drainMs, settleMs } = { ...defaults, ...world.features.balancer };
  const { outMs } = world.rotation.timesOf(instance);
  world.count('drained');
  const times = others.map((one) => world.rotation.timesOf(one));
  const serving = times.filter(({ servesMs }) => servesMs >= 0);
  if (serving.length > 0 && serving.every(({ staysMs, illMs }) => Math.max(staysMs, illMs) < noticeMs)) {
    world.exempt('drain', 'the last resort has recovered since its last health check');
    return;
  }
  if (outMs < drainMs)
    machines.violateIfCalm('drain', `the host of ${name} reboots ${outMs} ms after it was in rotation`);
  const wantedMs = settleMs + drainMs - 2 * askEveryMs;
  if (times.some(({ servesMs }) => servesMs >= wantedMs)) return;
  if (times.some(({ servesMs, staysMs }) => servesMs >= 0 && staysMs >= wantedMs))
    world.exempt('settle', 'the other hosts failed for a moment between two health checks');
  else machines.violateIfCalm('settle', `${name} has left the rotation before another host had settled in it`);
}
