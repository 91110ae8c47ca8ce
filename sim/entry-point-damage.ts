/**
 * A fault in a few seeds: the entry point of a node's committed release is damaged, and its daemon exits. The guard can
 * recover only if another committed release is intact. The other case needs an operator and is not simulated.
 */
import { committedHere } from '../src/release/committed.ts';
import { cannotStart, damaged, linked, truncatedEntryPoint } from './world/release-trees.ts';
import { endProc, nobody } from './world/scheduler.ts';
import type { Host, World } from './world/types.ts';

/** How often the fault polls for an idle node before it gives up. */
const maxPolls = 20;

export function planEntryPointDamage(world: World): void {
  const random = world.random.fork('rot at rest');
  if (!random.chance(0.12)) return;
  const atMs = random.int(2_500, world.faultsEndMs - 3_000);
  const host = random.pick(world.hosts);
  // On probation the failed starts cause a rollback, which must not quarantine the release (P10).
  const onProbation = random.chance(0.5);
  world.sched.after(nobody, atMs, () => wait(world, host, onProbation, maxPolls));
}

function wait(world: World, host: Host, onProbation: boolean, left: number): void {
  if (left === 0 || world.sched.now() >= world.faultsEndMs) return;
  if (!damageEntryPoint(world, host, onProbation)) {
    world.sched.after(nobody, 500, () => wait(world, host, onProbation, left - 1));
  }
}

function damageEntryPoint(world: World, host: Host, onProbation: boolean): boolean {
  const { daemon, disk } = host;
  const busy = ['/trial.json', '/trial.ending.json', '/probation.ending.json', '/dist.bak'];
  if (daemon === null || busy.some((name) => disk.find(name) !== null)) return false;
  if (onProbation !== (disk.find('/probation.json') !== null)) return false;
  const commandRuns = [...host.procs.values()].some((proc) => !proc.dead && proc.name.endsWith('/verb'));
  const { release } = daemon;
  if (commandRuns || !linked(host).includes(release) || damaged(host, release) !== null) return false;
  const others = committedHere(host.base).filter((hash) => hash !== release && damaged(host, hash) === null);
  const file = disk.find(`/releases/${release}/index.js`);
  if (others.length === 0 || file?.kind !== 'file') return false;
  file.text = truncatedEntryPoint;
  file.synced = truncatedEntryPoint;
  disk.version += 1;
  host.rotten.set(release, world.sched.now());
  host.lookDue = true;
  world.stats.faults += 1;
  world.trace.line(`fault: ${release.slice(0, 6)} on ${host.id} has a damaged entry point, and its daemon exits`);
  world.checkers.faultHit(host.id);
  endProc(daemon.proc);
  return true;
}

/** True if a release on the host cannot start. No other release may be damaged there. */
export function hasDamagedEntryPoint(host: Host): boolean {
  return [...host.rotten.keys()].some((hash) => cannotStart(host, hash));
}
