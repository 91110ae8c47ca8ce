/** Decides which requests fail, and checks the verdicts, the canary's share and `watch` against that truth. */
import { keys } from '../../src/base/store-keys.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Automatic } from '../../src/deploy/watch/watcher.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import type { HostRequest } from '../../src/services/service-host.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { createRandom } from '../world/random.ts';
import { type Release, watchMsOf } from './applications.ts';
import { recoverMs } from './impact.ts';
import type { App, ErrorChecker, Instance, World } from './types.ts';

/** From that moment until it has lost its traffic. A fault may stop the watcher for half of this time. */
const reactMs = 2_000;
/** Without its daemon, a host counts a process that restarts in place only after this time. */
const noticedMs = 3_000;
/** After a start in place, the daemon's next check and the watcher's next poll precede the first count. */
const firstCountMs = 700;
/** The guard has not read the counts of this last period when a worker of the proxy ends. */
const unreadMs = 600;
/** From the end of a deployment until its share has ended, while the leader reaches the host. */
const shareEndsMs = 10_000;
/** A dependency must stay down this long after a rollback, so that the previous release shows it. */
const evidenceMs = 8_000;

/** The failing requests of a process in one trial, or in one share. */
interface Exposure {
  of: string;
  app: App;
  requests: number;
  clearSinceMs: number;
}

export class SimErrorChecker implements ErrorChecker {
  readonly perSecond: number;
  readonly usualShare: number;
  readonly visitors: ErrorChecker['visitors'];
  private readonly world: World;
  /** A release that fails at least 60 % of this many requests is beyond every limit. */
  private readonly clearRequests: number;
  private readonly downSinceMs = new Map<string, number>();
  /** The releases that have failed more than the usual share. */
  private readonly failed = new Set<string>();
  private readonly exposures = new Map<Instance, Exposure>();
  /** The process that served steadily when the running deployment began. */
  private readonly previous = new Map<Instance, App>();
  private readonly mustRefuseCommit = new Set<Instance>();
  private readonly sharedAtMs = new Map<Instance, number>();
  /** The releases whose deployment has been committed. */
  private readonly live = new Set<Release>();
  /** With the exemption, if there is one. */
  private readonly mustBeUnblocked = new Map<Release, string | false>();
  /** By service: the last committed deployment of a user, until another one begins. */
  private readonly watched = new Map<string, { record: UpdateRecord; untilMs: number; mustRollBack: boolean }>();
  /** By service: the committed release when the running deployment began. A failed revert leaves hosts on another. */
  private readonly replaced = new Map<string, string | null | undefined>();

  constructor(world: World, seed: number) {
    const random = createRandom(seed, 'load');
    this.world = world;
    this.perSecond = random.pick(
      world.features.fewRequests ? [1, 2, 3, 5, 10, 20] : [0.1, 100, 100, 100, 1_000, 1_000],
    );
    this.usualShare = random.pick([0, 0.01, 0.1]);
    this.visitors = random.pick(['wait', 'cancel', 'give up'] as const);
    this.clearRequests = world.features.fewRequests ? (this.usualShare < 0.1 ? 30 : 50) : 100;
  }

  serve(instance: Instance, app: App, requests: number): number {
    const { world } = this;
    const { release } = app;
    const isFailing = this.isFailing(instance, release);
    const isHindered = this.downSinceMs.has(instance.service) || instance.illness(app.unit) !== '';
    if (!isFailing && !isHindered) return requests * this.usualShare;
    this.failed.add(release.hash);
    if (isFailing) {
      world.checker.suspects.add(release.hash);
      this.expose(instance, app, requests);
    } else {
      // The host knows of its own database, so that excuses no block.
      if (
        !instance.surroundings.refusesQueries() ||
        this.downSinceMs.has(instance.service) ||
        world.outages.has(instance.service)
      )
        world.checker.mistaken.set(release.hash, 'its requests failed for another reason');
      world.checker.forgiven.add(release.hash);
    }
    return requests * (isHindered ? 1 : (release.failing?.share ?? 1));
  }

  countsLost(instance: Instance): void {
    const exposure = this.exposures.get(instance);
    if (exposure === undefined) return;
    exposure.requests = Math.max(0, exposure.requests - (this.perSecond * unreadMs) / 1_000);
    if (exposure.requests < this.clearRequests) exposure.clearSinceMs = Infinity;
  }

  dependencyDown(service: string): () => void {
    if (!this.downSinceMs.has(service)) this.downSinceMs.set(service, this.nowMs);
    return () => this.downSinceMs.delete(service);
  }

  tick(instance: Instance): void {
    const { world, nowMs } = this;
    const { host, proxy, service, name } = instance;
    instance.load.advance();
    const mayShare = world.checker.running.get(service)?.deployment?.canaryShare !== undefined;
    const isInReach = host.daemon?.isConnected() && world.leader?.isConnected() && world.net.loss === 0;
    if (proxy.route?.share === undefined || mayShare || !isInReach || instance.disk.full)
      this.sharedAtMs.set(instance, nowMs);
    else if (nowMs - (this.sharedAtMs.get(instance) ?? 0) > shareEndsMs)
      world.violate('share', `${name} still has a share, although its deployment has ended`);
  }

  requested(instance: Instance, { verb }: HostRequest): void {
    if (verb !== 'commit') return;
    instance.load.advance();
    const exposure = this.exposures.get(instance);
    const isClear = exposure?.of === instance.checker.trial?.id && exposure?.clearSinceMs !== Infinity;
    if (exposure !== undefined && isClear) this.mustRefuseCommit.add(instance);
    else this.mustRefuseCommit.delete(instance);
  }

  commits(instance: Instance, { release }: Trial): void {
    const { world } = this;
    if (this.mustRefuseCommit.has(instance))
      world.violate('errors', `${instance.name} commits ${world.label(release)}, which clearly fails its requests`);
  }

  begins(record: UpdateRecord): void {
    const { world } = this;
    const { service, deployment, kind } = record;
    for (const instance of world.instancesOf(service)) {
      const { app, host } = instance;
      const isKnown = host.daemon?.heartbeat.services[service]?.state === 'healthy';
      if (app?.flaw === null && app.release.spec.domain !== undefined && isKnown) this.previous.set(instance, app);
      else this.previous.delete(instance);
    }
    this.replaced.set(service, world.definition(service)?.current);
    if (deployment?.automatic !== undefined) this.checkAutomatic(service, deployment.automatic);
    else if (kind === 'update') this.watched.delete(service);
  }

  ends(record: UpdateRecord): void {
    const { world } = this;
    const { id, target, outcome, tasks, failure } = record;
    const release = world.releases.get(target.buildHash);
    if (!world.features.errors || release === undefined) return;
    const request = world.checker.requestOf(id);
    if ([failure, ...tasks.map((task) => task.failure)].some((one) => one?.errors !== undefined)) {
      world.count('failed for errors');
      if (!this.isJudged(record, release)) world.violate('no false verdict', `${id} fails for errors, but is exempt`);
      if (!this.failed.has(release.hash) || this.perSecond < 1)
        world.violate('no false verdict', `${id} fails for errors, but its release has failed too few requests`);
      this.expectUnblocking(record, release);
    }
    if (outcome === 'committed' && request?.action === 'deploy') this.goLive(record, release);
  }

  mayFail(hash: string): boolean {
    return this.failed.has(hash);
  }

  findPending(service: string): string {
    const { world } = this;
    for (const [{ hash, spec }, exemption] of this.mustBeUnblocked)
      if (spec.name === service && world.store.get(keys.journalOf(service).quarantined(hash)) !== null)
        world.violate(
          'dependency',
          `${service} ${spec.version} is blocked, but the previous release fails too`,
          exemption,
        );
    return this.findPendingWatch(service);
  }

  /** No fault excuses a missing rollback. The faults have ended by now, and only delay it. */
  private findPendingWatch(service: string): string {
    const { world } = this;
    const watched = this.watched.get(service);
    if (watched === undefined) return '';
    const { record, untilMs, mustRollBack } = watched;
    const { hosts, watch, current, previous } = world.definition(service) ?? {};
    const [now, before] = [current, previous].map((hash) => world.releases.get(hash ?? '')?.spec);
    const hasLostDomain = now?.domain === undefined && before?.port === null && before.domain !== undefined;
    const mayOnlyTell = world.oneWay.forbidsRollback(service) || hasLostDomain;
    const isDone = current !== record.target.buildHash || (mayOnlyTell && watch?.note !== undefined);
    // A node that has lost its label may still serve, but only a host of the placement can cause a rollback.
    const hasHost = world.instancesOf(service).some(({ host }) => hosts && matchesPlacement(hosts, host.asMember()));
    const isDue = mustRollBack && hasHost;
    const hadFault = world.impact.whyFaulty(service, record.id);
    // The pause before a retry is up to twice as long as the fault has lasted.
    const graceMs = isDue && hadFault ? 3 * (world.busyUntilMs + recoverMs) + watchMsOf(world.features) : 0;
    const exemption = isDue && !isDone && this.whyNotRolledBack(record);
    if (!isDone && !exemption && this.nowMs < Math.max(untilMs, graceMs)) return `${service} is still watched`;
    if (!isDue) return '';
    this.watched.delete(service);
    world.count(`watch demanded${world.impact.describe(record)}`);
    const missing = mayOnlyTell ? 'the operator is not told' : 'is not rolled back';
    if (!isDone) world.violate('watch', `${record.id} has failed throughout its watch, but ${missing}`, exemption);
    return '';
  }

  /** Each exemption needs a note or a failed rollback, which tell the operator. */
  private whyNotRolledBack({ service, id }: UpdateRecord): string | false {
    const { world } = this;
    const { watch, previous } = world.definition(service) ?? {};
    const last = world.checker.ended.findLast(({ deployment }) => deployment?.automatic?.updateId === id);
    if (!previous || (last === undefined && watch?.note === undefined)) return false;
    if (world.impact.aborted.has(last?.id ?? '')) return 'an abort or a revert';
    if (world.copies === 'damaged' && !world.instancesOf(service).some(({ copies }) => copies.isIntact(previous)))
      return 'no host has the previous release intact';
    const hadOutage = last !== undefined && world.impact.hadFault('database down', service, last.id);
    const cause =
      watch?.rollback?.failed && (hadOutage ? 'its database was down' : world.checker.mistaken.get(previous));
    return cause !== undefined && `the previous release failed its trial: ${cause}`;
  }

  private get nowMs(): number {
    return this.world.sched.now();
  }

  private isFailing({ host }: Instance, release: Release): boolean {
    const { failing, onlyOn } = release;
    if (failing === undefined || failing.how === 'crashes when live' || (onlyOn ?? host.id) !== host.id) return false;
    return failing.how === 'at once' || this.live.has(release);
  }

  /** It repeats the product's rule on purpose. */
  private isJudged({ id }: Pick<UpdateRecord, 'id'>, { spec }: Release): boolean {
    const { action, options } = this.world.checker.requestOf(id) ?? {};
    const isAsked = (action === 'deploy' || action === 'secrets') && !options?.ignoreErrors;
    return isAsked && spec.domain !== undefined && spec.errors !== false;
  }

  private expose(instance: Instance, app: App, requests: number): void {
    const { world, nowMs } = this;
    const { service, checker, host, proxy, name } = instance;
    const record = world.checker.running.get(service);
    const previous = this.previous.get(instance);
    const isShared = proxy.route?.share?.upstream === app.unit;
    const of = isShared ? `share of ${record?.id}` : checker.trial?.id;
    const known = this.exposures.get(instance);
    const isKnown = known?.app === app && (known.of === of || of === undefined);
    const isNew = record?.target.buildHash === app.release.hash && !record.revertBegun;
    // The new release stands out only against a previous one that works.
    const isComparable = previous !== undefined && !this.failed.has(previous.release.hash);
    if (!isComparable || checker.committed === app.release.hash) return void this.exposures.delete(instance);
    const isStarting = app.unit === 'web' && nowMs < app.listensAtMs + noticedMs;
    if (isStarting && (host.daemon === null || host.daemon.proc.frozenUntil > nowMs))
      return void this.exposures.delete(instance);
    if (isStarting && instance.disk.full) {
      world.exempt('errors', 'a full disk delays the count after a start in place');
      return void this.exposures.delete(instance);
    }
    if (!isKnown && (of === undefined || !isNew || !this.isJudged(record, app.release))) return;
    if (app.unit === 'web' && nowMs < app.listensAtMs + firstCountMs)
      return void world.exempt('errors', 'the count begins 700 ms after a start in place');
    const exposure = isKnown ? known : { of: of ?? '', app, requests: 0, clearSinceMs: Infinity };
    this.exposures.set(instance, exposure);
    exposure.requests += requests;
    if (exposure.requests >= this.clearRequests) exposure.clearSinceMs = Math.min(exposure.clearSinceMs, nowMs);
    if (nowMs - exposure.clearSinceMs > reactMs)
      world.violate('errors', `${name} still sends requests to ${app.release.spec.version}, which clearly fails them`);
  }

  /** Other faults may take the evidence away, and so may a later deployment. */
  private expectUnblocking({ service, id, tasks }: UpdateRecord, release: Release): void {
    const { world } = this;
    const sinceMs = this.downSinceMs.get(service);
    const deployments = world.checker.requests.size;
    if (sinceMs === undefined || release.failing !== undefined || release.flaw !== null) return;
    world.finishAfter(evidenceMs, () => {
      if (world.checker.requests.size !== deployments || this.downSinceMs.get(service) !== sinceMs) return;
      world.count('dependency down for both');
      const judges = tasks
        .filter(({ failure }) => failure?.errors)
        .map(({ nodeId }) => world.host(nodeId).instance(service));
      const hasNoWitness = judges.length > 0 && judges.every((one) => one.app?.flaw && one.illness() !== '');
      const exemption = hasNoWitness && 'the previous release is down on the hosts that rolled back';
      this.mustBeUnblocked.set(release, world.impact.whyFaulty(service, id, 'dependency down') || exemption);
    });
  }

  private goLive(record: UpdateRecord, release: Release): void {
    const { world } = this;
    const { service, tasks } = record;
    const { failing, spec, onlyOn } = release;
    const instances = world.instancesOf(service).filter(({ app }) => app?.release === release);
    const crashes = failing?.how === 'crashes when live' && !this.live.has(release);
    this.live.add(release);
    if (crashes)
      world.finishAfter(500, () => {
        release.flaw = 'crashes';
        // With the flaw in another process, `web` would crash only once.
        release.flawIn = 'web';
        world.checker.suspects.add(release.hash);
        for (const { host, web, app } of instances)
          if (app?.release === release && (onlyOn ?? host.id) === host.id) web.crash();
      });
    // A deployment of the current release begins no watch, and the earlier one continues.
    if (spec.watchMs === undefined || this.replaced.get(service) === release.hash) return;
    const isExempt = world.checker.requestOf(record.id)?.options?.ignoreErrors || spec.afterCommand !== undefined;
    const target = world.releases.get(this.replaced.get(service) ?? '');
    const previous = [target, ...instances.map((one) => this.previous.get(one)?.release)];
    const hasTarget = previous.every((one) => one && one !== release && !one.flaw && !this.failed.has(one.hash));
    const isClear = crashes || (failing !== undefined && this.perSecond >= 1 && this.isJudged(record, release));
    const isEverywhere = (onlyOn === null || world.hosts.length === 1) && instances.length > 0 && tasks.length > 0;
    const mustRollBack = !isExempt && hasTarget && isClear && isEverywhere;
    this.watched.set(service, { record, untilMs: this.nowMs + spec.watchMs + 1_000, mustRollBack });
    world.reach('watched', world.random.pick(world.instancesOf(service)));
  }

  private checkAutomatic(service: string, { updateId, nodeId }: Automatic): void {
    const { world } = this;
    const { record } = this.watched.get(service) ?? {};
    const undone = world.checker.ended.find(({ id }) => id === updateId);
    const release = world.releases.get(undone?.target.buildHash ?? '');
    const violate = (text: string): void => world.violate('watch', `${updateId} is rolled back ${text}`);
    world.count('rolled back by watch');
    if (world.features.watch) world.reach('watch rolls back', world.random.pick(world.instancesOf(service)));
    const last = world.checker.ended.findLast(({ deployment }) => deployment?.automatic?.updateId === updateId);
    if (last !== undefined) world.count('rollback by watch retried');
    const isFinal = last !== undefined && (last.outcome === 'committed' || world.impact.aborted.has(last.id));
    if (isFinal || undone?.deployment?.automatic) violate('after another automatic rollback');
    if (release?.spec.watchMs === undefined) violate('without `watch`');
    if (record !== undefined && record.id !== updateId) violate(`after ${record.id}`);
    if (world.checker.requestOf(updateId)?.options?.ignoreErrors) violate('despite --ignore-errors');
    if (world.jobs.runs.some((run) => run.updateId === updateId && run.kind === 'afterCommand'))
      violate('after its afterCommand');
    if (!this.failed.has(release?.hash ?? '') && !release?.flaw)
      world.violate(
        'watch',
        `${updateId} is rolled back although it works`,
        nodeId !== null &&
          world.impact.whyAffected(world.host(nodeId).instance(service), updateId) &&
          'a fault on the host looks like a crash',
      );
  }
}
