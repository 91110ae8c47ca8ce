/** A model of the proxy for one service on one host: its site, its route, its own health check and its open requests. */
import { createHash } from 'node:crypto';
import { ClusterError } from '../../src/errors.ts';
import { checkGridMs, checks } from '../../src/guard/proxy/health-script.ts';
import type { Route, ServiceGuardDeps, ServiceProxy } from '../../src/guard/service/ports.ts';
import { certificateContext, type SealedCertificate, type Site } from '../../src/ports/proxy.ts';
import type { SiteSummary } from '../../src/ports/services.ts';
import { createServiceBase } from '../../src/services/base-directory.ts';
import type { SiteCommands } from '../../src/services/messages.ts';
import { ensureHostKey } from '../../src/services/secrets/host-key.ts';
import { openSecret, wrapKey } from '../../src/services/secrets/seal.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import type { Proc } from '../world/scheduler.ts';
import type { App, Instance, InstanceProxy } from './types.ts';

export class SimProxy implements InstanceProxy {
  site: Site | null = null;
  hasHadSite = false;
  route: Route | null = null;
  private readonly instance: Instance;
  private missing: string[] = [];
  /** By upstream. The proxy does not notice that another process has taken the port. */
  private readonly health = new Map<Upstream, { failures: number; dueAtMs: number; wasHealthy: boolean }>();
  private readonly endsOfRequests = new WeakMap<App, number[]>();

  constructor(instance: Instance) {
    this.instance = instance;
  }

  boot(proc: Proc): ServiceProxy {
    const { sched, random } = this.instance.world;
    this.route = null;
    this.health.clear();
    /** Each call applies the latest route, which may be that of another call. */
    let recorded: Route | undefined;
    return {
      route: (route) => {
        recorded = route;
        return sched.later(proc, random.pick([1, 15]), () => this.follow(recorded ?? route));
      },
      hasTakenOut: async (incarnation) => this.hasTakenOut(incarnation),
      counters: async () => this.instance.load.counters(),
      streams: async (upstream) => this.instance.load.streams(upstream),
      hasSite: () => this.site !== null,
      openRequests: (upstream) => sched.later(proc, 1, () => this.openRequests(this.instance.web.apps.get(upstream))),
    };
  }

  openRequests(app: App | undefined): number {
    const nowMs = this.instance.world.sched.now();
    return (app && this.endsOfRequests.get(app)?.filter((endMs) => endMs > nowMs).length) ?? 0;
  }

  receivers(): [App, number][] {
    const { serves = null, share } = this.route ?? {};
    const [main, canary] = [serves, share?.upstream ?? null].map((upstream) => this.site && this.reachable(upstream));
    const part = canary && share ? share.percent / 100 : 0;
    const found: [App, number][] = main ? [[main, 1 - part]] : [];
    return canary ? [...found, [canary, part]] : found;
  }

  deliver(lastsMs: number): App | null {
    const app = this.reachable(this.route?.serves ?? null);
    if (app === null) return null;
    const nowMs = this.instance.world.sched.now();
    const open = this.endsOfRequests.get(app)?.filter((endMs) => endMs > nowMs) ?? [];
    this.endsOfRequests.set(app, [...open, nowMs + lastsMs]);
    return app;
  }

  summary(): SiteSummary | null {
    const { site, missing, instance } = this;
    const { peer } = instance.host;
    return site && { digest: site.digest, ...(missing.length > 0 && { missing }), ...(peer && { peer }) };
  }

  call<C extends keyof SiteCommands>(guard: ServiceGuardDeps, command: C, request: SiteCommands[C]['request']) {
    const { host, service, disk } = this.instance;
    if (disk.full && command !== 'shareCertificates') throw new ClusterError('disk', 'cannot store the site');
    const open = ({ domain, key }: SealedCertificate) =>
      openSecret(certificateContext(service, domain), key, ensureHostKey(guard.keyFile));
    const handlers: { [K in keyof SiteCommands]: (asked: SiteCommands[K]['request']) => SiteCommands[K]['result'] } = {
      site: ({ site }) => {
        if (site.domains.length > 0) createServiceBase(guard.base, guard.disk);
        const stored = this.site?.certificates ?? [];
        const usable = (one: SealedCertificate): SealedCertificate | undefined =>
          stored.find(({ id }) => id === one.id) ?? (open(one) === null ? undefined : one);
        this.missing = site.certificates.filter((one) => usable(one) === undefined).map(({ domain }) => domain);
        const certificates = site.certificates.flatMap(
          (one) => usable(one) ?? stored.filter(({ domain }) => domain === one.domain),
        );
        this.site = site.domains.length === 0 ? null : { ...site, certificates };
        this.hasHadSite ||= this.site !== null;
        const peers = site.forwardTo.map(({ nodeId }) => nodeId);
        host.world.trace.line(`${this.instance.name} has the site [${site.domains}], and forwards to [${peers}]`);
        return { missing: this.missing, peerKey: `key of ${host.id}` };
      },
      shareCertificates: ({ publicKey }) => {
        const keys = (this.site?.certificates ?? []).flatMap((one) => {
          const opened = open(one);
          return opened === null ? [] : [[one.id, wrapKey(opened.dataKey, publicKey)]];
        });
        return { keys: Object.fromEntries(keys) };
      },
      peerCertificate: ({ peer }) => {
        const until = new Date(host.world.wallMs() + 365 * 86_400_000).toISOString();
        host.peer = { until, ca: createHash('sha256').update(peer.ca).digest('hex').slice(0, 16) };
        return null;
      },
    };
    return handlers[command](request);
  }

  private follow(route: Route): void {
    const { world, name } = this.instance;
    const { serves, isChecked, share } = route;
    this.instance.load.advance();
    const isNewShare = share?.upstream !== this.route?.share?.upstream;
    const isNew = serves !== this.route?.serves;
    const isReplaced =
      route.version !== this.route?.version || route.process?.incarnation !== this.route?.process?.incarnation;
    this.route = route;
    if (serves !== null && isChecked && (isNew || isReplaced))
      this.health.set(serves, { failures: 0, dueAtMs: world.sched.now() + checks.trialMs, wasHealthy: true });
    else if (serves !== null && (isNew || isReplaced)) this.markDown(serves, false);
    if (isNewShare) world.trace.line(`${name} gives ${share ? `${share.percent} % to ${share.upstream}` : 'no share'}`);
    if (isNewShare && share !== undefined) {
      this.health.set(share.upstream, { failures: 0, dueAtMs: world.sched.now() + checks.trialMs, wasHealthy: true });
      world.traffic.shared(this.instance, share.upstream);
    }
    if (!isNew) return;
    world.trace.line(`${name} routes to ${serves ?? 'other hosts'}${isChecked ? '' : ' after its own check'}`);
    world.traffic.routed(this.instance);
    world.moves?.routed(this.instance);
  }

  private reachable(upstream: Upstream | null): App | null {
    const { world, web } = this.instance;
    if (upstream === null || !this.check(upstream)) return null;
    const app = web.apps.get(upstream);
    const nowMs = world.sched.now();
    // A refused connection marks the process as down, and the request goes elsewhere.
    if (app === undefined || app.stopping !== null || nowMs < app.listensAtMs) {
      this.markDown(upstream, this.health.get(upstream)?.wasHealthy === true);
      return null;
    }
    return app;
  }

  private hasTakenOut(incarnation: string): boolean {
    const { serves = null, process } = this.route ?? {};
    if (this.site === null || serves === null || process?.incarnation !== incarnation) return false;
    return !this.check(serves) && this.health.get(serves)?.wasHealthy === true;
  }

  private markDown(upstream: Upstream, wasHealthy: boolean): void {
    this.health.set(upstream, { failures: checks.fall, dueAtMs: this.instance.world.sched.now(), wasHealthy });
  }

  /** Runs the check if it is due. Returns whether the upstream counts as healthy. */
  private check(upstream: Upstream): boolean {
    const { world, web } = this.instance;
    const health = this.health.get(upstream) ?? { failures: checks.fall, dueAtMs: 0, wasHealthy: false };
    this.health.set(upstream, health);
    if (health.dueAtMs <= world.sched.now()) {
      const app = web.apps.get(upstream);
      const passed = app !== undefined && app.stopping === null && this.instance.illness(upstream) === '';
      if (passed) world.traffic.passed(this.instance, app);
      health.failures = passed ? 0 : health.failures + 1;
      health.wasHealthy ||= passed;
      const isCommitted = upstream === this.route?.serves && !this.route.process?.isOnTrial;
      health.dueAtMs = world.sched.now() + (!passed ? checkGridMs : isCommitted ? checks.committedMs : checks.trialMs);
    }
    return health.failures < checks.fall;
  }
}
