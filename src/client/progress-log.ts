/**
 * Chooses the few lines that an update prints when the output is not a terminal: start and end, the first occurrence of
 * each wait, each node's result, failures, leader changes and operator requests. `--verbose` prints all events instead.
 */

import type { UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import type { Clock } from '../ports/clock.ts';
import type { Waiting } from '../rollout/record.ts';
import { eventText } from './live-view.ts';
import { describeWait, waitCode } from './waits.ts';

/** In a larger update, workers get lines of their own only if they fail or are slow. */
const maxNamedNodes = 20;
const slowWaitMs = 15_000;
/** The other workers are summed up in at most this many lines. */
const summaryLines = 10;

/**
 * Returns a function that takes every event after number `after`, in order, and returns its line, or null for no line.
 * `record` may be newer than those events.
 */
export function createProgressLog(record: UpdateRecord | null, after: number): (event: UpdateEvent) => string | null {
  const tasks = record?.tasks ?? [];
  const isLarge = tasks.filter(({ direction }) => direction === 'forward').length > maxNamedNodes;
  const unnamed = new Set<string | null>(
    tasks.filter(({ role }) => isLarge && role === 'worker').map(({ nodeId }) => nodeId),
  );
  const count = createCounter(record, after);
  const printedWaits = new Set<string>();

  const isNewWait = (waiting: Waiting): boolean => {
    const code = waitCode(waiting);
    // Every node command causes a short wait for its response.
    const isRoutine =
      code === 'response' || code.startsWith('step-') || (unnamed.has(waiting.nodeId) && code !== 'operator');
    const key = `${waiting.nodeId} ${describeWait(waiting)}`;
    if (printedWaits.has(key) || (isRoutine && waiting.waitedMs < slowWaitMs)) return false;
    printedWaits.add(key);
    return true;
  };

  return (event) => {
    const { kind, nodeId, phase, step, waiting } = event;
    const progress = count(event);
    const text = eventText(event);
    if (waiting) return isNewWait(waiting) ? text : null;
    // The client may lose its connection with this step, for minutes.
    if (step?.kind === 'activate' && record?.reboot) return text;
    if (step) return step.kind === 'rollback' ? text : null;
    // An operator's request or the start of a revert: the same waits may now occur again.
    if (kind === 'step') printedWaits.clear();
    if (phase === 'staged' || phase === 'trial') return null;
    if (phase !== 'committed') return text;
    if (!unnamed.has(nodeId)) return progress ? `${text} (${progress.text})` : text;
    return progress?.isMilestone ? progress.text : null;
  };
}

/** Longer than a node's stabilization with default settings, so that a healthy update rarely reaches it. */
const silenceMs = 20_000;

export interface HeldLine {
  /** Holds back a line, in place of the previous one. */
  hold(print: () => Promise<void>): void;
  /** Drops the line, because a newer one was printed or the log has ended. */
  drop(): void;
}

/** Prints the latest omitted line when the log has been silent for a while, so that a stuck step is visible. */
export function createHeldLine(clock: Pick<Clock, 'sleep'>): HeldLine {
  let held: { print: () => Promise<void>; timer: AbortController } | null = null;
  const drop = (): void => {
    held?.timer.abort();
    held = null;
  };
  const printLater = async (signal: AbortSignal): Promise<void> => {
    await clock.sleep(silenceMs, signal);
    if (signal.aborted) return;
    const due = held;
    drop();
    await due?.print();
  };
  return {
    hold(print) {
      const isFirst = held === null;
      held = { print, timer: held?.timer ?? new AbortController() };
      if (isFirst) void printLater(held.timer.signal);
    },
    drop,
  };
}

interface NodeCount {
  /** "2 of 3 done" */
  text: string;
  isMilestone: boolean;
}

/**
 * Counts finished nodes. A log from the first event counts the events. A log that starts later takes the count from the
 * record, and has none (null) for the events that the record already includes.
 */
function createCounter(record: UpdateRecord | null, after: number): (event: UpdateEvent) => NodeCount | null {
  if (record === null) return () => null;
  const isResumed = after > 0;
  let reverts = isResumed && record.revertBegun;
  const tasks = record.tasks.filter(({ direction }) => direction === (reverts ? 'back' : 'forward'));
  const nodesIn = (phase: string): string[] => tasks.filter((task) => task.phase === phase).map(({ nodeId }) => nodeId);
  let all = new Set(tasks.map(({ nodeId }) => nodeId));
  let skipped = nodesIn('skipped').length;
  let committed = new Set(isResumed ? nodesIn('committed') : []);

  return ({ number, nodeId, phase, step }) => {
    if (isResumed && number <= record.lastEvent) return null;
    if (step?.kind === 'revert' && !reverts) {
      reverts = true;
      all = committed;
      committed = new Set();
      skipped = 0;
    }
    if (nodeId === null || phase === undefined) return null;
    // A revert removes untouched nodes from the record, so a replay knows them only from their events.
    all.add(nodeId);
    if (phase === 'committed') committed.add(nodeId);
    else committed.delete(nodeId);
    const done = skipped + committed.size;
    return {
      text: `${done} of ${all.size} ${reverts ? 'reverted' : 'done'}`,
      isMilestone: done === all.size || done % Math.ceil(all.size / summaryLines) === 0,
    };
  };
}
