/** Renders the `releaseCommand` and the `afterCommand` of a deployment. Their output is untrusted. */

import { stripVTControlCharacters } from 'node:util';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { isUnfinished, recordedJobs } from '../../deploy/model/jobs.ts';
import { attemptText, isLocalAttempt, savedBefore } from '../../deploy/snapshots/first-attempt.ts';
import type { FirstAttempt, RecordedJob } from '../../ports/deployment.ts';
import { type JobKind, jobKinds } from '../../ports/services.ts';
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

type Saved = FirstAttempt['snapshots'];

/** The snapshots before a job that has begun. That of the job's host comes first. */
export function snapshotsBefore({ deployment }: UpdateRecord, job: JobKind): Saved {
  const host = deployment?.jobs?.[job]?.nodeId;
  if (deployment === undefined || host === undefined) return [];
  return savedBefore(deployment, job).sort((one, two) => Number(two.nodeId === host) - Number(one.nodeId === host));
}

function commandLines({ service, tasks }: UpdateRecord, all: Saved): Line[] {
  const hasOneHost = all.length === 1 && tasks.every(({ nodeId }) => nodeId === all[0]?.nodeId);
  return [
    ...all
      .slice(0, maxNamedSnapshots)
      .map(({ nodeId, id }) =>
        line(`  claudecluster snapshots restore ${service} ${id.slice(0, 8)}${hasOneHost ? '' : ` --host ${nodeId}`}`),
      ),
    ...(all.length > maxNamedSnapshots ? [line(`  For the other hosts: claudecluster snapshots list ${service}`)] : []),
  ];
}

/** Says how to undo a job that failed, or whose release or pages did. A repeated job leads back to its first attempt. */
export function restoreLines(record: UpdateRecord, pagesFail: boolean): Line[] {
  const { outcome, deployment } = record;
  return jobKinds.flatMap((job) => {
    const first = deployment?.firstAttempts?.find((one) => one.job === job);
    const rows = first ? [[span('Note: ', 'warn'), span(`${attemptText(first)}.`)]] : [];
    const state = deployment?.jobs?.[job]?.state;
    const [saved, what] = first?.snapshots.length
      ? [first.snapshots, 'the first attempt']
      : [snapshotsBefore(record, job), first ? 'this attempt' : `the ${job}`];
    const isSuspect = pagesFail && job === recordedJobs(record).at(-1)?.kind;
    const wentWell = outcome === 'committed' && state === 'succeeded' && !isSuspect;
    if (state === undefined || saved.length === 0 || wentWell) return rows;
    const isLocal = first?.snapshots.length ? isLocalAttempt(first) : deployment?.localCopies;
    const target = isLocal ? 'the databases to their local copy' : 'to the snapshot';
    const advice = `Nothing was restored. To return ${target} from before ${what}, without later writes:`;
    return [...rows, line(advice), ...commandLines(record, saved)];
  });
}
