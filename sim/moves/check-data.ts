/** Lets everything that runs write, and checks the data and the order of each move. It reads the hosts and the store. */
import { keys } from '../../src/base/store-keys.ts';
import type { Definition } from '../../src/deploy/model/definition.ts';
import type { Move } from '../../src/deploy/snapshots/move/state.ts';
import { releaseOfData } from '../../src/guard/service/data/unstarted.ts';
import { readSeal } from '../../src/guard/service/start/seal.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import type { Instance, World } from '../services/types.ts';
import { readBack } from '../world/texts.ts';
import { findWriter, firstWrite, hasSealFile, type SimData } from './data.ts';

/** The instance that the definition names. There is none after the removal of the service or of its host. */
export function homeOf(world: World, service: string): Instance | undefined {
  const definition = world.definition(service);
  if (definition?.removedAt !== null) return undefined;
  return world.instancesOf(service).find(({ host }) => matchesPlacement(definition.hosts, host.asMember()));
}

export class SimDataChecker {
  /** The ids of the moves for which the user has accepted a loss. */
  readonly consented = new Set<string>();
  private readonly world: World;
  private readonly data: SimData;
  /** By service. */
  private readonly latest = new Map<string, Move>();
  /** The ids of the moves that have switched, and of those whose abort the leader has confirmed. */
  private readonly aborted = new Set<string>();
  private readonly switched = new Set<string>();
  /** The former hosts, each with the writes that had been acknowledged when the service left it. */
  private readonly left = new Map<Instance, number[]>();

  constructor(world: World, data: SimData) {
    this.world = world;
    this.data = data;
    const { onPut } = world.store;
    world.store.onPut = (key, value, before) => {
      onPut?.(key, value, before);
      if (key.startsWith(keys.definitions)) this.stored(readBack(value) as Definition);
    };
  }

  hasLeft(instance: Instance): boolean {
    return this.left.has(instance);
  }

  starts(instance: Instance, what: string): void {
    const { world, data } = this;
    const { name, service } = instance;
    const missing = data.countMissing(service, data.on(instance).state);
    if (this.left.has(instance)) world.violate('old copy', `${name} starts ${what} after the switch`);
    if (hasSealFile(instance)) world.violate('seal', `${name} starts ${what} although it is sealed`);
    if (missing > 0) world.violate('no lost write', `${name} starts ${what} on data that lacks ${missing} writes`);
    this.writes(instance, what);
  }

  tick(): void {
    for (const instance of this.world.hosts.flatMap(({ instances }) => instances)) {
      const writer = findWriter(instance);
      if (writer !== undefined) this.writes(instance, writer);
    }
  }

  /** Only the service's host may have its data without a seal, and only while no switch can follow. */
  unsealed(instance: Instance): void {
    const { world, data } = this;
    const { name, service, base } = instance;
    const { state } = data.on(instance);
    world.trace.line(`${name} loses its seal`);
    if (instance !== homeOf(world, service)) {
      if (state.has(firstWrite)) world.violate('old copy', `${name} loses its seal, and still has its old data`);
      else if (releaseOfData(base).release !== emptyRelease)
        world.violate('old copy', `${name} loses its seal, and could still start`);
    } else if (this.latest.get(service)?.phase === 'sealing') {
      world.violate('seal', `${name} loses its seal while the move can still switch`);
    } else if (data.countMissing(service, state) > 0) {
      world.violate('seal', `${name} loses its seal before it has the data`);
    }
  }

  confirmsAbort(id: string): void {
    this.aborted.add(id);
    if (this.switched.has(id)) this.world.violate('abort', `the leader confirms the abort of ${id} after its switch`);
  }

  /** Returns which data is not where the definition says, or ''. */
  findPending(service: string): string {
    const { world, data } = this;
    const home = homeOf(world, service);
    if (home === undefined) return '';
    const missing = data.countMissing(service, data.on(home).state);
    if (missing > 0) return `${home.name} lacks ${missing} acknowledged writes`;
    if (hasSealFile(home)) return `${home.name} is still sealed`;
    const holder = world.instancesOf(service).find((one) => one !== home && data.on(one).state.has(firstWrite));
    return holder === undefined ? '' : `${holder.name} has not put its old data aside`;
  }

  private writes(instance: Instance, what: string): void {
    const { world } = this;
    const other = world.instancesOf(instance.service).find((one) => one !== instance && findWriter(one));
    if (other) world.violate('one writable copy', `${what} writes on ${instance.name}, and so does ${other.name}`);
    this.data.write(instance);
  }

  private stored({ name: service, move: moves }: Definition): void {
    const { world } = this;
    const move = moves?.latest;
    const before = this.latest.get(service);
    if (move === undefined || (move.id === before?.id && move.phase === before.phase)) return;
    this.latest.set(service, move);
    world.trace.line(`${service}: the move from ${move.from} to ${move.to} is in phase ${move.phase}. ${move.why}`);
    world.count(`move ${move.phase}`);
    const source = world.host(move.from).instance(service);
    const target = world.host(move.to).instance(service);
    if (move.phase === 'stopping') this.requirePrepared(target);
    if (move.phase === 'swapping') this.switches(move, source, target);
    if (move.phase === 'reverting' && this.switched.has(move.id))
      world.violate('abort', `the move of ${service} is reverted after its switch`);
    world.reach(`move ${move.phase}`, world.random.pick([source, target]));
  }

  private requirePrepared(target: Instance): void {
    const { world, data } = this;
    const { current, domains } = world.definition(target.service) ?? {};
    const { state, partial, obstacle } = data.on(target);
    const violate = (why: string): void => world.violate('target first', `the source stops, but ${target.name} ${why}`);
    if (obstacle !== null) violate(`has ${obstacle}`);
    if (state.size > 0) violate('has other data');
    if (partial === null) violate('has had no hot pass');
    if (!target.has(current ?? '')) violate('lacks the release');
    if (domains !== undefined && target.proxy.site === null) violate('has no site');
  }

  private switches({ id, usesOldCopy }: Move, source: Instance, target: Instance): void {
    const { world, data } = this;
    const { service } = source;
    this.switched.add(id);
    if (this.aborted.has(id)) world.violate('abort', `${service} switches after a confirmed abort`);
    if (usesOldCopy) {
      const isAccepted = this.consented.has(id) && !world.hosts.includes(source.host);
      const text = `${service} switches to the old copy of ${target.name}`;
      world.violate('no lost write', text, isAccepted && 'the user has accepted the loss of a removed host');
      data.acknowledged.set(service, this.left.get(target) ?? [firstWrite]);
    } else {
      const missing = data.countMissing(service, data.on(target).aside.get(id)?.directory);
      if (missing > 0) world.violate('no lost write', `${service} switches to a copy that lacks ${missing} writes`);
      if (readSeal(source.base)?.move !== id) world.violate('seal', `${service} switches without a seal on its source`);
    }
    this.left.delete(target);
    this.left.set(source, [...(data.acknowledged.get(service) ?? [])]);
  }
}
