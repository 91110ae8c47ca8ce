/** Checks drains, settling and the minimum in rotation. It sees the load balancer's answers and the processes. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { Rotation } from '../../src/services/messages.ts';
import { askEveryMs } from './balancer.ts';
import type { App, Instance, RotationChecker, World } from './types.ts';

/** The documented defaults, and the longest wait of the last host in rotation for another one. */
export const defaults = { drainMs: 5_000, settleMs: 10_000 };
const reliefMs = 20_000;
/** The leader may act on a view of this age: a lease, and a call that times out. */
const staleMs = 6_000;
/** A failure this short, such as an election, can lie between two health checks. */
const unseenMs = 1_000;

interface Backend {
  state: Rotation['state'];
  /** When the balancer last heard 'in', and which process ran then. */
  inAtMs: number;
  inApp: App | null;
  /** When it last heard 'in' from an unhealthy instance. */
  illAtMs: number;
  /** Since when it has been in rotation and has served. */
  servesSinceMs: number;
  /** The same, but across a failure that began and ended in rotation, within `unseenMs`. */
  staysSinceMs: number;
  /** When a deployment took it out, unless it has returned or something else keeps it down. */
  takenOutAtMs: number;
  takenOutBy: string;
  /** When it last stopped serving for another reason. */
  lostAtMs: number;
  /** When the leader last had no way to know its state. */
  hiddenAtMs: number;
  /** When the balancer first asked after a reboot. */
  rebootedAtMs?: number;
  /** The boot of its host when the balancer last asked. Nobody asks a host that is off. */
  bootId?: string;
}

export class SimRotationChecker implements RotationChecker {
  private readonly world: World;
  private readonly backends = new Map<Instance, Backend>();

  constructor(world: World) {
    this.world = world;
  }

  heard(instance: Instance, state: Rotation['state']): void {
    const { world, nowMs } = this;
    const backend = this.backendOf(instance);
    if (state !== backend.state) {
      world.trace.line(`balancer: ${instance.name} is ${state}`);
      if (state === 'in' && instance.illness() !== '') world.count('last resort');
    }
    const served = backend.servesSinceMs <= nowMs;
    backend.state = state;
    if (state === 'in') {
      backend.inAtMs = nowMs;
      backend.inApp = instance.app;
      if (instance.illness() !== '') backend.illAtMs = nowMs;
    }
    const { bootId } = instance.host;
    if ((backend.bootId ?? bootId) !== bootId) backend.rebootedAtMs = nowMs;
    if (!isVisible(instance) || backend.rebootedAtMs === nowMs) backend.hiddenAtMs = nowMs;
    backend.bootId = bootId;
    if (this.serves(instance)) {
      backend.servesSinceMs = Math.min(backend.servesSinceMs, nowMs);
      backend.staysSinceMs = Math.min(backend.staysSinceMs, nowMs);
      backend.takenOutAtMs = -Infinity;
      return;
    }
    if (served && state === 'draining') {
      this.requireSettled(instance);
      this.takeOut(instance);
      world.reach('draining', instance);
    } else if (served) backend.lostAtMs = nowMs;
    backend.servesSinceMs = Infinity;
    if (nowMs - backend.lostAtMs >= unseenMs || state !== 'in') backend.staysSinceMs = Infinity;
    if (cannotReturn(instance)) backend.takenOutAtMs = -Infinity;
  }

  timesOf(instance: Instance): ReturnType<RotationChecker['timesOf']> {
    const { nowMs } = this;
    const { inAtMs, servesSinceMs, staysSinceMs, illAtMs } = this.backendOf(instance);
    return {
      outMs: nowMs - inAtMs,
      servesMs: nowMs - servesSinceMs,
      staysMs: nowMs - staysSinceMs,
      illMs: nowMs - illAtMs,
    };
  }

  plannedStop(instance: Instance): void {
    const { world, nowMs } = this;
    const { app, name, service } = instance;
    if (world.features.balancer === null || app?.flaw !== null || app.stopping || instance.illness() !== '') return;
    const backend = this.backendOf(instance);
    const { drainMs = defaults.drainMs } = world.features.balancer;
    // An instance that is down is not drained, and its next process has never been in rotation.
    const outMs = backend.inApp === app ? nowMs - backend.inAtMs : Infinity;
    if (backend.state === 'draining') world.count('drained');
    // Without faults the leader's view is current.
    const sinceMs = world.impact.whyFaulty(service) ? nowMs - staleMs : nowMs - askEveryMs;
    const serving = this.othersOf(instance).filter(
      (other) => this.serves(other) && other.host.daemon?.node.heldBy()?.service !== service,
    );
    const relief = serving.find((other) => !this.whyUnsteady(other, sinceMs)) ?? serving[0];
    if (outMs < drainMs && relief !== undefined) {
      const text = `${name} is stopped ${outMs} ms after it was in rotation, although ${relief.name} serves`;
      world.violate('drain', text, this.whyUndrained(instance, sinceMs) || this.whyUnsteady(relief, sinceMs));
    }
    if (this.serves(instance)) this.takeOut(instance);
  }

  findPending(service: string): string {
    if (this.world.features.balancer === null) return '';
    const all = this.world.instancesOf(service);
    const isIn = (one: Instance): boolean => this.backendOf(one).state === 'in';
    const isHealthy = (one: Instance): boolean => one.illness() === '';
    if (all.some(isHealthy)) {
      const wrong = all.find((one) => isIn(one) !== isHealthy(one));
      return wrong === undefined
        ? ''
        : `${wrong.name} is ${this.backendOf(wrong).state}: ${wrong.illness() || 'healthy'}`;
    }
    return all.filter(({ app }) => app !== null).length < 2 || all.some(isIn) ? '' : `${service} has no last resort`;
  }

  /** Returns why a leader with a view from `sinceMs` may not know that the instance can take the requests. */
  private whyUnsteady(instance: Instance, sinceMs: number): string | false {
    const { servesSinceMs, hiddenAtMs, rebootedAtMs = -Infinity, inApp } = this.backendOf(instance);
    if (rebootedAtMs >= sinceMs) return 'the other host has just rebooted';
    // Since the balancer last asked, the daemon may have stopped or the process restarted.
    const hasRestarted = (instance.host.daemon?.startedAtMs ?? 0) > Math.max(0, sinceMs);
    if (hiddenAtMs >= sinceMs || hasRestarted || !isVisible(instance)) return 'the other host was out of reach';
    return (
      (servesSinceMs > Math.max(askEveryMs, sinceMs) || inApp !== instance.app) && 'the other host has just started'
    );
  }

  /** Returns why a leader with a view from `sinceMs` may stop the instance without a drain. */
  private whyUndrained(instance: Instance, sinceMs: number): string | false {
    const { world } = this;
    const { servesSinceMs, hiddenAtMs, rebootedAtMs = -Infinity, lostAtMs } = this.backendOf(instance);
    if (world.checker.running.get(instance.service)?.deployment?.isFirst !== false)
      return 'a first or ended deployment';
    // A command that was ordered for an instance out of rotation does not wait if it arrives late.
    if (world.impact.whyFaulty(instance.service) && servesSinceMs > sinceMs && this.serves(instance)) {
      if (rebootedAtMs >= sinceMs) return 'the host has just rebooted';
      if (hiddenAtMs >= sinceMs) return 'the host was out of reach';
      if (instance.checker.request?.verb === 'rollback') return 'a late rollback';
    }
    return lostAtMs >= sinceMs && 'the instance has just been down';
  }

  private takeOut(instance: Instance): void {
    const { world, nowMs } = this;
    const record = world.checker.running.get(instance.service);
    const backend = this.backendOf(instance);
    backend.servesSinceMs = Infinity;
    backend.staysSinceMs = Infinity;
    if (record === undefined || endsService(record)) return;
    backend.takenOutAtMs = nowMs;
    backend.takenOutBy = record.id;
    // A rollback never waits for other hosts (P3).
    if (instance.checker.request?.verb === 'rollback') return;
    // The other hosts answer in the same millisecond.
    world.after(1, () => this.requireOneServing(instance));
  }

  private requireOneServing(instance: Instance): void {
    const { world, nowMs } = this;
    const others = this.othersOf(instance);
    const serves = (one: Instance): boolean =>
      one.illness() === '' && !one.app?.stopping && this.backendOf(one).state !== 'draining';
    if (others.some((one) => serves(one) || nowMs - this.backendOf(one).lostAtMs < reliefMs)) return;
    const away = others.find((one) => nowMs - this.backendOf(one).takenOutAtMs < reliefMs && !cannotReturn(one));
    if (away !== undefined)
      world.violate(
        'minimum in rotation',
        `${instance.name} is taken out before ${away.name} is back, and none serves`,
      );
  }

  private requireSettled(instance: Instance): void {
    const { world, nowMs } = this;
    const record = world.checker.running.get(instance.service);
    if (world.releases.get(record?.target.buildHash ?? '')?.spec.atOnce !== 1) return;
    const { settleMs = defaults.settleMs } = world.features.balancer ?? {};
    for (const other of this.othersOf(instance)) {
      const { takenOutBy, servesSinceMs } = this.backendOf(other);
      const inMs = nowMs - servesSinceMs;
      if (takenOutBy === record?.id && other.app?.flaw === null && inMs >= 0 && inMs < settleMs - askEveryMs)
        world.violateIfCalm(record, 'settle', `${instance.name} drains ${inMs} ms after ${other.name} has returned`);
    }
  }

  private get nowMs(): number {
    return this.world.sched.now();
  }

  private serves(instance: Instance): boolean {
    return this.backendOf(instance).state === 'in' && instance.illness() === '' && !instance.app?.stopping;
  }

  private othersOf(instance: Instance): Instance[] {
    return this.world.instancesOf(instance.service).filter((one) => one !== instance);
  }

  private backendOf(instance: Instance): Backend {
    const backend = this.backends.get(instance) ?? {
      state: 'out',
      inAtMs: -Infinity,
      inApp: null,
      illAtMs: -Infinity,
      servesSinceMs: Infinity,
      staysSinceMs: Infinity,
      takenOutAtMs: -Infinity,
      takenOutBy: '',
      lostAtMs: -Infinity,
      hiddenAtMs: -Infinity,
    };
    this.backends.set(instance, backend);
    return backend;
  }
}

/** The revert of a first deployment ends the service too. */
const endsService = ({ deployment, revertBegun }: Omit<UpdateRecord, 'tasks'>): boolean =>
  deployment?.action === 'stop' || deployment?.action === 'remove' || (revertBegun && deployment?.isFirst === true);

const isVisible = ({ host, world }: Instance): boolean => host.daemon?.isConnected() === true && world.net.loss === 0;

/** Whether waiting for the instance would not help. */
function cannotReturn({ world, service, app, checker, portWanted, stoppedManually }: Instance): boolean {
  if (portWanted || stoppedManually || app?.stopping === 'by-hand' || world.outages.has(service)) return true;
  return checker.trial === null && (checker.committed === emptyRelease || Boolean(app?.flaw));
}
