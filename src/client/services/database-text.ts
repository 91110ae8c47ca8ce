/** Renders what a deployment has met in the service's database, or left there. */
import type { UpdateRecord } from '../../cluster/update/record.ts';
import {
  ageText,
  connectionsAdvice,
  describeLockWait,
  endSessionCommand,
  mayHaveLeftStatements,
  ranOutOfConnections,
  sqlCommand,
} from '../../deploy/model/database-trouble.ts';
import { recordedJobs } from '../../deploy/model/jobs.ts';
import type { RecordedJob } from '../../ports/deployment.ts';
import type { InvalidIndex, LockWait } from '../../ports/job-database.ts';
import { type Line, line, span } from '../render/text.ts';
import { noteLine } from './plan-text.ts';

const warningLine = (text: string): Line => [span('Warning: ', 'bad'), span(text)];

export function lockWaitLines(record: UpdateRecord, wait: LockWait | null): Line[] {
  const abort = wait === null ? [] : [`To stop the job: claudecluster deployments abort ${record.service}`];
  return [...describeLockWait(record, wait), ...abort].map((text) => line(text, wait === null ? 'dim' : 'warn'));
}

/** For the report of a deployment that has ended. */
export function databaseLines(record: UpdateRecord): Line[] {
  const jobs = recordedJobs(record);
  const indexes = jobs.findLast(({ database }) => database)?.database?.invalidIndexes ?? [];
  return [
    ...jobs.flatMap((job) => [...pastWaitLines(job), ...statementLines(record, job)]),
    ...indexes.flatMap((index) => indexLines(record, index)),
    ...connectionLines(record),
  ];
}

function pastWaitLines({ kind, database }: RecordedJob): Line[] {
  if (!database?.mostWaiting) return [];
  const queries = database.mostWaiting === 1 ? '1 query' : `Up to ${database.mostWaiting} queries`;
  return [noteLine(`${queries} waited for a lock during the ${kind}. See lock_timeout in docs/guides/migrations.md.`)];
}

function statementLines(record: UpdateRecord, job: RecordedJob): Line[] {
  if (!mayHaveLeftStatements(job)) return [];
  const { kind, database } = job;
  const [oldest] = database?.stillRunning ?? [];
  if (oldest !== undefined) {
    const { pid, ageMs } = oldest;
    return [
      warningLine(`A statement from the time of the ${kind} goes on: pid ${pid}, which began ${ageText(ageMs)} ago.`),
      line(`  To see it: ${sqlCommand(record, `SELECT query FROM pg_stat_activity WHERE pid = ${pid}`)}`),
      line(`  To end it: ${endSessionCommand(record, pid)}`),
    ];
  }
  const risk =
    database || record.deployment?.settings?.database
      ? `The host did not check the database after the ${kind}, so its statements may go on`
      : `If the ${kind} uses an external database, its statements may go on there`;
  return [noteLine(`${risk} and hold locks. To check, see docs/guides/migrations.md#locks.`)];
}

function indexLines(record: UpdateRecord, { database, name }: InvalidIndex): Line[] {
  return [
    warningLine(`The index ${name} is invalid. No query uses it, and IF NOT EXISTS does not repair it.`),
    line(`  Drop it before you create it again: ${sqlCommand(record, `DROP INDEX CONCURRENTLY ${name}`, database)}`),
  ];
}

function connectionLines(record: UpdateRecord): Line[] {
  if (!ranOutOfConnections(record)) return [];
  const { overlap, isFirst, blocked } = record.deployment ?? {};
  const rows = [noteLine(`The database had no connection left: ${connectionsAdvice}.`)];
  if (overlap && !isFirst && record.failure?.kind !== 'job')
    rows.push(line('  Pools double while the old and the new process run side by side. `overlap: false` avoids that.'));
  if (blocked) rows.push(line('  If you change only the database, deploy this release with --again.'));
  return rows;
}
