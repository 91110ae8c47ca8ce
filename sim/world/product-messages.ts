/**
 * The messages of src/ that the simulation must recognise, because no code or field carries the same fact in every version.
 * A stale text would silently disable a check, so a test looks for each one in src/.
 */
import type { Refusal } from '../../src/base/refusal.ts';

export const productMessages = {
  probationRollback: 'rolled back on probation',
  internalError: 'internal error',
  substitute: 'takes its place',
  stragglerUpdate: 'for a straggler',
  damagedRelease: 'is damaged',
} as const;

/** True if the reason of a quarantine is a probation rollback on this node. */
export const isProbationRollbackOf = (nodeId: string, why: string): boolean =>
  why.startsWith(`${nodeId} ${productMessages.probationRollback}`);

export const isInternalErrorLog = (message: string): boolean => message.startsWith(productMessages.internalError);

/** True if a note of the guard reports that another release replaces a damaged one. */
export const mentionsSubstitute = (note: string): boolean => note.includes(productMessages.substitute);

/** The `seen` of a refused update starts with the code of its first refusal. */
const hasRefusal = (seen: string, code: Refusal['code']): boolean => seen.includes(code);

export const isLagRefusal = (seen: string): boolean => hasRefusal(seen, 'voter-lagging');

/** True if an update was refused for a reason that ends without an operator. */
export const isTemporaryRefusal = (seen: string): boolean =>
  isLagRefusal(seen) || hasRefusal(seen, 'by-hand') || seen.includes(productMessages.stragglerUpdate);
