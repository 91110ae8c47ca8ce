/** Passes the checks of a new release on to the guard, which reads an old note as a daemon that is away. */

import type { Clock } from '../../../ports/clock.ts';
import type { CheckNote, ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import type { SmokeTests } from '../pages/smoke.ts';
import type { CheckResult } from './checks.ts';
import type { InstanceStatus } from './instance-status.ts';
import type { CheckOutcome } from './probe.ts';

export interface NoteDeps {
  host: ServiceHost;
  clock: Clock;
  bootId: string;
  smoke?: SmokeTests | undefined;
}

/** A check with the monitor's verdict. The note leaves out `passed`. */
export type NotedCheck = Pick<
  CheckNote,
  'healthy' | 'seen' | 'portTaken' | 'excerpt' | 'webHealthy' | 'turnedUnhealthy'
> &
  Partial<Pick<CheckOutcome, 'passed' | 'cause' | 'silentPort'>>;

const noteMs = 250;
/** A check hangs if it takes this much longer than the one before it. */
const hangMs = 1_000;

export function createNotes({ host, clock, bootId, smoke }: NoteDeps, name: string) {
  let last: CheckNote | null = null;
  let ofWeb: { incarnation: string; result: NotedCheck } | null = null;
  let tookMs = 0;
  let runningSinceMs: number | null = null;
  /** `result` is that of the process `web`. */
  const write = (web: ServiceProcess, all: InstanceStatus, watchingSinceMs: number, result: NotedCheck): void => {
    ofWeb = { incarnation: web.incarnation, result };
    const isCombined = all.processes !== undefined && result.healthy;
    const incarnation = (isCombined || result.webHealthy ? all.process : web)?.incarnation ?? '';
    const others = isCombined &&
      all.state !== 'healthy' && { healthy: false, webHealthy: true as const, seen: all.reason, ...all.failing };
    const { passed: _passed, cause, silentPort, ...noted } = result;
    const sign = cause !== undefined && { sign: { cause, silentPort } };
    last = {
      ...noted,
      ...sign,
      ...others,
      incarnation,
      release: web.release,
      bootId,
      atMs: clock.nowMs(),
      watchingSinceMs,
    };
    host.note(name, { ...last, ...smoke?.note(name) });
  };
  /** A hanging check replaces the reason of an earlier failure. */
  const repeat = (web: ServiceProcess, all: InstanceStatus, watchingSinceMs: number): void => {
    const unanswered = { healthy: false, seen: 'no response to the health check', portTaken: false };
    const hangs = runningSinceMs !== null && clock.nowMs() - runningSinceMs > tookMs + hangMs;
    const result = ofWeb?.incarnation === web.incarnation ? ofWeb.result : unanswered;
    write(
      web,
      all,
      watchingSinceMs,
      hangs && !result.healthy ? { ...result, seen: unanswered.seen, cause: undefined } : result,
    );
  };
  return {
    write,
    repeat,
    last: () => last,
    timed(check: Promise<CheckResult>): Promise<CheckResult> {
      const sinceMs = clock.nowMs();
      runningSinceMs = sinceMs;
      return check.finally(() => {
        tookMs = clock.nowMs() - sinceMs;
        runningSinceMs = null;
      });
    },
    /**
     * Repeats the latest result while a slow check runs, and when a replica has started. The guard ignores a note about
     * an earlier incarnation of the instance, and counts no request until it has accepted one.
     */
    keepFresh(web: ServiceProcess, all: InstanceStatus, watchingSinceMs: number): void {
      const isCurrent = [web, all.process].some((one) => one?.incarnation === last?.incarnation);
      if (last === null || !isCurrent || clock.nowMs() - last.atMs >= noteMs) repeat(web, all, watchingSinceMs);
    },
  };
}
