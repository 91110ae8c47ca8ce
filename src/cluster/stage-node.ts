/** Stages a release on one node. */
import { asClusterError } from '../errors.ts';
import type { ClientPool } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import { runVerb } from './run-verb.ts';
import { failureFrom } from './step-outcomes.ts';
import { stageAttempts } from './update/plan-staging.ts';
import type { UpdateRecord } from './update/record.ts';
import type { Step, StepOutcome } from './update/step.ts';

/**
 * Fetches, verifies and self-tests a release on one node. Returns `retry` if another source or a later attempt may
 * succeed. Never throws.
 */
export async function stageNode(
  step: Extract<Step, { kind: 'stage' }>,
  record: UpdateRecord,
  deps: { clientPool: ClientPool; clock: Clock; signal?: AbortSignal },
): Promise<StepOutcome> {
  const [node = { nodeId: '', address: '' }] = step.nodes;
  const { nodeId } = node;
  const startMs = deps.clock.nowMs();
  const timeoutMs = record.options.stageTimeoutMs;
  // Without this flag the command times out after ten minutes. Every build supports the flag.
  const limit = ['--timeout', `${timeoutMs}ms`];
  const argv = ['claudecluster', 'node', 'stage', step.release, '--from', step.from, ...limit, '--json'];
  try {
    const answer = await runVerb(deps, node, argv, timeoutMs, deps.signal);
    const ms = deps.clock.nowMs() - startMs;
    const bytesTransferred = Number(answer.bytesTransferred ?? 0);
    return { kind: 'staged', ms, results: [{ nodeId, ms, bytesTransferred, failure: null }] };
  } catch (thrown) {
    const error = asClusterError(thrown);
    const ms = deps.clock.nowMs() - startMs;
    const failure = failureFrom(nodeId, 'pending', error, 'fetch');
    // A node that does not respond may be restarting, so it gets the gate timeout.
    const again = step.attempt < stageAttempts || (error.code === 'unavailable' && step.patient);
    // If the node's own copy is damaged, it can fetch the release from another node (P7).
    const rotted = failure.kind === 'verify' && step.from === nodeId;
    if ((failure.kind === 'fetch' || rotted) && again) return { kind: 'retry', ms, seen: failure.seen };
    return { kind: 'staged', ms, results: [{ nodeId, ms, bytesTransferred: 0, failure }] };
  }
}
