/** Renders the `releaseCommand` and the `afterCommand` of a deployment. Their output is untrusted. */

import { stripVTControlCharacters } from 'node:util';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { isUnfinished } from '../../deploy/model/jobs.ts';
import type { RecordedJob } from '../../ports/deployment.ts';
import { type Line, line, span } from '../render/text.ts';

export function jobStateLine({ kind, state, why }: Pick<RecordedJob, 'kind' | 'state' | 'why'>): Line {
  if (isUnfinished({ state })) return line(`▸ running ${kind}`, 'warn');
  if (state === 'succeeded') return [span('✓ ', 'good'), span(`${kind} succeeded`)];
  return [
    span(state === 'failed' ? `${kind} failed` : `the result of ${kind} is unknown`, 'bad'),
    span(why && `: ${why}`),
  ];
}

/** A bar marks each line, so that output never passes for our own text or for a command to a CI runner. */
export function outputLines(lines: string[], omitted = 0): Line[] {
  return [
    ...(omitted > 0 ? [line(`… ${omitted} ${omitted === 1 ? 'line' : 'lines'} not shown`, 'dim')] : []),
    ...lines.map((text) => [span('| ', 'dim'), span(stripVTControlCharacters(text))]),
  ];
}

/** Returns null unless older code runs after a migration. */
export function schemaNote({ deployment, outcome }: UpdateRecord): string | null {
  if (!deployment?.migratedBy || outcome === null) return null;
  if (outcome === 'committed' && deployment.action !== 'rollback') return null;
  return `The releaseCommand of ${deployment.migratedBy} is not undone: the database keeps the new schema.`;
}
