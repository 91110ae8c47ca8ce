/** Which lines of an update's story are worth a notice. Pure. */
import type { UpdateEvent } from '../update/event.ts';
import type { Draft } from './notice.ts';

/** The notifications that an event of an update causes. Pure. */
export function noticesOf({ kind, updateId, nodeId, phase, text, outcome, operatorMust, by }: UpdateEvent): Draft[] {
  const about = { subject: updateId, data: { updateId } };
  if (kind === 'started') return [{ ...about, type: 'update.started', text }];
  if (kind === 'phase' && phase === 'rolled-back') {
    return [{ ...about, type: 'update.node-went-back', text, data: { updateId, nodeId } }];
  }
  if (kind === 'ended') {
    const data = { updateId, outcome: outcome ?? null, by };
    const ended: Draft = { ...about, type: 'update.ended', text: `update ${updateId}: ${text}`, data };
    if (operatorMust === undefined) return [ended];
    // A separate notification, for receivers that subscribe only to required actions.
    return [ended, { ...about, type: 'update.needs-somebody', text: `update ${updateId}: ${operatorMust}`, data }];
  }
  return [];
}
