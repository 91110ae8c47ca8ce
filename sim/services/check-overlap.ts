/** Checks the order of a deployment in which `web` starts beside the old process. It sees processes and routes. */

import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { HostRequest } from '../../src/services/service-host.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import type { Release } from './applications.ts';
import { OldExitChecker } from './check-old-exit.ts';
import { assignedProcesses } from './check-processes.ts';
import { isWrongPassword } from './check-secrets.ts';
import type { App, Daemon, Instance, OverlapChecker, World } from './types.ts';

/** From a switch or a rollback until the traffic has moved. */
export const moveMs = 1_000;

/** It repeats the product's rule on purpose. */
export const isOverlapping = (release: Release | undefined): boolean =>
  release?.spec.domain !== undefined && release.spec.port === null && release.spec.overlap !== false;

/** What has happened in the running deployment of a service. */
interface Progress {
  id: string;
  beganAtMs: number;
  /** It is a rollback in which all hosts switch together. */
  isUrgent: boolean;
  /** The hosts that this or another change has held since its start. */
  held: Set<Instance>;
  /** The hosts that have been healthy and within the leader's reach from before its start until now. */
  steady: Set<Instance>;
  /** The process that served on each host at its start. */
  old: Map<Instance, App>;
  asked: Set<Instance>;
  /** The hosts on which a new process has passed a check. */
  proven: Set<Instance>;
  switched: Set<Instance>;
  committed: Set<Instance>;
}

export class SimOverlapChecker implements OverlapChecker {
  private readonly world: World;
  private readonly running = new Map<string, Progress>();
  /** The process and the daemon of each instance at the previous tick. */
  private readonly steadiness = new Map<Instance, { app: App | null; daemon: Daemon | null }>();
  /** When each process last had the route. */
  private readonly routedAtMs = new WeakMap<App, number>();

  private readonly oldExit: OldExitChecker;

  constructor(world: World) {
    this.world = world;
    this.oldExit = new OldExitChecker(world);
  }

  begins({ id, service, target, deployment, kind }: UpdateRecord): void {
    const { world } = this;
    const replacesWeb = ['deploy', 'rollback', 'restart', 'secrets'].includes(deployment?.action ?? '');
    const coversWeb = kind === 'update' && (deployment?.process ?? 'web') === 'web';
    if (!replacesWeb || !coversWeb || !isOverlapping(world.releases.get(target.buildHash))) return;
    const all = world.instancesOf(service);
    // Only a `deploy` takes `overlap: false` back.
    const hadNoOverlap = ({ checker }: Instance): boolean =>
      [...checker.everInstalled].some((hash) => world.releases.get(hash)?.spec.overlap === false);
    if (deployment?.inPlace && deployment.action !== 'deploy' && all.some(hadNoOverlap)) return;
    const old = new Map(all.flatMap((one) => (one.app === null ? [] : [[one, one.app] as const])));
    const steady = new Set(all.filter((one) => this.isSteady(one) && isAnnouncedHealthy(one)));
    const sets = { asked: new Set<Instance>(), proven: new Set<Instance>(), switched: new Set<Instance>() };
    const isUrgent = deployment?.action === 'rollback' && this.isPlainReturn(service, target.buildHash);
    if (isUrgent) world.count('urgent rollback');
    this.running.set(service, {
      id,
      beganAtMs: this.nowMs,
      isUrgent,
      held: new Set(),
      steady,
      old,
      ...sets,
      committed: new Set(),
    });
  }

  ends(record: UpdateRecord): void {
    const progress = this.running.get(record.service);
    if (progress?.id === record.id) this.oldExit.ends(record, progress.old);
    this.running.delete(record.service);
  }

  tick(): void {
    for (const service of this.running.keys()) this.followCollision(service);
    for (const instance of this.world.hosts.flatMap(({ instances }) => instances)) {
      const { app, host, proxy, web, service } = instance;
      const routed = proxy.route?.serves ? web.apps.get(proxy.route.serves) : undefined;
      if (routed !== undefined) this.routedAtMs.set(routed, this.nowMs);
      const progress = this.running.get(service);
      if (!this.isSteady(instance) && !progress?.switched.has(instance)) progress?.steady.delete(instance);
      if (progress?.isUrgent && host.daemon?.node.heldBy()) progress.held.add(instance);
      this.steadiness.set(instance, { app, daemon: host.daemon });
    }
  }

  requested(instance: Instance, request: HostRequest): void {
    const { world } = this;
    const { name, service, host } = instance;
    this.followCollision(service);
    const progress = this.running.get(service);
    this.oldExit.requested(instance, request);
    if (!('updateId' in request) || progress?.id !== request.updateId) return;
    if (request.verb === 'restart') this.switches(instance, progress);
    if (request.verb !== 'start-beside') return;
    world.count('started beside');
    progress.asked.add(instance);
    if (progress.switched.size === 0 && host.daemon?.node.heldBy(service)?.updateId === progress.id)
      world.violateIfCalm(service, 'no hold', `${name} is held while it starts beside`);
  }

  passed(instance: Instance, app: App): void {
    const progress = this.running.get(instance.service);
    if (progress === undefined || progress.old.get(instance) === app || progress.proven.has(instance)) return;
    if (!progress.asked.has(instance) || app.unit === instance.web.current) return;
    progress.proven.add(instance);
    this.world.reach('healthy beside', instance);
  }

  trialBegins(instance: Instance, { release, updateId }: Trial): void {
    const { world } = this;
    const { service, name } = instance;
    const progress = this.running.get(service);
    const record = world.checker.running.get(service);
    if (progress?.id !== updateId || release !== record?.target.buildHash || record.revertBegun) return;
    // The old process may have died since the last tick.
    const old = progress.old.get(instance);
    if (old !== undefined && instance.web.apps.get(old.unit) !== old) progress.steady.delete(instance);
    const other = [...progress.switched].find((one) => one !== instance && one.checker.trial?.updateId === updateId);
    const needsProof = progress.committed.size === 0 && !progress.isUrgent;
    if (needsProof && other !== undefined && progress.steady.has(other) && isInReach(other))
      world.violate('one host first', `${name} switches while ${other.name} has not proved the release`);
    this.switches(instance, progress);
  }

  commits(instance: Instance, { updateId }: Trial): void {
    const { app, proxy, name, service } = instance;
    const progress = this.running.get(service);
    if (progress?.id === updateId) progress.committed.add(instance);
    if (progress?.id === updateId && progress.isUrgent) {
      const hasBegun = (one: Instance): boolean =>
        progress.switched.has(one) || progress.held.has(one) || Boolean(one.host.daemon?.node.heldBy());
      const left = [...progress.proven].find((one) => progress.steady.has(one) && !hasBegun(one));
      if (left !== undefined)
        this.world.violateIfCalm(service, 'urgent rollback', `${name} commits while ${left.name} still waits`);
    }
    if (isOverlapping(app?.release) && proxy.route?.serves !== app?.unit)
      this.world.violate('P4', `${name} commits a process that has not had the traffic`);
  }

  rolledBack(instance: Instance, { updateId }: Trial): void {
    const { world } = this;
    const progress = this.running.get(instance.service);
    const old = progress?.old.get(instance);
    // The process of a replaced deployment's trial was never committed, so the one before it must stay instead.
    const before = [...instance.web.apps.values()].find((app) => app !== old);
    if (progress?.id !== updateId && old === instance.app && before !== undefined) progress?.old.set(instance, before);
    // A first trial has none.
    if (progress?.id !== updateId && instance.checker.committed === emptyRelease) progress?.old.delete(instance);
    if (progress?.id !== updateId || !progress.steady.has(instance) || old === undefined || old.unit === 'web') return;
    if (!progress.asked.has(instance) || world.checker.running.get(instance.service)?.revertBegun) return;
    const { changedAtMs } = instance.checker;
    world.after(moveMs, () => {
      if (instance.checker.changedAtMs !== changedAtMs) return;
      const ended = world.checker.ended.filter(({ service }) => service === instance.service);
      const hasSuccessor = world.checker.running.has(instance.service) || ended.at(-1)?.id !== updateId;
      if (ended.some(({ id }) => id === updateId) && hasSuccessor) return;
      world.count('traffic moved back');
      const followsStop = ended.findLast(({ id }) => id !== updateId)?.deployment?.action === 'stop';
      const wasStopping = followsStop && (this.routedAtMs.get(old) ?? 0) < progress.beganAtMs;
      if (instance.web.apps.get(old.unit) !== old || instance.proxy.route?.serves !== old.unit)
        world.violate(
          'old process',
          `${instance.name} has not moved the traffic back to the old process`,
          wasStopping ? 'an earlier `stop` is ending the old process' : world.impact.whyAffected(instance),
        );
    });
  }

  stops(instance: Instance, app: App): void {
    const { world } = this;
    const { name, service, proxy, web } = instance;
    if (app.unit === 'web' || app.unit === web.current || !isOverlapping(instance.app?.release)) return;
    this.oldExit.stops(instance);
    const what = `${name} stops ${app.release.spec.version} in ${app.unit}`;
    const sinceMs = this.nowMs - (this.routedAtMs.get(app) ?? -Infinity);
    if (app.flaw === null && proxy.openRequests(app) > 0 && sinceMs < app.release.spec.stopMs)
      world.violate(
        'requests finish',
        `${what} with open requests, ${sinceMs} ms after it had the traffic`,
        world.impact.whyAffected(instance),
      );
    const progress = this.running.get(service);
    const record = world.checker.running.get(service);
    if (progress?.old.get(instance) !== app || record?.state !== 'running' || record.revertBegun) return;
    if (record.requested === 'abort' || record.failure !== null) return;
    const open = [...progress.asked].find((one) => !progress.committed.has(one) && progress.steady.has(one));
    // A restart has no commit.
    const isDone = open === undefined || (record.deployment?.action === 'restart' && progress.switched.has(open));
    if (isDone) return;
    const mayBeLost = world.impact.whyDisturbed(service) && (!isInReach(open) || progress.switched.has(open));
    const hasLostWeb = progress.committed.has(instance) && !assignedProcesses(instance, record.target.buildHash).web;
    world.violate(
      'old process',
      `${what} before ${open.name} has committed`,
      (mayBeLost && 'the other host may be lost') || (hasLostWeb && 'the user has taken the label of `web` away'),
    );
  }

  afterCommandStarts({ name, service }: Instance, release: string): void {
    for (const other of this.world.instancesOf(service)) {
      const old = [...other.web.apps.values()].find((app) => app.unit !== 'web' && app.release.hash !== release);
      if (old !== undefined)
        this.world.violate('job order', `${name} starts the afterCommand while ${other.name} runs the old process`);
    }
  }

  /** After a collision, the hosts restart in place, and the order of a start beside no longer applies. */
  private followCollision(service: string): void {
    const { world } = this;
    const { id = '', deployment, target, revertBegun } = world.checker.running.get(service) ?? {};
    if (deployment?.collision === undefined || !this.running.delete(service)) return;
    world.count('restarted in place after a collision');
    const release = world.releases.get(target?.buildHash ?? '');
    const password = world.checker.requestOf(id)?.password ?? world.secrets.committed(service);
    // A process that fails may never open its port.
    const isGood = !release?.flaw && !isWrongPassword(password);
    if (release?.innerServer === 'random' && isGood && !revertBegun)
      world.violateIfCalm(service, 'inner port', `${release.spec.version} has a random port, but restarts in place`);
  }

  private switches(instance: Instance, progress: Progress): void {
    const { world } = this;
    const { name, service } = instance;
    const definition = world.definition(service);
    const target = world.checker.running.get(service)?.target.buildHash ?? '';
    const isFirst = progress.switched.size === 0;
    progress.switched.add(instance);
    world.count('switched');
    // Labels may change the hosts of `web` at any time.
    const keepsWeb = (one: Instance): boolean =>
      world.release(target).spec.web === undefined &&
      assignedProcesses(one, target).web &&
      !!definition &&
      matchesPlacement(definition.hosts, one.host.asMember()) &&
      JSON.stringify(definition?.hosts) === JSON.stringify(definition?.running?.hosts) &&
      !world.features.labels;
    const needsIt = (one: Instance): boolean =>
      progress.asked.has(one) || (keepsWeb(one) && one.checker.committed !== target);
    for (const one of isFirst ? progress.steady : [])
      if (needsIt(one) && !progress.proven.has(one) && isInReach(one))
        world.violate(
          'healthy everywhere',
          `${name} switches before the release was healthy beside on ${one.host.id}`,
          !progress.asked.has(one) && world.impact.whyDisturbed(service),
        );
  }

  /** It repeats the product's rule on purpose. No simulated rollback has `--canary` or `--again`. */
  private isPlainReturn(service: string, target: string): boolean {
    const { previous, current } = this.world.definition(service) ?? {};
    const hasAtOnce = [target, current].some((hash) => this.world.releases.get(hash ?? '')?.spec.atOnceGiven);
    return !hasAtOnce && (target === previous || target === current);
  }

  private get nowMs(): number {
    return this.world.sched.now();
  }

  private isSteady(instance: Instance): boolean {
    const { app, host } = instance;
    const before = this.steadiness.get(instance);
    const isSame = before?.app === app && before.daemon === host.daemon;
    return isSame && app !== null && !app.release.flaw && instance.illness() === '' && isInReach(instance);
  }
}

/** Nothing but the release can make a deployment fail on this host. */
export function isInReach({
  host,
  world,
  portWanted,
  lacksVariable,
  stoppedManually,
  disk,
  copies,
  service,
}: Instance): boolean {
  const isDamaged = world.copies === 'damaged' && copies.damage.size > 0;
  const isHindered = portWanted || lacksVariable || stoppedManually || disk.full || isDamaged;
  const isConnected = host.daemon?.isConnected() === true && world.net.loss === 0 && host.ownUpdate === null;
  return isConnected && !isHindered && !world.outages.has(service);
}

const isAnnouncedHealthy = ({ host, service }: Instance): boolean =>
  host.daemon?.heartbeat.services[service]?.state === 'healthy';
