/** Decides whether one instance is in rotation, and records that for the readiness server. */
import { asClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { InstanceState } from '../../../ports/services.ts';
import type { Rotation } from '../../../services/messages.ts';
import { askedPrecisionMs, type RotationFiles, type Verdict } from '../../../services/readiness-files.ts';
import { unusedMs } from '../commands/hold.ts';

export interface RotationDeps {
  clock: Clock;
  logger: Logger;
  /** Absent without `services.listen`. */
  rotationFiles?: RotationFiles | undefined;
  /** A reboot holds the host, which drains all its instances. Default: none does. */
  isRebooting?(): boolean;
}

/** The part of the monitor's status that decides the rotation. */
interface Observed {
  state: InstanceState;
  process: { incarnation: string } | null;
  isUnchecked: boolean;
  findings: { beside?: { incarnation: string; state: InstanceState } };
}

interface Drain {
  updateId: string;
  untilMs: number;
  /** The drain ends with this incarnation. Until one is chosen, a crash does not end it. */
  incarnation: string | undefined;
  /** The process is being stopped. */
  used: boolean;
}

/** A drain or an 'out' outlasts its daemon by at most this time. */
const verdictMs = 30_000;
const renewMs = 9_000;
const askedMs = 60_000;

/** Changes take effect at the next `observe`. No method throws. */
export class InstanceRotation {
  lastResort: boolean;
  private readonly deps: RotationDeps;
  private readonly service: string;
  private drain: Drain | null = null;
  private recorded: Verdict | null;
  private current: { state: Rotation['state']; incarnation: string; isInByHealth: boolean; sinceMs: number };
  private hasWarned = false;

  constructor(deps: RotationDeps, service: string) {
    const nowMs = deps.clock.nowMs();
    this.deps = deps;
    this.service = service;
    this.recorded = deps.rotationFiles?.read(service) ?? null;
    this.lastResort = this.recorded?.lastResort === true && nowMs < this.recorded.untilMs;
    this.current = { state: 'out', incarnation: '', isInByHealth: false, sinceMs: nowMs };
  }

  /** Begins or renews a drain. A trial can roll back on its own, so its drain ends with the current process. */
  beginDrain(updateId: string, drainMs: number, onTrial: boolean): void {
    if (this.drain?.updateId === updateId && this.drain.used) return;
    const untilMs = this.deps.clock.nowMs() + drainMs + unusedMs;
    this.drain = { updateId, untilMs, incarnation: onTrial ? this.current.incarnation : undefined, used: false };
  }

  /** Keeps the deployment's drain until the current process is replaced, and at most for `limitMs`. */
  useDrain(updateId: string, limitMs: number): void {
    if (!this.isDrainedBy(updateId)) return;
    const { incarnation } = this.current;
    this.drain = { updateId, untilMs: this.deps.clock.nowMs() + limitMs, incarnation, used: true };
  }

  isDrainedBy(updateId: string): boolean {
    return this.drain?.updateId === updateId;
  }

  endDrain(matches: (drain: Drain) => boolean): void {
    if (this.drain !== null && matches(this.drain)) this.drain = null;
  }

  observe({ state: health, process, isUnchecked, findings: { beside } }: Observed): void {
    const nowMs = this.deps.clock.nowMs();
    const incarnation = process?.incarnation ?? '';
    const { drain, recorded } = this;
    if (drain !== null && (nowMs >= drain.untilMs || (drain.incarnation ?? incarnation) !== incarnation))
      this.drain = null;
    const isOff = health === 'stopped' || health === 'absent';
    if (isOff) this.lastResort = false;
    // A daemon that has just started must not take a running service out of rotation before it has checked it.
    const wasIn = isUnchecked && recorded?.incarnation === incarnation && recorded.state === 'in';
    const byHealth = health === 'healthy' || wasIn ? 'in' : 'out';
    const state = this.drain === null && !this.deps.isRebooting?.() ? byHealth : 'draining';
    if (!isUnchecked || state === 'draining' || this.lastResort)
      this.record({ incarnation, state, ...(beside?.state === 'healthy' && { beside: beside.incarnation }) }, isOff);
    this.advance(this.lastResort ? 'in' : state, incarnation, state === 'in');
  }

  report(): Rotation {
    const { state, sinceMs } = this.current;
    return describeRotation(this.deps, this.service, state, this.deps.clock.nowMs() - sinceMs);
  }

  private advance(state: Rotation['state'], incarnation: string, isInByHealth: boolean): void {
    const { current } = this;
    // A load balancer may have dropped a last resort for its failed requests, so one that recovers settles again.
    const isBack = state === 'in' && (incarnation !== current.incarnation || (isInByHealth && !current.isInByHealth));
    const sinceMs = state !== current.state || isBack ? this.deps.clock.nowMs() : current.sinceMs;
    this.current = { state, incarnation, isInByHealth, sinceMs };
  }

  private record(judged: Omit<Verdict, 'lastResort' | 'untilMs'>, isOff: boolean): void {
    const { incarnation, state, beside } = judged;
    const { rotationFiles, clock, logger } = this.deps;
    if (rotationFiles === undefined) return;
    const { recorded, lastResort, service } = this;
    const untilMs = clock.nowMs() + verdictMs;
    const isSame =
      recorded?.incarnation === incarnation &&
      recorded.state === state &&
      recorded.beside === beside &&
      recorded.lastResort === lastResort;
    const needsRenewal = lastResort || (state !== 'in' && !isOff);
    if (isSame && (!needsRenewal || untilMs - recorded.untilMs < renewMs)) return;
    const verdict = { ...judged, lastResort, untilMs };
    try {
      rotationFiles.write(service, verdict);
      this.recorded = verdict;
      this.hasWarned = false;
    } catch (thrown) {
      const fields = { service, state, error: asClusterError(thrown).message };
      if (!this.hasWarned) logger.warn(fields, 'cannot record the rotation; load balancers get an outdated answer');
      this.hasWarned = true;
    }
  }
}

/** The defaults describe a service that this host does not have. */
export function describeRotation(
  { rotationFiles, clock }: RotationDeps,
  service: string,
  state: Rotation['state'] = 'out',
  forMs = 0,
): Rotation {
  const askedAtMs = rotationFiles?.askedAtMs(service) ?? Number.NEGATIVE_INFINITY;
  const asked = clock.nowMs() - askedAtMs <= askedMs + askedPrecisionMs;
  return { state, forMs, listens: rotationFiles !== undefined, asked };
}
