/** Checks which trials share a host, what their failures mean, and that they starve no other disruption. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import { releaseFailureKinds } from '../../src/rollout/record.ts';
import type { InstanceCommands } from '../../src/services/messages.ts';
import { hasProcesses } from '../../src/services/spec.ts';
import { isOverlapping } from './check-overlap.ts';
import { usualBytes } from './surroundings.ts';
import type { Daemon, Instance, SharedChecker, World } from './types.ts';

/** It repeats the product's rule on purpose. */
const reserveBytes = 128 * 2 ** 20;

/** A deployment that has asked a daemon for the hold. */
interface Asker {
  updateId: string;
  daemon: Daemon | null;
  /** Its place among all first requests. */
  order: number;
  sharesHost: boolean;
  isGranted: boolean;
}

const keyOf = (updateId: string, nodeId: string): string => `${updateId} ${nodeId}`;

export class SimSharedChecker implements SharedChecker {
  private readonly world: World;
  /** The ids of the trials that may share their host. */
  private readonly shareable = new Set<string>();
  /** By deployment and host: its trial ran during another one, and it had the hold while another deployment did. */
  private readonly ranTogether = new Set<string>();
  private readonly heldTogether = new Set<string>();
  /** The releases that have failed in a shared trial or were blocked, until their commit. */
  private readonly unproven = new Set<string>();
  private readonly askers = new Map<Instance, Asker>();
  private requests = 0;

  constructor(world: World) {
    this.world = world;
  }

  asked(instance: Instance, request: InstanceCommands['hold']['request'], isGranted: boolean): void {
    if (!request.held) return void this.askers.delete(instance);
    const { updateId, sharesHost = false } = request;
    const { daemon } = instance.host;
    const known = this.askers.get(instance);
    const before = known?.updateId === updateId && known.daemon === daemon ? known : undefined;
    const asker = { updateId, daemon, order: before?.order ?? this.requests++, sharesHost, isGranted };
    this.askers.set(instance, asker);
    if (isGranted && !before?.isGranted) this.granted(instance, asker);
  }

  trialBegins(instance: Instance, trial: Trial): void {
    const { world } = this;
    const { host, name } = instance;
    if (this.mayShare(instance, trial)) this.shareable.add(trial.id);
    const trials = host.instances.flatMap(({ checker }) => checker.trial ?? []);
    if (trials.length < 2) return;
    world.count('shared trial');
    world.reach('shared trial', instance);
    for (const { updateId } of trials) this.ranTogether.add(keyOf(updateId, host.id));
    if (trials.length * usualBytes + reserveBytes > instance.surroundings.memoryUse().availableBytes)
      world.violate('spare memory', `${name} is one of ${trials.length} trials on a host without the memory for that`);
  }

  mayRunTogether(one: Instance, other: Instance): boolean {
    return [one, other].every(({ checker }) => checker.trial !== null && this.shareable.has(checker.trial.id));
  }

  rolledBack(instance: Instance): void {
    this.askers.delete(instance);
  }

  ends({ id, service, target, outcome, tasks, deployment }: UpdateRecord): void {
    const { world } = this;
    for (const instance of world.instancesOf(service)) this.askers.delete(instance);
    if (deployment?.blocked) this.unproven.add(target.buildHash);
    for (const { nodeId, phase, direction, failure } of tasks) {
      if (phase !== 'rolled-back' || direction !== 'forward' || failure === null || failure.kind === 'operator')
        continue;
      const key = keyOf(id, nodeId);
      if (failure.cause === 'shared-trial' && !this.heldTogether.has(key))
        world.violateIfCalm({ service, id }, 'P10', `${id} is spared, although it was alone on ${nodeId}`);
      if (!this.ranTogether.has(key)) continue;
      world.count('failed in a shared trial');
      this.unproven.add(target.buildHash);
      if (releaseFailureKinds.includes(failure.kind))
        world.violate('shared trial', `${id} blames its release for a trial that shared ${nodeId}`);
    }
    if (outcome === 'committed') this.unproven.delete(target.buildHash);
  }

  spares({ id, tasks }: UpdateRecord): boolean {
    return tasks.some(
      ({ nodeId, failure }) => failure?.cause === 'shared-trial' && this.heldTogether.has(keyOf(id, nodeId)),
    );
  }

  /** Only a side-by-side trial of a user's `deploy` may share, if it restarts no worker and need not prove its release. */
  private mayShare({ service, checker }: Instance, { release, updateId }: Trial): boolean {
    const { world } = this;
    // An activation may take effect after the end of its deployment.
    const record = [world.checker.running.get(service), ...world.checker.ended].find((one) => one?.id === updateId);
    if (record?.kind !== 'update' || record.deployment?.action !== 'deploy') return false;
    if (release !== record.target.buildHash || this.unproven.has(release)) return false;
    const releases = [release, checker.committed].flatMap((hash) => world.releases.get(hash) ?? []);
    return isOverlapping(releases[0]) && !releases.some(({ spec }) => hasProcesses(spec));
  }

  private granted(instance: Instance, asker: Asker): void {
    const { world } = this;
    const { host, name, service } = instance;
    const others = host.instances.filter((one) => one !== instance);
    const holders = others.flatMap((one) => {
      const other = this.askers.get(one);
      return one.checker.trial?.updateId ?? (other?.isGranted ? other.updateId : []);
    });
    if (holders.length === 0) return;
    for (const updateId of [asker.updateId, ...holders]) this.heldTogether.add(keyOf(updateId, host.id));
    if (!asker.sharesHost || instance.checker.trial !== null || !others.some(({ checker }) => checker.trial)) return;
    if (host.ownUpdate !== null) world.violate('no starvation', `${name} joins a trial while claudecluster waits`);
    for (const one of others) {
      const waiting = this.askers.get(one);
      if (waiting?.daemon !== host.daemon || waiting.isGranted || waiting.sharesHost || waiting.order > asker.order)
        continue;
      const disturbed = world.impact.whyDisturbed(one.service) || world.impact.whyDisturbed(service);
      world.violate(
        'no starvation',
        `${name} joins a trial ahead of ${one.service}, which needs the host alone`,
        disturbed,
      );
    }
  }
}
