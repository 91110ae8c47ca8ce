/**
 * Runs the operator's hooks. beforeRestart and afterRestart surround a restart, for example to update a load balancer.
 * A failing beforeRestart cancels the activation before any change; afterRestart cannot, because the restart has
 * happened. The notification hook receives notifications.
 */
import { join } from 'node:path';
import { errno, quietly, readOrEmpty, removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { runTask } from '../../base/tasks/run.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Delivery } from '../../ports/webhooks.ts';

interface Hook {
  argv: string[];
  /** The whole process group is killed after this time, in ms. */
  timeoutMs: number;
}

export interface HooksConfig {
  beforeRestart?: Hook | undefined;
  afterRestart?: Hook | undefined;
}

interface HookedRestart {
  updateId: string;
  release: string;
}

/** `data/last-hook.json`: the result of the last hook. */
export interface HookOutcome extends HookedRestart {
  hook: 'beforeRestart' | 'afterRestart';
  argv: string[];
  ok: boolean;
  exitCode: number | null;
  signal: string | null;
  timedOut: boolean;
  /** Why the hook failed to start; '' if it started. */
  spawnError: string;
  /** The last 2,000 characters of its output. */
  outputTail: string;
  at: string;
}

export interface Hooks {
  /**
   * Throws ClusterError 'refused' with the hook's name, exit status and output if it fails. Throws 'disk' if the
   * pending afterRestart hook cannot be recorded; afterRestart has then already run.
   */
  beforeRestart(restart: HookedRestart): Promise<void>;
  /**
   * Runs once for each beforeRestart call, whichever release runs now. A failure is only logged and recorded. Never
   * rejects.
   */
  afterRestart(): Promise<void>;
}

export interface HooksDeps {
  base: string;
  nodeId: string;
  config: HooksConfig;
  clock: Clock;
  logger?: Logger;
  /** Aborts a running hook. */
  signal?: () => AbortSignal;
}

const tailChars = 2_000;
const lastHookFile = (base: string): string => join(nodePaths(base).data, 'last-hook.json');
/** Exists between the two hooks, and names the restart for which afterRestart is pending. */
const pendingHookFile = (base: string): string => join(nodePaths(base).data, 'hook-due.json');

/** Creates the restart hooks of one node. */
export function createHooks(deps: HooksDeps): Hooks {
  const { base, config } = deps;
  return {
    async beforeRestart(restart) {
      if (config.beforeRestart !== undefined) {
        const outcome = await runHook(deps, 'beforeRestart', config.beforeRestart, restart);
        if (!outcome.ok) throw refusal(deps, config.beforeRestart, outcome);
      }
      if (config.afterRestart !== undefined) await recordPendingHook(deps, config.afterRestart, restart);
    },
    async afterRestart() {
      try {
        const restart = readPendingHook(base);
        if (restart === null || config.afterRestart === undefined) return;
        // Remove the file first, so that a hook that crashes the daemon does not run forever.
        removeDurable(pendingHookFile(base));
        await runAfter(deps, config.afterRestart, restart);
      } catch (thrown) {
        deps.logger?.warn({ seen: String(thrown) }, 'the afterRestart hook was not run');
      }
    },
  };
}

/** The next process learns of the pending hook only from this file. Without it the node would stay out of service. */
async function recordPendingHook(deps: HooksDeps, after: Hook, restart: HookedRestart): Promise<void> {
  try {
    writeJsonAtomic(pendingHookFile(deps.base), restart);
  } catch (cause) {
    if (deps.config.beforeRestart !== undefined) await runAfter(deps, after, restart);
    const next = 'free up disk space or make the disk writable; the node still runs the same release';
    const seen = `${pendingHookFile(deps.base)}: ${errno(cause) || String(cause)}`;
    const what = 'cannot record the pending afterRestart hook';
    throw new ClusterError('disk', what, { nodeId: deps.nodeId, seen, next }, cause);
  }
}

async function runAfter(deps: HooksDeps, after: Hook, restart: HookedRestart): Promise<void> {
  const outcome = await runHook(deps, 'afterRestart', after, restart);
  if (!outcome.ok) deps.logger?.warn({ ...outcome }, 'the afterRestart hook failed');
}

function readPendingHook(base: string): HookedRestart | null {
  const text = readOrEmpty(pendingHookFile(base));
  if (text === null) return null;
  const { updateId, release } = fieldsOf(text) ?? {};
  return { updateId: String(updateId ?? ''), release: String(release ?? '') };
}

async function runHook(
  deps: HooksDeps,
  name: HookOutcome['hook'],
  hook: Hook,
  restart: HookedRestart,
): Promise<HookOutcome> {
  let tail = '';
  const keep = (chunk: Uint8Array): void => {
    tail = (tail + Buffer.from(chunk).toString('utf8')).slice(-tailChars);
  };
  const env = {
    CLAUDECLUSTER_HOOK: name,
    CLAUDECLUSTER_NODE: deps.nodeId,
    CLAUDECLUSTER_UPDATE: restart.updateId,
    CLAUDECLUSTER_RELEASE: restart.release,
  };
  const { argv, timeoutMs } = hook;
  const signal = deps.signal?.();
  // A cancelled activation must still undo its first hook, or the node would stay out of service.
  const undoesCancelled = name === 'afterRestart' && signal?.aborted;
  const status = await runTask(
    { base: deps.base, ownArgv: ['claudecluster'], env },
    { argv, timeoutMs },
    { onStdout: keep, onStderr: keep, ...(signal === undefined || undoesCancelled ? {} : { signal }) },
  );
  const ok = status.exitCode === 0 && !status.timedOut && status.spawnError === '';
  const outcome: HookOutcome = {
    hook: name,
    argv,
    ...restart,
    ok,
    ...status,
    outputTail: tail,
    at: deps.clock.wallIso(),
  };
  quietly(() => writeJsonAtomic(lastHookFile(deps.base), outcome));
  return outcome;
}

function refusal(deps: HooksDeps, hook: Hook, outcome: HookOutcome): ClusterError {
  const ended = describeHookExit(hook, outcome);
  return new ClusterError('refused', `the beforeRestart hook failed on ${deps.nodeId}: ${ended}`, {
    nodeId: deps.nodeId,
    seen: outcome.outputTail.trim() === '' ? `${hook.argv[0]}: ${ended}, no output` : outcome.outputTail.trim(),
    wanted: `${hook.argv.join(' ')}: exit code 0 within ${hook.timeoutMs} ms`,
    next: 'nothing was changed; fix the hook or the problem it reports, then start the update again',
  });
}

function describeHookExit(hook: Hook, outcome: HookOutcome): string {
  if (outcome.spawnError !== '') return `it could not be started (${outcome.spawnError})`;
  if (outcome.timedOut) return `it ran longer than ${hook.timeoutMs} ms`;
  return outcome.signal === null ? `exit code ${outcome.exitCode}` : `killed by ${outcome.signal}`;
}

export interface NotificationHookDeps {
  base: string;
  nodeId: string;
  argv: string[];
  timeoutMs: number;
  signal: AbortSignal;
}

/** Passes a notification to the hook on standard input. Exit code 0 means delivered. Never rejects. */
export async function runNotificationHook(deps: NotificationHookDeps, type: string, body: string): Promise<Delivery> {
  const { base, nodeId, argv, timeoutMs, signal } = deps;
  const env = { CLAUDECLUSTER_HOOK: 'notice', CLAUDECLUSTER_NODE: nodeId, CLAUDECLUSTER_NOTICE: type };
  const nothing = (): void => undefined;
  try {
    const { exitCode, timedOut, spawnError } = await runTask(
      { base, ownArgv: ['claudecluster'], env },
      { argv, timeoutMs, stdin: Buffer.from(`${body}\n`) },
      { onStdout: nothing, onStderr: nothing, signal },
    );
    if (exitCode === 0) return { kind: 'delivered' };
    const seen = spawnError || (timedOut ? `it ran longer than ${timeoutMs} ms` : `exit code ${exitCode ?? 'none'}`);
    return { kind: 'failed', seen: `${argv[0]}: ${seen}` };
  } catch (thrown) {
    return { kind: 'failed', seen: thrown instanceof Error ? thrown.message : String(thrown) };
  }
}
