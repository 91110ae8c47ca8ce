/**
 * Moves and restores as the history shows them. Their records in the definition describe only the latest of each kind,
 * so the definition also keeps a line about each ended one. Pure.
 */

import { z } from 'zod';
import type { Deployment } from '../../ports/deployment.ts';
import type { DataChange } from '../service-api.ts';
import { isMoving, type Move, type Moves } from '../snapshots/move/state.ts';
import { isRestoring, type Restore, type Restores } from '../snapshots/restore/state.ts';

/** The part of a definition that matters here. */
type Changed = { name: string; move?: Moves; restore?: Restores; dataChanges?: DataChange[] };

/** Most have two deployments or more, so these outlast the 50 records that are kept by default. */
const keptChanges = 25;

/** A list that this build cannot read must not make the service unreadable. */
export const storedDataChangesSchema = z
  .array(z.looseObject({ id: z.string(), kind: z.string(), startedAt: z.string(), endedAt: z.string() }))
  .optional()
  .catch(undefined);

type Result = Pick<DataChange, 'outcome' | 'endedAt'>;

const running: Result = { outcome: null, endedAt: '' };

function ofMove({ id, from, to, by, startedAt }: Move, result: Result): DataChange {
  return { kind: 'move', id, from, to, startedBy: by, startedAt, ...result };
}

function ofRestore({ id, snapshot, to, by, startedAt }: Restore, result: Result): DataChange {
  const undo = to === 'replaced' && ({ isUndo: true } as const);
  return { kind: 'restore', id, snapshot: snapshot.id, ...undo, startedBy: by, startedAt, ...result };
}

function runningChange(definition: Changed | null): DataChange | undefined {
  if (definition?.move && isMoving(definition)) return ofMove(definition.move.latest, running);
  if (definition?.restore && isRestoring(definition)) return ofRestore(definition.restore.latest, running);
  return undefined;
}

/** Newest first, with the running one. */
export const dataChangesOf = (definition: Changed): DataChange[] =>
  [runningChange(definition) ?? [], definition.dataChanges ?? []].flat();

function outcomeOf({ phase, isAborted }: Move | Restore): DataChange['outcome'] {
  if (phase === 'moved' || phase === 'restored' || phase === 'needs-rebuild') return 'done';
  if (phase === 'unhealthy') return 'unhealthy';
  return isAborted ? 'aborted' : 'failed';
}

/**
 * Adds the move or restore that ends with this change of the definition, if one does.
 * @param at ISO 8601
 */
export function withEndedChange<D extends Changed>(before: D | null, after: D, at: string): D {
  const change = runningChange(before);
  const latest = change && after[change.kind]?.latest;
  if (change === undefined || latest?.id !== change.id || runningChange(after) !== undefined) return after;
  const ended = { ...change, outcome: outcomeOf(latest), endedAt: at };
  return { ...after, dataChanges: [ended, ...(after.dataChanges ?? [])].slice(0, keptChanges) };
}

/**
 * Returns the move or restore of which a new deployment is a step.
 * @param asker the `restore` of its request. A user's `start` after `--no-start` has that of an ended restore
 * @param seals for a catch-up: the move that has sealed each of its hosts
 */
export function partOf(
  definition: Changed | null,
  asker: string | undefined,
  seals: (string | undefined)[] = [],
): Deployment['partOf'] {
  const change = runningChange(definition);
  if (change !== undefined && change.id === asker) return { kind: change.kind, id: change.id };
  const [id] = seals;
  return id !== undefined && seals.every((one) => one === id) ? { kind: 'move', id } : undefined;
}
