/**
 * Carries out a local rollback. It takes the place of the leader and the daemon: it sends their requests to the guard,
 * and checks the health itself. So the target is on trial like any release, and the guard returns to the committed
 * one if the target fails, or if this process or the host dies before the commit (P2, P3).
 */

import { openTrialOf } from '../../agent/services/commands/hold.ts';
import type { InstanceStatus } from '../../agent/services/health/instance-status.ts';
import { createMonitor, filesOf, type Monitor, type MonitorDeps } from '../../agent/services/health/monitor.ts';
import { asClusterError } from '../../errors.ts';
import { readEpoch } from '../../guard/epoch.ts';
import { specOf } from '../../guard/service/files.ts';
import { readInstance } from '../../guard/service/instance.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import type { InstanceState } from '../../ports/services.ts';
import { readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { findExcuse } from '../../services/blame/causes.ts';
import { hostEvidenceOf } from '../../services/blame/excuses.ts';
import type { ServiceRollback } from '../../services/messages.ts';
import { describeOutOfMemory } from '../../services/out-of-memory.ts';
import type { HostRequest } from '../../services/service-host.ts';
import { instanceStopMs } from '../../services/spec.ts';
import type { LocalPlan } from './choose-release.ts';

export interface LocalResult {
  /** 'failed': the target is installed but not healthy, or its trial has not ended. */
  outcome: 'committed' | 'rolled-back' | 'failed';
  /** What the host runs now. `reason` is '' if it is healthy. */
  instance: { version: string; state: InstanceState; reason: string };
  /** Why the target was rolled back, with its last lines. */
  failure: { seen: string; evidence: string[] } | null;
}

interface Run extends Omit<MonitorDeps, 'onChange'> {
  plan: LocalPlan;
  /** Names the trial. It is also the id of the mark (local-rollback-mark.ts), which must be on the disk already. */
  id: string;
  /** Rolls the trial back. */
  interrupted: AbortSignal;
}

const pollMs = 200;
const bootsMax = 3;
/** The time for the guard's own work, such as hashing the release before the commit. */
const marginMs = 60_000;

/** Throws ClusterError if the guard refuses a request or does not respond. */
export async function runLocalRollback(run: Run): Promise<LocalResult> {
  const { plan, host, clock, id } = run;
  const { service, target, knownGood, endsTrial } = plan;
  const base = host.baseOf(service);
  const monitor = createMonitor({ ...run, onChange: () => {} }, service);
  const over = new AbortController();
  const epoch = readEpoch(base);
  const request = (change: HostRequest): Promise<void> => host.request(service, change).finally(monitor.expectChange);
  const { readyMs = 0, soakMs = 0 } = readSpec(releasePath(base, target.buildHash)) ?? {};
  const stopMs = Math.max(...[target.buildHash, knownGood, readInstalled(base)].map((one) => stopMsOf(base, one)));
  const trialMs = stopMs + readyMs + soakMs + marginMs;
  let seen: string | null = null;
  try {
    void monitor.run(over.signal);
    if (endsTrial !== null) await request({ verb: 'rollback', updateId: endsTrial, epoch });
    if (target.buildHash !== knownGood) {
      const trial = { release: target.buildHash, trialMs, healthTimeoutMs: readyMs, bootsMax };
      await request({ verb: 'activate', updateId: id, epoch, ...trial });
      const commit = (incarnation: string) => request({ verb: 'commit', updateId: id, epoch, incarnation });
      seen = await soakAndCommit(run, monitor, trialMs, commit).catch((thrown) => asClusterError(thrown).message);
      if (openTrialOf(base) === id) await request({ verb: 'rollback', updateId: id, epoch });
    }
    const { state, reason, spec, installed, onTrial } = await untilStarted(run, monitor, stopMs);
    await stopBeside(run, stopMs, () => request({ verb: 'stop-beside', updateId: id, epoch }));
    const instance = { version: spec?.version ?? 'unknown', state, reason };
    const { lastRollback } = readInstance(base, { clock, ...filesOf(run, service) });
    if (lastRollback?.updateId === id) {
      const failure = { seen: seen ?? describeRollback(service, lastRollback), evidence: lastRollback.logTail };
      return { outcome: 'rolled-back', instance, failure };
    }
    const isDone = installed === target.buildHash && !onTrial && state !== 'unhealthy' && state !== 'starting';
    return { outcome: isDone ? 'committed' : 'failed', instance, failure: null };
  } finally {
    over.abort();
  }
}

/** Stops the process that served before the traffic moved. If that fails, the leader stops it later. */
async function stopBeside(
  { plan, host, clock, interrupted }: Run,
  stopMs: number,
  ask: () => Promise<void>,
): Promise<void> {
  const untilMs = clock.nowMs() + 2 * stopMs;
  while (host.beside?.(plan.service) && !interrupted.aborted && clock.nowMs() < untilMs) {
    await ask().catch(() => {});
    await clock.sleep(pollMs, interrupted);
  }
}

function stopMsOf(base: string, release: string | null): number {
  const spec = release === null ? null : specOf(base, release);
  return spec === null ? 0 : instanceStopMs(spec);
}

/** Returns why the trial must be rolled back, or null if it has ended. One process must stay healthy (P4). */
async function soakAndCommit(
  { plan, host, clock, id, interrupted }: Run,
  monitor: Monitor,
  trialMs: number,
  commit: (incarnation: string) => Promise<void>,
): Promise<string | null> {
  const untilMs = clock.nowMs() + trialMs + (monitor.status().spec?.stopMs ?? 0);
  let passed: string | undefined;
  while (openTrialOf(host.baseOf(plan.service)) === id) {
    const { state, reason, process, healthyForMs, spec, onTrial, installed, findings } = monitor.status();
    if (!onTrial || installed !== plan.target.buildHash) return null;
    if (interrupted.aborted) return 'the command was interrupted';
    if (clock.nowMs() >= untilMs) return `did not become healthy (last: ${reason})`;
    if (state === 'healthy') passed ??= process?.incarnation;
    if (passed !== undefined) {
      if (state !== 'healthy' || process?.incarnation !== passed)
        return `did not stay healthy: ${reason || 'it ended'}`;
      if (healthyForMs >= (spec?.soakMs ?? 0) && !findings.unanswered) await commit(passed);
    }
    await clock.sleep(pollMs, interrupted);
  }
  return null;
}

/** Waits until the installed release is healthy or has failed. */
async function untilStarted({ clock, interrupted }: Run, monitor: Monitor, stopMs: number): Promise<InstanceStatus> {
  const { readyMs = 0 } = monitor.status().spec ?? {};
  const untilMs = clock.nowMs() + stopMs + readyMs + marginMs;
  for (; ; await clock.sleep(pollMs, interrupted)) {
    const now = monitor.status();
    const isStarting = now.state === 'starting' || now.onTrial;
    if (!isStarting || interrupted.aborted || clock.nowMs() >= untilMs) return now;
  }
}

function describeRollback(service: string, rollback: ServiceRollback): string {
  const { cause, why, lastCheck, exitCode, signal, outOfMemory } = rollback;
  const exit = signal ?? (exitCode === null ? '' : `exit code ${exitCode}`);
  const last = outOfMemory ? describeOutOfMemory(outOfMemory) : cause === 'boots' ? exit : lastCheck;
  return findExcuse(service, hostEvidenceOf(rollback))?.seen ?? `${why}${last && ` (last: ${last})`}`;
}
