/**
 * The messages of src/ that the simulation must recognise, because no code or field carries the same fact in every version.
 * A stale text would silently disable a check, so a test looks for each one in src/.
 */
import type { Refusal } from '../../src/base/refusal.ts';

/** `text` is the current wording. `released` is that of the released versions, where it differs. */
export const productMessages = {
  probationRollback: { text: 'rolled back on probation', released: 'went back on probation' },
  internalError: { text: 'internal error', released: 'a fault of ours' },
  substitute: { text: 'takes its place' },
  stragglerUpdate: { text: 'for a straggler' },
  damagedRelease: { text: 'is damaged' },
} as const;

/** True if the reason of a quarantine is a probation rollback on this node. */
export function isProbationRollbackOf(nodeId: string, why: string): boolean {
  const { text, released } = productMessages.probationRollback;
  return why.startsWith(`${nodeId} ${text}`) || why.startsWith(`${nodeId} ${released}`);
}

export function isInternalErrorLog(message: string): boolean {
  const { text, released } = productMessages.internalError;
  return message.startsWith(text) || message.startsWith(released);
}

/** True if a note of the guard reports that another release replaces a damaged one. */
export const mentionsSubstitute = (note: string): boolean => note.includes(productMessages.substitute.text);

/** The `seen` of a refused update starts with the code of its first refusal. */
const hasRefusal = (seen: string, code: Refusal['code']): boolean => seen.includes(code);

export const isLagRefusal = (seen: string): boolean => hasRefusal(seen, 'voter-lagging');

/** True if an update was refused for a reason that ends without an operator. */
export const isTemporaryRefusal = (seen: string): boolean =>
  isLagRefusal(seen) || hasRefusal(seen, 'by-hand') || seen.includes(productMessages.stragglerUpdate.text);
