/** Checks a worker, which fails its checks while it recycles: just before its exit, and until its successor has started. */
import { orElse } from '../../../base/files.ts';
import { minWorkMs } from '../../../guard/service/start/recycling.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import { type CheckResult, failedResult } from './checks.ts';
import type { Checks } from './instance-status.ts';

interface Worker {
  /** That of `asOneProcess`. */
  process: ServiceProcess;
  readyMs: number;
  checks: Checks;
  check(): Promise<CheckResult>;
  /** Its record as it is now. */
  read(): ServiceProcess | null | undefined;
}

/** The time from a failed check to the report of the exit that explains it. */
const exitMs = 3_000;
const exitPollMs = 250;
/** The time that the service manager may take to start the successor. */
const restartMs = 5_000;

/** Returns null for a failure that recycling explains. The caller records any other result. Rejects only like `check`. */
export async function checkWorker(clock: Clock, worker: Worker): Promise<CheckResult | null> {
  const { process, checks, readyMs } = worker;
  const start = process.latest ?? process;
  const result = process.recycled ? failedResult('not started again after exit code 0') : await worker.check();
  if (result.passed) {
    checks.passedIn = start.incarnation;
    checks.recyclingSinceMs = null;
  }
  if (result.passed || checks.failuresInRow > 0) return result;
  const hasPassed = checks.passedIn === start.incarnation;
  if (process.recycled || (hasPassed && result.cause !== 'timeout' && (await recyclesNow(clock, worker))))
    checks.recyclingSinceMs ??= clock.nowMs();
  else if (process.first !== undefined && !hasPassed) checks.recyclingSinceMs ??= start.startedAtMs;
  // Successors that never pass a check share one deadline.
  if (checks.recyclingSinceMs === null || clock.nowMs() - checks.recyclingSinceMs >= restartMs + readyMs) return result;
  checks.lastMs = clock.nowMs();
  return null;
}

async function recyclesNow(clock: Clock, { process, read }: Worker): Promise<boolean> {
  const { incarnation, startedAtMs } = process.latest ?? process;
  const untilMs = clock.nowMs() + exitMs;
  if (untilMs - startedAtMs < minWorkMs) return false;
  for (; ; await clock.sleep(exitPollMs)) {
    const now = orElse(read, null);
    if (now?.incarnation !== incarnation) return now?.first?.incarnation === process.incarnation;
    if (now.state !== 'running' || clock.nowMs() >= untilMs) return now.recycled === true;
  }
}
