/** Summaries of updates for lists, including as much as possible of unreadable records. */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import type { UpdateSummary } from '../control/control-api.ts';
import type { UpdateRecord } from '../update/record.ts';
import { parseUpdateRecord } from './record-schema.ts';

const text = z.string().catch('');
const noTarget = { buildHash: '', version: '', gitCommit: '' };
/** A lenient schema for an unreadable record. It most likely comes from a newer build, so any field may differ. */
const fragments = z.looseObject({
  id: text,
  state: text,
  outcome: z.string().nullable().catch(null),
  target: z.looseObject({ buildHash: text, version: text, gitCommit: text }).catch(noTarget),
  startedAt: text,
  endedAt: text,
  startedBy: text,
});

/**
 * Summarises a stored record. Never throws, because one bad record must not hide the others.
 * @param id the update's id if it is known from the key, otherwise ''
 */
export function summaryOf(value: string, id: string): UpdateSummary {
  try {
    return summarise(parseUpdateRecord(value));
  } catch {
    const parsed = parseAs(value, fragments);
    const known = 'value' in parsed ? parsed.value : { id: '', state: '', outcome: null, target: noTarget };
    const { buildHash, version, gitCommit } = known.target;
    return {
      kind: 'update',
      startedAt: '',
      endedAt: '',
      startedBy: '',
      nodes: 0,
      ...known,
      id: known.id || id || '?',
      state: (known.state || 'unreadable') as UpdateSummary['state'],
      outcome: known.outcome as UpdateSummary['outcome'],
      target: { buildHash, version, gitCommit },
    };
  }
}

export function summarise(record: UpdateRecord): UpdateSummary {
  const { id, state, outcome, startedAt, endedAt, startedBy } = record;
  const { buildHash, version, gitCommit } = record.target;
  return {
    id,
    kind: record.kind ?? 'update',
    state,
    outcome,
    target: { buildHash, version, gitCommit },
    startedAt,
    endedAt,
    startedBy,
    nodes: new Set(record.tasks.map((task) => task.nodeId)).size,
  };
}
