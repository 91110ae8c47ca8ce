/**
 * Has the host check the data of an instance: until it has recorded the directories that a start has created, and while
 * data is missing or replaced. That check remembers a lost volume, and starts the processes once the data is back.
 */
import { orElse } from '../../../base/files.ts';
import { asClusterError } from '../../../errors.ts';
import { hasUnknownData, isHeld, summariseMissingData } from '../../../guard/service/data/missing-data.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { DataFault, InstanceFindings } from '../../../ports/conditions.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { type InstanceStatus, never } from '../health/instance-status.ts';

interface DataWatchDeps {
  host: Pick<ServiceHost, 'request' | 'replicas' | 'remembersData'>;
  clock: Clock;
  logger: Logger;
}

type Observed = Pick<InstanceStatus, 'state' | 'process' | 'onTrial' | 'installed'>;

/** Each request starts a program of root. */
const retryMs = 10_000;
/** The pause doubles while a directory stays unknown, as on a full disk. */
const recordingMs = { first: 1_000, max: 600_000 };

/** The function takes each observation of the instance, and returns its finding. It never throws. */
export function createDataWatch(
  { host, clock, logger }: DataWatchDeps,
  name: string,
  files: InstanceFiles,
): (instance: Observed, fault?: DataFault) => Pick<InstanceFindings, 'missingData'> {
  let askedMs = never;
  /** For one start of the instance. `pauseMs` is null once the host knows all its directories. */
  let recording: { incarnation: string; pauseMs: number | null } | undefined;

  const ask = async (): Promise<void> => {
    askedMs = Number.POSITIVE_INFINITY;
    await host.request(name, { verb: 'check-data' }).catch((thrown: unknown) => {
      logger.warn({ service: name, error: asClusterError(thrown).message }, 'cannot check the data; retrying');
    });
    askedMs = clock.nowMs();
  };
  const hasHeldReplica = (): boolean => orElse(() => [...(host.replicas?.(name).values() ?? [])].some(isHeld), false);

  const recordNewData = ({ state, process, onTrial, installed }: Observed): void => {
    if (onTrial || process === null || state === 'stopped' || state === 'absent') return;
    const { incarnation } = process;
    if (recording?.incarnation !== incarnation) recording = { incarnation, pauseMs: recordingMs.first };
    if (recording.pauseMs === null || clock.nowMs() - askedMs < recording.pauseMs) return;
    const isDue = hasUnknownData(files.base, installed) && host.remembersData;
    recording.pauseMs = isDue ? Math.min(2 * recording.pauseMs, recordingMs.max) : null;
    if (isDue) void ask();
  };

  return (instance, fault) => {
    const { state, process } = instance;
    const found = summariseMissingData(files);
    // Another check may have found the data again, and has started nothing.
    const waits = found.missingData !== undefined || isHeld(process) || (state !== 'healthy' && hasHeldReplica());
    const isDue = waits || fault?.kind === 'replaced';
    if (!isDue) recordNewData(instance);
    if (!isDue || !host.remembersData) return {};
    if (clock.nowMs() - askedMs >= retryMs) void ask();
    return found;
  };
}
