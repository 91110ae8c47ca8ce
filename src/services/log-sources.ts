/** Who writes a service's log: `web`, a replica such as worker.2, or a job. The hosts and the client filter alike. */
import { isPartName } from '../base/service-names.ts';
import { webProcess } from '../ports/services.ts';

/** The job of all detached one-off commands. */
export const oneOffJob = 'run';

/** The access log of a host has at most this many requests of each service. */
export const keptRequests = 2_000;

/** A line without either field is of `web`. A filter without either selects all lines. */
export interface LogWriter {
  process?: string | undefined;
  job?: string | undefined;
}

/** "worker" for worker.2, and for worker. */
export const processOf = (replica: string): string => replica.replace(/\.\d{1,4}$/, '');

export const isProcessOrReplica = (name: string): boolean => isPartName(processOf(name));

export function isSelected(filter: LogWriter, { job, process = webProcess }: LogWriter): boolean {
  if (filter.job !== undefined) return job === filter.job;
  return filter.process === undefined || (job === undefined && [process, processOf(process)].includes(filter.process));
}
