/**
 * Who writes a service's log: `web`, a replica such as worker.2, a job, or a database. The hosts and the client filter
 * alike.
 */
import { isPartName } from '../base/service-names.ts';
import { webProcess } from '../ports/services.ts';
import { engines } from './databases.ts';

/** The job of all detached one-off commands. */
export const oneOffJob = 'run';

/** The access log of a host has at most this many requests of each service. */
export const keptRequests = 2_000;

/** A line without either field is of `web`. A filter without either selects all lines but those of the databases. */
export interface LogWriter {
  process?: string | undefined;
  job?: string | undefined;
}

/** "worker" for worker.2, and for worker. */
export const processOf = (replica: string): string => replica.replace(/\.\d{1,4}$/, '');

export const isProcessOrReplica = (name: string): boolean => isPartName(processOf(name));

/** The lines of a database have its kind as their process. Those of a process with that name have a replica's number. */
const isDatabase = (process: string): boolean => engines.some(({ kind }) => kind === process);

export function isSelected(filter: LogWriter, { job, process = webProcess }: LogWriter): boolean {
  if (filter.job !== undefined) return job === filter.job;
  if (filter.process === undefined) return !isDatabase(process);
  return job === undefined && [process, processOf(process)].includes(filter.process);
}
