/** Sends requests to the domains of services, and checks which processes get them and that none fails. */

import { waitMs } from '../../src/guard/proxy/wait-script.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { createRandom, type Random } from '../world/random.ts';
import { moveMs } from './check-overlap.ts';
import { assignedProcesses, hasWebLabel } from './check-processes.ts';
import { predatesRecovery, whyDown } from './convergence.ts';
import { checkInnerPort } from './inner-port.ts';
import type { App, Instance, TrafficChecker, World } from './types.ts';

/** A request must not wait longer than this, except for the `ready` of a flawed release in place. */
const stallMs = 30_000;
const durationsMs = [0, 0, 0, 0, 20, 20, 20, 300, 300, 1_200];

export class SimTrafficChecker implements TrafficChecker {
  private readonly world: World;
  private readonly random: Random;
  private readonly healthy = new WeakSet<App>();
  /** By instance, release and password. */
  private readonly healthyReleases = new Set<string>();
  /** Since when the oldest request of each host waits. */
  private readonly waitsSinceMs = new Map<Instance, number>();
  /** When such a request last waited for a flawed release that had not used up its `ready`. */
  private readonly lastTriedMs = new Map<Instance, number>();

  constructor(world: World, seed: number) {
    this.world = world;
    this.random = createRandom(seed, 'requests');
  }

  start(): void {
    const { world, random } = this;
    for (const host of world.hosts)
      for (const instance of host.instances) {
        this.send(instance);
        if (world.features.errors) world.errors.tick(instance);
      }
    world.impact.observe();
    world.overlap.tick();
    if (world.features.assets) world.assets.tick();
    const isBusy = world.checker.running.size > 0 && world.sched.now() < 20_000;
    world.after(isBusy ? random.int(20, 200) : 500, () => this.start());
  }

  passed(instance: Instance, app: App): void {
    this.healthy.add(app);
    this.healthyReleases.add(keyOf(instance, app));
  }

  hasPassed(app: App): boolean {
    return this.healthy.has(app);
  }

  routed(instance: Instance): void {
    const { proxy, web, name } = instance;
    const app = proxy.route?.serves ? web.apps.get(proxy.route.serves) : undefined;
    if (app !== undefined && proxy.route?.isChecked && !this.healthy.has(app))
      this.world.violate('only healthy', `${name} routes to ${app.unit} as checked, but it has passed no check`);
    this.send(instance);
    if (app !== undefined && instance.checker.trial !== null) this.world.reach('gets requests', instance);
  }

  shared(instance: Instance, upstream: Upstream): void {
    const { world } = this;
    const app = instance.web.apps.get(upstream);
    world.count('share given');
    if (app !== undefined && !this.healthy.has(app))
      world.violate('share', `${instance.name} gives a share to ${upstream}, which has passed no check`);
    world.reach('gets requests', instance);
  }

  findPending(service: string): string {
    const { world } = this;
    if (!world.features.domains) return '';
    const definition = world.definition(service);
    const domains = definition?.removedAt === null ? (definition.domains ?? []) : [];
    for (const instance of world.instancesOf(service)) {
      const { name, proxy, web, checker, host, app } = instance;
      if (this.waitsSinceMs.has(instance)) return `a request to ${name} still waits`;
      const beside = [...web.apps.values()].find((one) => one !== app);
      if (beside !== undefined) return `${name} still runs ${beside.release.spec.version} beside`;
      if (proxy.route?.share !== undefined) return `${name} still has a share`;
      const has = proxy.site?.domains ?? [];
      const isPlaced = definition !== null && matchesPlacement(definition.hosts, host.asMember());
      // A host of the service that has never got a release may have the site already.
      if (checker.committed === emptyRelease && isPlaced && has.length === 0) continue;
      // A former host that must stay keeps the site that it had, because it may get no new key.
      const isFormer = !isPlaced && checker.committed !== emptyRelease;
      if (isFormer && domains.length > 0 && (has.length > 0 || !proxy.hasHadSite)) continue;
      const wanted = isPlaced || isFormer || world.moves?.hasLeft(instance) ? domains : [];
      if (`${has.toSorted()}` !== `${wanted.toSorted()}`) {
        // The host may know better than the store, but it must have lost none of the names.
        const mayKeep = isPlaced && predatesRecovery(world, definition) && wanted.every((one) => has.includes(one));
        if (!mayKeep) return `${name} has the site [${has}] instead of [${wanted}]`;
        world.exempt('convergence', 'domains are unconfirmed after a recovery');
      }
      const uncertified = has.find((one) => !proxy.site?.certificates.some(({ domain }) => domain === one));
      if (uncertified !== undefined) return `${name} has no certificate for ${uncertified}`;
      if (app?.release.spec.domain !== undefined && instance.illness() === '' && proxy.route?.serves !== app.unit)
        return `${name} does not route to its healthy process`;
    }
    return '';
  }

  private send(instance: Instance): void {
    const { world, random } = this;
    const nowMs = world.sched.now();
    const { host, proxy, name } = instance;
    const lastsMs = random.chance(0.004) ? Infinity : random.pick(durationsMs);
    const peers = (proxy.site?.forwardTo ?? []).map(({ nodeId }) => world.host(nodeId).instance(instance.service));
    const accepts = (peer: Instance): boolean =>
      peer.proxy.site?.acceptFrom.includes(host.id) === true &&
      Boolean(host.peer && peer.host.peer) &&
      world.net.both(host.id, peer.host.id);
    const isServed =
      host.isUp &&
      proxy.site !== null &&
      [instance, ...peers.filter(accepts)].some((one) => one.host.isUp && this.deliver(one, lastsMs, one !== instance));
    if (isServed || !expectsAnswer(instance)) return void this.waitsSinceMs.delete(instance);
    const exemption = whyUnanswered(instance);
    if (exemption) {
      world.exempt('no failed request', exemption);
      return void this.waitsSinceMs.delete(instance);
    }
    if (proxy.site === null) world.violate('no failed request', `${name} does not know its domain`);
    const sinceMs = this.waitsSinceMs.get(instance) ?? nowMs;
    this.waitsSinceMs.set(instance, sinceMs);
    if (awaitsFlawedStart(instance)) this.lastTriedMs.set(instance, nowMs);
    if (nowMs - sinceMs > waitMs) world.violate('no failed request', `a request to ${name} has waited in vain`);
    if (nowMs - Math.max(sinceMs, this.lastTriedMs.get(instance) ?? 0) > stallMs)
      world.violate('no failed request', `a request to ${name} waits, and nothing is starting`);
  }

  private deliver(instance: Instance, lastsMs: number, isForwarded: boolean): boolean {
    const { world } = this;
    const { name, checker } = instance;
    const app = instance.proxy.deliver(lastsMs);
    if (app === null) return false;
    world.smoke.serves(instance, app);
    if (world.features.innerPort) checkInnerPort(instance, app);
    if (isForwarded) world.count('request forwarded');
    const what = `${name} sends a request to ${app.release.spec.version} in ${app.unit}`;
    // The proxy cannot notice a quick restart after a crash.
    if (!this.healthyReleases.has(keyOf(instance, app)))
      world.violate('only healthy', `${what}, which was never healthy`);
    const isOf = (release: string, revision: string): boolean =>
      app.release.hash === release && app.password === world.secrets.passwordOf(revision);
    const { trial, committed, revision, changedAtMs } = checker;
    const isInstalled = isOf(committed, revision) || (trial !== null && isOf(trial.release, trial.secrets ?? revision));
    const isLeaving = checker.everInstalled.has(app.release.hash) && world.sched.now() - changedAtMs <= moveMs;
    if (!isInstalled && !isLeaving)
      world.violate('traffic follows', `${what}, which is neither committed nor on trial`);
    const illness = instance.illness(app.unit);
    const exemption = app.flaw === 'healthy, then failing' ? 'the process has turned unhealthy' : whyHindered(instance);
    if (illness !== '') world.violate('no failed request', `${what}: ${illness}`, exemption);
    return true;
  }
}

const keyOf = ({ name }: Instance, { release, password }: App): string => `${name} ${release.hash} ${password}`;

/** Whether no host serves, and a release that will not become healthy has its trial in place. */
function awaitsFlawedStart({ world, service }: Instance): boolean {
  const instances = world.instancesOf(service);
  if (instances.some((one) => one.illness() === '')) return false;
  const hasCollided = world.checker.running.get(service)?.deployment?.collision !== undefined;
  return instances.some(({ app, checker }) => {
    if (checker.trial === null || !app?.flaw || world.traffic.hasPassed(app)) return false;
    return (app.unit === 'web' || hasCollided) && app.release.spec.readyMs > stallMs;
  });
}

const hasDomain = ({ world, checker }: Instance): boolean =>
  world.releases.get(checker.committed)?.spec.domain !== undefined;

/** Returns the fault that keeps `web` from serving on this host right now. It needs no daemon, leader or store. */
function whyHindered({ world, host, service, surroundings, portWanted, stoppedManually }: Instance): string | false {
  if (!host.isUp) return 'the host is off';
  if (world.outages.has(service) || surroundings.refusesQueries()) return 'the database is down';
  return (portWanted && 'the port is taken') || (stoppedManually && 'stopped by hand');
}

/** Returns why neither this host nor one that it can forward to is able to answer right now. */
function whyUnanswered(instance: Instance): string | false {
  const { world, host, service } = instance;
  const whyNot = (one: Instance): string | false =>
    hasDomain(one) && assignedProcesses(one, one.checker.committed).web
      ? whyHindered(one) || whyDown(one, 'web') || whyRemoved(one)
      : 'no host with `web` is available';
  // Forwarding needs the sites and certificates that the leader sends to both hosts.
  const isLinked = (one: Instance): boolean =>
    world.leader?.isConnected() === true &&
    one.host.daemon?.isConnected() === true &&
    world.net.loss === 0 &&
    !one.disk.full;
  const hosts = world.definition(service)?.hosts;
  const helps = (one: Instance): boolean =>
    !whyNot(one) && isLinked(one) && hosts !== undefined && matchesPlacement(hosts, one.host.asMember());
  if (!host.isUp) return whyHindered(instance);
  // sim/moves/check-visitors.ts checks the pause, and the state at rest shows that the start has followed.
  if (world.moves && world.definition(service)?.missed.includes(host.id))
    return 'a move has left the start to the leader';
  const helpers = isLinked(instance) ? world.instancesOf(service).filter(helps) : [];
  if (helpers.length === 0) return whyNot(instance);
  const isPassedOver = !helpers.some(hasWebLabel) && world.instancesOf(service).some(hasWebLabel);
  return isPassedOver && whyNot(instance) && 'hosts forward only to those with the label of `web`';
}

/** The user has asked for this stop. If its host is away when the removal ends, only the trial's deadline undoes it. */
function whyRemoved({ world, service, checker }: Instance): string | false {
  const isLeftOnTrial = checker.trial?.release === emptyRelease && !world.checker.running.has(service);
  return isLeftOnTrial && 'the stop of a failed removal is still on trial';
}

/** Each host of a running service answers for its domain. */
function expectsAnswer(instance: Instance): boolean {
  const { world, service, host } = instance;
  const definition = world.definition(service);
  const action = world.checker.running.get(service)?.deployment?.action;
  if (definition?.domains === undefined || definition.stopped || action === 'stop' || action === 'remove') return false;
  return (
    definition.removedAt === null &&
    [definition, definition.running ?? definition].every(({ hosts }) => matchesPlacement(hosts, host.asMember())) &&
    hasDomain(instance)
  );
}
