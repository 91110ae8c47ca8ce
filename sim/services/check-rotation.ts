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

interface Backend {
  state: Rotation['state'];
  /** When the balancer last heard 'in', and which process ran then. */
  inAtMs: number;
  inApp: App | null;
  /** Since when it has been in rotation and has served. */
  servesSinceMs: number;
  /** When a deployment took it out, unless it has returned or something else keeps it down. */
  takenOutAtMs: number;
  takenOutBy: string;
  /** When it last stopped serving for another reason. */
  lostAtMs: number;
  /** When the leader last had no way to know its state. */
  hiddenAtMs: number;
  /** The boot of its host when the balancer last asked. Nobody asks a host that is off. */
  bootId?: string;
}

export class SimRotationChecker implements RotationChecker {
  private readonly world: World;
  private readonly backends = new Map<Instance, Backend>();
  private readonly copiedAtMs = new Map<Instance, number>();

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
    }
    const { bootId } = instance.host;
    if (!isVisible(instance) || (backend.bootId ?? bootId) !== bootId) backend.hiddenAtMs = nowMs;
    backend.bootId = bootId;
    if (this.serves(instance)) {
      backend.servesSinceMs = Math.min(backend.servesSinceMs, nowMs);
      backend.takenOutAtMs = -Infinity;
      return;
    }
    if (served && state === 'draining') {
      this.requireSettled(instance);
      this.takeOut(instance);
      world.reach('draining', instance);
    } else if (served) backend.lostAtMs = nowMs;
    backend.servesSinceMs = Infinity;
    if (cannotReturn(instance)) backend.takenOutAtMs = -Infinity;
  }

  timesOf(instance: Instance): { outMs: number; servesMs: number } {
    const { inAtMs, servesSinceMs } = this.backendOf(instance);
    return { outMs: this.nowMs - inAtMs, servesMs: this.nowMs - servesSinceMs };
  }

  gotCopy(instance: Instance): void {
    this.copiedAtMs.set(instance, this.nowMs);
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
    const sinceMs = world.hadFault ? nowMs - staleMs : nowMs - askEveryMs;
    const relief = this.othersOf(instance).find((other) => {
      const { servesSinceMs, hiddenAtMs, inApp } = this.backendOf(other);
      // Since the balancer last asked, the daemon may have stopped or the process restarted.
      const isUnchanged = isVisible(other) && inApp === other.app;
      const isSteady = servesSinceMs <= Math.max(askEveryMs, sinceMs) && hiddenAtMs < sinceMs && isUnchanged;
      return isSteady && this.serves(other) && other.host.daemon?.node.heldBy()?.service !== service;
    });
    const isKnown = backend.lostAtMs < sinceMs && world.checker.running.get(service)?.deployment?.isFirst === false;
    // A rollback that was ordered for an instance out of rotation does not wait if it arrives late (P3). Neither does
    // the restart of one that was still starting after its host had returned.
    const isLate =
      (instance.checker.request?.verb === 'rollback' || backend.hiddenAtMs >= sinceMs) &&
      world.hadFault &&
      backend.servesSinceMs > sinceMs &&
      this.serves(instance);
    // The model can deliver a copy of a command to the host's next daemon, which drains again. No TLS connection can.
    const hasCopy = (this.copiedAtMs.get(instance) ?? -Infinity) >= sinceMs;
    const isCopy = hasCopy && backend.hiddenAtMs >= sinceMs && backend.state === 'draining';
    if (outMs < drainMs && relief !== undefined && isKnown && !isLate && !isCopy)
      world.violate('drain', `${name} is stopped ${outMs} ms after it was in rotation, although ${relief.name} serves`);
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

  private takeOut(instance: Instance): void {
    const { world, nowMs } = this;
    const record = world.checker.running.get(instance.service);
    const backend = this.backendOf(instance);
    backend.servesSinceMs = Infinity;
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
    if (!world.hasNoFaults || world.releases.get(record?.target.buildHash ?? '')?.spec.atOnce !== 1) return;
    const { settleMs = defaults.settleMs } = world.features.balancer ?? {};
    for (const other of this.othersOf(instance)) {
      const { takenOutBy, servesSinceMs } = this.backendOf(other);
      const inMs = nowMs - servesSinceMs;
      if (takenOutBy === record?.id && other.app?.flaw === null && inMs >= 0 && inMs < settleMs - askEveryMs)
        world.violate('settle', `${instance.name} drains ${inMs} ms after ${other.name} has returned`);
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
      servesSinceMs: Infinity,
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
