/**
 * Follows the process beside `web` (design/traffic.md) for the instance's monitor, which decides when to read and when
 * to check.
 */

import { orElse } from '../../../base/files.ts';
import type { BesideReport, InstanceReport } from '../../../services/messages.ts';
import type { BesideProcess } from '../../../services/service-host.ts';
import { isEnding } from '../../../services/slot-transitions.ts';
import type { reachOf } from '../../../services/sockets.ts';
import { type CheckResult, examine } from './checks.ts';
import {
  type Checks,
  type DiskFacts,
  excuseRateLimit,
  type InstanceStatus,
  intervalOf,
  intervals,
  judgeInstance,
  never,
  noChecks,
  recordCheck,
} from './instance-status.ts';
import { createPortComparison } from './lacked-ports.ts';
import { createNotes, type NoteDeps } from './notes.ts';
import type { CheckOutcome, Probe } from './probe.ts';

export interface BesideDeps extends NoteDeps {
  probe: Probe;
  /** Without it, only the next check finds that a process has begun to listen. */
  isPortOpen?(port: number): Promise<boolean>;
  reachOf?: typeof reachOf;
}

/** No method throws or rejects. All but `exchange` and `observe` use what `observe` got last. */
export interface BesideMonitor {
  /** Call it when another process serves. It keeps the checks of the `former` one, and returns any of the new one. */
  exchange(former: Checks, facts: DiskFacts): Checks | null;
  observe(facts: DiskFacts, watchingSinceMs: number): BesideReport | undefined;
  /** The interval between its checks, in ms. It is infinite if there is nothing to check. */
  intervalMs(): number;
  /** Returns null if no check is due. */
  check(maxAgeMs: number): Promise<void> | null;
  /** Whether a deployment waits for the process to open its port. */
  awaitsPort(): boolean;
  /** Returns true once for each process, when it has. Unlike a check, it reads no socket table and sends no request. */
  hasOpenedPort(): Promise<boolean>;
  /** Whether it was told to end a moment ago. */
  isAboutToEnd(): boolean;
  /** Its latest check. That has a `cause` only while the process runs. */
  lastCheck(): CheckOutcome;
  lackedPorts(): InstanceReport['lackedPorts'];
}

/** A healthy process that has waited this long for its switch is in a pause, or was left behind. */
export const closelyMs = 30_000;
/** A process that takes longer to end probably waits for open requests. */
const quickEndMs = 3_000;

/** @param committedLimitedMs returns when the committed release last answered 429 */
export function createBesideMonitor(deps: BesideDeps, name: string, committedLimitedMs: () => number): BesideMonitor {
  const { clock } = deps;
  const notes = createNotes(deps, name);
  const ports = createPortComparison(deps.host, name);
  /** With the process that serves. `now` has the one beside in its place. */
  let latest: DiskFacts | null = null;
  let checks = noChecks('');
  let now: (InstanceStatus & { process: BesideProcess }) | null = null;
  let checking: { of: Checks; done: Promise<void> } | null = null;
  let isTrialOpen = false;
  let watchedSinceMs = never;
  let endingSinceMs: number | null = null;
  /** The latest incarnation that was seen with an open port. */
  let listening = '';

  const awaitsPort = (): boolean =>
    deps.isPortOpen !== undefined &&
    now?.state === 'starting' &&
    now.process.state === 'running' &&
    now.process.incarnation !== listening &&
    clock.nowMs() - now.process.askedAtMs < closelyMs;

  /** The guard's evidence needs the checks of a process that has never served. A trial's notes come first. */
  const needsNotes = ({ process }: { process: BesideProcess }): boolean =>
    process.updateId !== '' && process.incarnation !== '' && !isEnding(process) && !isTrialOpen;

  const checkOnce = async (before: NonNullable<typeof now>, mine: Checks): Promise<void> => {
    const facts = latest;
    const isNew = before.process.updateId !== '';
    const excuse = (result: CheckResult): CheckResult =>
      excuseRateLimit(mine, result, { nowMs: clock.nowMs(), isNew, committedLimitedMs: committedLimitedMs() });
    const result = await notes.timed(examine(deps, name, before, false, excuse));
    const { port } = before.process;
    if (result.passed && port !== null) mine.reach ??= orElse(() => deps.reachOf?.(port) ?? null, null);
    if (facts !== null) await ports.update(facts, result.passed);
    recordCheck(mine, result, clock.nowMs());
    if (checking?.of === mine) checking = null;
    // A share may last for hours, so a second check must confirm a failure.
    const turned = before.process.share !== undefined && mine.failuresInRow > 1 && ({ turnedUnhealthy: true } as const);
    if (now !== null && mine === checks && needsNotes(now))
      notes.write(now.process, now, watchedSinceMs, { ...result, healthy: result.passed, ...turned });
  };

  return {
    exchange(former, { process, beside }) {
      const taken = checks.incarnation !== '' && checks.incarnation === process?.incarnation ? checks : null;
      if (former.incarnation === beside?.process.incarnation) checks = former;
      return taken;
    },
    observe(all, watchingSinceMs) {
      const { beside, ...facts } = all;
      latest = all;
      now = null;
      endingSinceMs = beside && isEnding(beside.process) ? (endingSinceMs ?? clock.nowMs()) : null;
      if (beside === undefined) return undefined;
      const { process, spec } = beside;
      const { release, secrets = '', updateId, incarnation, crashes, slotState, share, askedAtMs } = process;
      const nowMs = clock.nowMs();
      [isTrialOpen, watchedSinceMs] = [facts.onTrial, watchingSinceMs];
      if (checks.incarnation !== incarnation) checks = noChecks(incarnation);
      // As on trial, one failed check counts against a process that has never had a request.
      const own = { ...facts, process, spec, installed: release, onTrial: updateId !== '' && !share };
      const itself = { ...own, isPrevious: false, switchingFrom: undefined };
      const [state, reason] =
        incarnation === ''
          ? (['starting', 'not started'] as const)
          : judgeInstance(itself, checks, { nowMs, watchingSinceMs, crash: '', stopped: false });
      now = { ...itself, state, reason, healthyForMs: 0, isUnchecked: false, findings: {} };
      if (state !== 'healthy' && checking !== null && needsNotes(now)) notes.keepFresh(process, now, watchingSinceMs);
      const forMs = Math.max(0, nowMs - askedAtMs);
      return {
        release,
        secrets,
        updateId,
        incarnation,
        state,
        reason,
        forMs,
        crashes,
        ...(isEnding(process) && { ending: true }),
        ...(slotState === 'stopping' && { stopping: true }),
        ...(share && { share }),
      };
    },
    intervalMs() {
      if (now === null) return Number.POSITIVE_INFINITY;
      const { process, spec } = now;
      if (isEnding(process)) return intervals.socket.trial;
      const isAwaited = now.onTrial && clock.nowMs() - process.askedAtMs < closelyMs + (spec?.readyMs ?? 0);
      return intervalOf({ ...now, onTrial: isAwaited || process.share !== undefined }, checks);
    },
    check(maxAgeMs) {
      if (now === null || isEnding(now.process) || now.process.incarnation === '') return null;
      if (clock.nowMs() - checks.lastMs < maxAgeMs) return null;
      if (checking?.of !== checks) checking = { of: checks, done: checkOnce(now, checks) };
      return checking.done;
    },
    awaitsPort,
    async hasOpenedPort() {
      const { port, incarnation = '' } = now?.process ?? {};
      if (!awaitsPort() || checking !== null || !port || !(await deps.isPortOpen?.(port))) return false;
      listening = incarnation;
      return true;
    },
    isAboutToEnd: () => endingSinceMs !== null && clock.nowMs() - endingSinceMs < quickEndMs,
    lackedPorts: ports.report,
    lastCheck: () => (now?.process.state === 'running' ? checks.last : { ...checks.last, cause: undefined }),
  };
}
