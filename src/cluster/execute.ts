/**
 * Executes steps, mostly as node commands through ExecuteTask. The table of executors is exhaustive by type.
 * Executors report what happened. They decide nothing and do not write the record.
 */

import { shorten } from '../base/shorten.ts';
import { ClusterError, type ErrorCode } from '../errors.ts';
import type { ClientPool } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Raft } from '../ports/raft.ts';
import { asRetry, attempt, bestEffort, failureFrom } from '../rollout/attempt.ts';
import type { StepOutcome, Task } from '../rollout/record.ts';
import { outcomeOfStaging } from '../rollout/staging.ts';
import type { UpdateRecord, UpdateStep } from './update/record.ts';

/** Timeout of a node command that only writes a few small files and requests a restart, ms. */
const commandTimeoutMs = 30_000;
/** Timeout of an activation, which may run the node's hook first, ms. */
const activateTimeoutMs = 120_000;
/** Time to hash a large release on a slow disk, ms. */
const verifyTimeoutMs = 120_000;

export interface ExecuteDeps {
  clientPool: ClientPool;
  raft: Raft;
  clock: Clock;
  /** Aborts when the result of the step is no longer needed. Default: never. */
  signal?: AbortSignal;
}

type NodeAddress = Pick<Task, 'nodeId' | 'address'>;
type Kind = UpdateStep['kind'];

type Executor<K extends Kind> = (
  step: Extract<UpdateStep, { kind: K }>,
  record: UpdateRecord,
  deps: ExecuteDeps,
) => Promise<StepOutcome>;

const nothing = async (): Promise<StepOutcome> => ({ kind: 'ok', ms: 0 });

const checkLogAdvice = (nodeId: string): string =>
  `check the log of ${nodeId}, fix the cause, then start the update again`;

const endDrain = ({ clientPool }: ExecuteDeps, { nodeId, address }: NodeAddress, record: UpdateRecord): Promise<void> =>
  bestEffort(() => clientPool.getConnection(address, nodeId).drain(false, record.id, record.epoch));

const executors: { [K in Kind]: Executor<K> } = {
  stage: stageNode,

  rehearse: async (step, record, deps) => {
    const startMs = deps.clock.nowMs();
    const answers = await Promise.all(
      step.nodes.map(async (node) => {
        const argv = ['claudecluster', 'node', 'rehearse', step.release, '--json'];
        const outcome = await attempt(deps, async () => {
          await executeNodeCommand(deps, node, argv, record.options.stageTimeoutMs);
        });
        return { node, outcome };
      }),
    );
    const ms = deps.clock.nowMs() - startMs;
    // A refusal from one node takes precedence over a missing response from another.
    for (const { node, outcome } of answers) {
      if (outcome.kind !== 'refused') continue;
      const failure = failureFrom(node.nodeId, 'staged', outcome.error, 'rehearsal', checkLogAdvice(node.nodeId));
      return { kind: 'refused', ms, failure: { ...failure, kind: 'rehearsal' } };
    }
    const retry = answers.map(({ outcome }) => outcome).find((outcome) => outcome.kind === 'retry');
    return retry === undefined ? { kind: 'ok', ms } : { ...retry, ms };
  },

  canaryPassed: nothing,

  moveRaftLeader: async (step, _record, deps) => asRetry(await attempt(deps, () => deps.raft.moveRaftLeader(step.to))),

  drain: async (step, record, deps) =>
    asRetry(
      await attempt(deps, async () => {
        await deps.clientPool.getConnection(step.address, step.nodeId).drain(true, record.id, record.epoch);
      }),
    ),

  activate: async (step, record, deps) => {
    const { trialMs, healthTimeoutMs, bootsMax } = record.options;
    const argv = ['claudecluster', 'node', 'activate', step.release, '--update', record.id];
    argv.push('--epoch', String(record.epoch), '--trial', `${trialMs}ms`);
    argv.push('--health-timeout', `${healthTimeoutMs}ms`, '--boots', String(bootsMax), '--json');
    if (record.options.acceptDowntime) argv.push('--accept-downtime');
    const outcome = await attempt(deps, async () => {
      await executeNodeCommand(deps, step, argv, activateTimeoutMs);
    });
    if (outcome.kind === 'refused') {
      const failure = failureFrom(step.nodeId, 'activating', outcome.error, 'activate', checkLogAdvice(step.nodeId));
      await endDrain(deps, step, record);
      return { kind: 'refused', ms: outcome.ms, failure };
    }
    // The restart breaks the connection, so the next call must reconnect. A retry keeps the connection.
    if (outcome.kind === 'ok') deps.clientPool.closeConnection(step.address);
    return outcome;
  },

  trial: nothing,

  commit: async (step, record, deps) =>
    asRetry(
      await attempt(deps, async () => {
        if (step.done === true) return;
        const argv = ['claudecluster', 'node', 'commit', '--update', record.id, '--epoch', String(record.epoch)];
        // Commit only the process that passed the checks (P4). The command may be delayed until after a restart.
        const trialIncarnation = record.tasks.findLast((one) => one.nodeId === step.nodeId)?.incarnationTrial ?? '';
        if (trialIncarnation !== '') argv.push('--incarnation', trialIncarnation);
        argv.push('--json');
        await executeNodeCommand(deps, step, argv, commandTimeoutMs);
      }),
    ),

  rollback: async (step, record, deps) => {
    const argv = ['claudecluster', 'node', 'rollback', '--update', record.id, '--epoch', String(record.epoch)];
    argv.push('--why', shorten(`${step.failure.kind}: ${step.failure.seen}`, 500), '--json');
    const outcome = await attempt(deps, async () => {
      await executeNodeCommand(deps, step, argv, commandTimeoutMs);
    });
    deps.clientPool.closeConnection(step.address);
    return asRetry(outcome); // If the node is unreachable, its guard rolls back (P3).
  },

  rolledBack: nothing,

  failed: async (step, record, deps) => {
    const task = record.tasks.findLast((one) => one.nodeId === step.nodeId);
    if (task !== undefined && (task.phase === 'draining' || step.failure.phase === 'activating'))
      await endDrain(deps, task, record);
    return { kind: 'ok', ms: 0 };
  },

  handOver: async (step, _record, deps) =>
    asRetry(
      await attempt(deps, async () => {
        // The Raft leader of an external etcd is not a node and is not moved.
        const peers = await deps.raft.getPeers();
        if (peers.some(({ nodeId }) => nodeId === step.to)) await deps.raft.moveRaftLeader(step.to);
        if (await deps.raft.handOver(step.to)) return;
        throw new ClusterError('unavailable', `the leadership did not move to ${step.to}`);
      }),
    ),

  // reboot/strategy.ts executes these two.
  undrain: nothing,
  moveServiceLeader: nothing,

  revert: nothing,
  finish: nothing,
  await: nothing,
};

/** Executes the step. Throws only 'stale-epoch'; every other error is returned as an outcome. */
export async function execute(step: UpdateStep, record: UpdateRecord, deps: ExecuteDeps): Promise<StepOutcome> {
  const executor = executors[step.kind] as Executor<Kind>;
  return executor(step as never, record, deps);
}

/**
 * Fetches, verifies and self-tests a release on one node. Returns `retry` if another source or a later attempt may
 * succeed. Never throws.
 */
export async function stageNode(
  step: Extract<UpdateStep, { kind: 'stage' }>,
  record: UpdateRecord,
  deps: Omit<ExecuteDeps, 'raft'>,
): Promise<StepOutcome> {
  const [node = { nodeId: '', address: '' }] = step.nodes;
  const timeoutMs = record.options.stageTimeoutMs;
  // Without this flag the command times out after ten minutes. Every build supports the flag.
  const limit = ['--timeout', `${timeoutMs}ms`];
  // To look up a name, the node would request the status of the whole cluster. A retry does, in case the source has moved.
  const address = step.attempt === 1 ? record.tasks.find(({ nodeId }) => nodeId === step.from)?.address : undefined;
  const argv = ['claudecluster', 'node', 'stage', step.release, '--from', address || step.from, ...limit, '--json'];
  const fetch = async (): Promise<number> => {
    const answer = await executeNodeCommand(deps, node, argv, timeoutMs, deps.signal);
    return Number(answer.bytesTransferred ?? 0);
  };
  return outcomeOfStaging(step, deps, fetch, checkLogAdvice(node.nodeId));
}

/**
 * Runs a node command and returns its JSON result. `signal` cancels the command on the node.
 * @throws the command's own ClusterError, or 'unavailable'
 */
export async function executeNodeCommand(
  deps: { clientPool: ClientPool },
  node: NodeAddress,
  argv: string[],
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<Record<string, unknown>> {
  const task = { argv, timeoutMs };
  const result = await deps.clientPool
    .getConnection(node.address, node.nodeId)
    .executeTask(task, signal === undefined ? {} : { signal });
  const answer = lastJson(result.stdout);
  if (result.exitCode === 0 && answer !== null) return answer;
  const error = answer?.error as { code?: ErrorCode; message?: string } | undefined;
  if (error?.code !== undefined) {
    const { code, message, ...detail } = error;
    throw new ClusterError(code, message ?? code, detail);
  }
  const ended = result.timedOut ? 'timed out' : (result.signal ?? `exit code ${result.exitCode}`);
  const tail = (result.stderr || result.stdout).trim().split('\n').slice(-5).join(' | ');
  // A command that was killed with its daemon has no result. The leader must observe the node before it decides.
  const code = result.signal !== null || result.timedOut ? 'unavailable' : 'internal';
  throw new ClusterError(code, `${argv.slice(1, 3).join(' ')}: ${ended}`, { seen: tail });
}

/** Hashes the releases on a node. Its next health report has the result. Throws as `executeNodeCommand`. */
export const verifyNode = (clientPool: ClientPool, node: NodeAddress): Promise<unknown> =>
  executeNodeCommand({ clientPool }, node, ['claudecluster', 'node', 'verify', '--json'], verifyTimeoutMs);

function lastJson(stdout: string): Record<string, unknown> | null {
  for (const line of stdout.trim().split('\n').toReversed()) {
    try {
      const value: unknown = JSON.parse(line);
      if (typeof value === 'object' && value !== null) return value as Record<string, unknown>;
    } catch {
      // A library printed this line; it is not the result.
    }
  }
  return null;
}
