/** Runs one step of an update: records the intent, executes it and records the outcome (P5). */
import type { Logger } from '../ports/logger.ts';
import { type ExecuteDeps, execute } from './execute.ts';
import type { Journal } from './journal/journal.ts';
import { describeStep, nodeOf } from './update/describe.ts';
import type { Observation } from './update/observation.ts';
import { isEnded, type UpdateRecord } from './update/record.ts';
import { recordIntent, recordOutcome } from './update/record-step.ts';
import type { Step } from './update/step.ts';
import { noteStep } from './update/waits.ts';

/** Delay before a retry after a missing response or an internal error, ms. */
export const backOffMs = 300;

export interface ActDeps extends ExecuteDeps {
  journal: Journal;
  logger: Logger;
  /** When each wait began, and when each step ran first and last (update/waits.ts). */
  since: Map<string, number>;
  /** Sleeps for `ms`, or until the loop is woken. */
  sleep(ms: number): Promise<void>;
}

/**
 * Records the step as the intent, executes it, and records its outcome (P5). All writes use the epoch of the
 * observation that the step was planned from. Returns the record after the step.
 */
export async function act(
  deps: ActDeps,
  before: UpdateRecord,
  step: Step,
  observation: Observation,
): Promise<UpdateRecord> {
  const { journal, logger, clock, since } = deps;
  const { id } = before;
  const { epoch } = observation;
  const nodeId = nodeOf(step);
  const intended = await journal.change(id, epoch, (now) => recordIntent(now, step, observation));
  logger.info({ updateId: id, epoch, target: nodeId, step: step.kind }, describeStep(step));
  const outcome = await execute(step, intended, deps);
  const durations = partDurations(since, step, nodeId, clock.nowMs());
  noteStep(since, step, outcome, clock.nowMs());
  if (step.kind === 'handOver' && outcome.kind === 'ok') return intended; // The next leader writes from here on.
  const after = await journal.change(id, epoch, (now) => recordOutcome(now, step, outcome, durations));
  if (outcome.kind === 'retry') {
    const about = { updateId: id, epoch, target: nodeId, step: step.kind, seen: outcome.seen };
    logger.warn(about, 'step did not complete, retrying');
    await deps.sleep(backOffMs);
  }
  if (isEnded(after)) since.clear();
  return after;
}

/** Returns the duration of the wait that ends with this step. */
function partDurations(
  since: ReadonlyMap<string, number>,
  step: Step,
  nodeId: string | null,
  nowMs: number,
): Record<string, number> {
  const parts: Partial<Record<Step['kind'], string>> = { trial: 'health', commit: 'stable', rolledBack: 'rollback' };
  const part = parts[step.kind];
  if (part === undefined) return {};
  const begun = since.get(`${part}:${nodeId}`);
  const name = part === 'stable' ? 'stability' : part;
  return begun === undefined ? {} : { [name]: nowMs - begun };
}
