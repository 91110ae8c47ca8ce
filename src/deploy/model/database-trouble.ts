/** What a deployment knows about trouble in the service's database, and the advice for it. Pure. */

import { shellWord } from '../../base/shell.ts';
import type { Deployment, JobRecord } from '../../ports/deployment.ts';
import type { LockWait } from '../../ports/job-database.ts';
import { applicationName, superuser } from '../../services/postgres.ts';
import { whyCodeOfText } from '../../services/previous-texts.ts';
import { recordedJobs } from './jobs.ts';
import type { DeploymentRecord } from './record.ts';

type Subject = { service: string; deployment?: Pick<Deployment, 'settings'> | undefined };

/** The superuser can connect even if the application has used up its connections. */
export function sqlCommand({ service, deployment }: Subject, sql: string, database: string = applicationName): string {
  // `psql -d` would take a name with "=" for the address of another server.
  const choice = database === applicationName ? '' : `env PGDATABASE=${shellWord(database)} `;
  const outside = deployment?.settings?.image ? ' --outside' : '';
  return `claudecluster run ${service}${outside} -- ${choice}psql -U ${superuser} -c ${shellWord(sql)}`;
}

export const endSessionCommand = (record: Subject, pid: number): string =>
  sqlCommand(record, `SELECT pg_terminate_backend(${pid})`);

export function ageText(ageMs: number): string {
  const seconds = Math.round(ageMs / 1000);
  if (seconds < 120) return `${seconds}s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

/** Returns one sentence for each line. It quotes nothing of the application, so every role may read it. */
export function describeLockWait(record: Subject, wait: LockWait | null): string[] {
  if (wait === null) return ['No query waits for a lock any more.'];
  const { pid, ageMs, predatesJob } = wait.holder;
  const queries = wait.queries === 1 ? '1 query waits' : `${wait.queries} queries wait`;
  const whose = predatesJob ? '' : ' It may be the job itself.';
  return [
    `${queries} for a lock. The holder is pid ${pid}, which began ${ageText(ageMs)} ago.${whose}`,
    `To end the holder: ${endSessionCommand(record, pid)}`,
  ];
}

/** Whether a job has ended early, and its host has not seen all its statements end. */
export function mayHaveLeftStatements({ state, why, whyCode = whyCodeOfText(why), database }: JobRecord): boolean {
  const hasEndedEarly = state === 'unknown' || (state === 'failed' && whyCode !== 'not-started');
  return hasEndedEarly && database?.stillRunning?.length !== 0;
}

/** The messages of PostgreSQL and MySQL, and the SQLSTATE, which some drivers print far below the message. */
const noConnectionLeft =
  /too many clients|remaining connection slots|too many (database )?connections|(code|sqlstate)\W{1,4}53300\b/i;

/** Whether the output of a failed process or job says that the database refused further connections. */
export function ranOutOfConnections(
  record: Pick<DeploymentRecord, 'failure' | 'tasks'> & { deployment?: Deployment | undefined },
): boolean {
  const output = [
    ...[record, ...record.tasks].flatMap(({ failure }) => failure?.evidence ?? []),
    ...recordedJobs(record).flatMap(({ state, lines }) => (state === 'succeeded' ? [] : lines)),
  ];
  return output.some((text) => noConnectionLeft.test(text));
}

export const connectionsAdvice =
  "make the application's pools smaller, or raise max_connections (docs/guides/database.md#settings)";
