/** Up to three faults for each seed, each aimed at a phase of a move or at one of its commands. Every fault ends. */
import { readInstalled } from '../../src/guard/trial/trial-view.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { faultNamed } from '../services/faults.ts';
import type { Moment } from '../services/moments.ts';
import type { Instance } from '../services/types.ts';
import { hasSealFile } from './data.ts';
import type { SimMoves } from './moves.ts';

/** Copies of the host's earlier commands arrive now. A connection ends with its daemon, so none reaches the next one. */
function repeatCommands({ world, commands }: SimMoves, { host }: Instance): void {
  for (const { daemon, service, command, request } of commands) {
    if (daemon !== host.daemon || world.random.chance(0.3)) continue;
    world.sched.after(daemon.proc, world.random.int(0, world.random.pick([50, 300])), () =>
      daemon.node
        .call(service, command, request as never)
        .catch((thrown: unknown) => world.checker.failed(`a repeated ${command} ${service}@${host.id}`, thrown)),
    );
  }
}

/** The service manager starts a unit although its guard has failed, so only the unit's own condition protects the data. */
function startWithoutGuard(moves: SimMoves, instance: Instance): void {
  const { host, base } = instance;
  const hasRelease = host.isUp && instance.exists() && (readInstalled(base) ?? emptyRelease) !== emptyRelease;
  if (hasRelease && !hasSealFile(instance)) moves.starts(instance, 'a unit without its guard');
}

const ownFaults: Record<string, (moves: SimMoves, instance: Instance) => void> = {
  'repeated commands': repeatCommands,
  'guard fails': startWithoutGuard,
  'restart by hand': (_moves, instance) => instance.manually('restart'),
};

const names = [
  ...['leader killed', 'leader killed', 'leader frozen', 'daemon stopped', 'daemon frozen', 'own update'],
  ...['reboot', 'power cut', 'power cut between writes', 'power cut between writes', 'host off', 'node removed'],
  ...['partition', 'no quorum', 'lost calls', 'late call', 'late call', 'disk full', 'disk full'],
  ...['repeated commands', 'repeated commands', 'repeated commands', 'guard fails', 'guard fails', 'restart by hand'],
];

const aims: Moment[][] = [
  ['move copying'],
  ['move stopping'],
  ['move sealing'],
  ['seal'],
  ['last pass ends'],
  ['move swapping'],
  ['move starting'],
  ['start', 'healthy'],
  ['move reverting', 'move moved', 'move unhealthy'],
  ['unseal', 'move moved'],
  ['move failed', 'move moved'],
];

export function beginFault(moves: SimMoves, name: string, instance: Instance, ms: number): void {
  const { world } = moves;
  if (instance.host.isGone) return;
  moves.hasHadFault = true;
  world.count(`fault: ${name}`);
  world.trace.line(`fault: ${name} at ${instance.name} for ${ms} ms`);
  const own = ownFaults[name];
  if (own !== undefined) {
    world.impact.hit(instance.host, name);
    own(moves, instance);
    return void world.finishAfter(500);
  }
  const end = faultNamed(name)(instance, ms);
  if (end !== undefined || name.endsWith('frozen')) world.finishAfter(ms, end);
}

/** The seal's commands are repeated when they would do most harm: after a seal was lifted, and after each switch. */
function planRepetitions(moves: SimMoves): void {
  const { world } = moves;
  world.onMoment.push((moment, { service }) => {
    if (moment !== 'unseal' && moment !== 'move swapping') return;
    for (const one of world.instancesOf(service)) beginFault(moves, 'repeated commands', one, 0);
  });
}

/** The source cannot start while its move is reverted. */
function planFullSource(moves: SimMoves): void {
  const { world } = moves;
  let isDue = true;
  world.onMoment.push((moment, instance) => {
    if (!isDue || moment !== 'unseal' || world.definition(instance.service)?.move?.latest.phase !== 'reverting') return;
    isDue = false;
    beginFault(moves, 'disk full', instance, 3_000);
  });
}

/** The leader loses its lease during a move, and wins the next election. Its attempt of the earlier epoch still runs. */
function planReelection(moves: SimMoves, aim: Moment[]): void {
  const { world } = moves;
  let isDue = true;
  world.onMoment.push((moment) => {
    if (!isDue || !aim.includes(moment)) return;
    isDue = false;
    world.finishAfter(0, () => {
      const host = world.leader?.host;
      if (host === undefined) return;
      moves.hasHadFault = true;
      world.count('fault: leader elected again');
      world.impact.hit(host, 'leader frozen');
      world.elect([host]);
    });
  });
}

export function planMoveFaults(moves: SimMoves): void {
  const { world } = moves;
  const { random } = world;
  if (moves.repeatsCommands) planRepetitions(moves);
  else if (random.fork('full source').chance(0.1)) planFullSource(moves);
  const reelection = random.fork('reelection');
  if (reelection.chance(0.05)) planReelection(moves, reelection.pick(aims));
  for (let left = random.pick([0, 0, 1, 1, 2, 2, 3, 3]); left > 0; left -= 1) {
    const name = random.pick(names);
    const aim = random.pick(aims);
    // A later move meets what an earlier one has left.
    let skips = Number(random.chance(name === 'repeated commands' ? 0.5 : 0.25));
    const ms = random.chance(0.2) ? random.int(12_000, 75_000) : random.int(100, 5_000);
    world.onMoment.push((moment, instance) => {
      if (!aim.includes(moment) || skips-- !== 0) return;
      // A late call must hit the command that follows at once.
      const afterMs = name === 'late call' && random.chance(0.5) ? null : random.int(0, random.pick([0, 30, 300, 900]));
      if (afterMs === null) beginFault(moves, name, instance, ms);
      else world.finishAfter(afterMs, () => beginFault(moves, name, instance, ms));
    });
  }
}
