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

const maxNamedSnapshots = 5;

/** The snapshots before a migration that has begun, with short ids. That of the migration's host comes first. */
export function snapshotsBefore({ deployment }: UpdateRecord): { nodeId: string; id: string }[] {
  const host = deployment?.jobs?.releaseCommand?.nodeId;
  return (host === undefined ? [] : (deployment?.snapshots ?? []))
    .flatMap(({ nodeId, id }) => (id === undefined ? [] : { nodeId, id: id.slice(0, 8) }))
    .sort((one, two) => Number(two.nodeId === host) - Number(one.nodeId === host));
}

/** Says how to undo the migration of a deployment that failed. */
export function restoreLines(record: UpdateRecord): Line[] {
  const { service, outcome, tasks } = record;
  const all = outcome === 'committed' ? [] : snapshotsBefore(record);
  if (all.length === 0) return [];
  const hasOneHost = all.length === 1 && tasks.every(({ nodeId }) => nodeId === all[0]?.nodeId);
  return [
    line('Nothing was restored. To return to the snapshot from before the releaseCommand, without later writes:'),
    ...all
      .slice(0, maxNamedSnapshots)
      .map(({ nodeId, id }) =>
        line(`  claudecluster snapshots restore ${service} ${id}${hasOneHost ? '' : ` --host ${nodeId}`}`),
      ),
    ...(all.length > maxNamedSnapshots ? [line(`  For the other hosts: claudecluster snapshots list ${service}`)] : []),
  ];
}
