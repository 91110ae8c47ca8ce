/** Asks for a baseline of the recorded queries once a deployment or a rollback has ended, with its jobs and old processes. */
import { orElse } from '../../../base/files.ts';
import { within } from '../../../base/within.ts';
import { asClusterError } from '../../../errors.ts';
import { hasBaseline } from '../../../guard/service/data/query-baseline.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import { unfinishedJob } from '../../../guard/service/requests/jobs.ts';
import { unfinishedRuns } from '../../../guard/service/requests/runs.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { JobKind } from '../../../ports/services.ts';
import type { JobStatus } from '../../../services/messages.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { isEnding } from '../../../services/slot-transitions.ts';
import { type InstanceStatus, never } from '../health/instance-status.ts';

type Observed = Pick<InstanceStatus, 'state' | 'spec' | 'onTrial' | 'installed'>;

/** No method throws or rejects. */
export interface BaselineKeeper {
  /** Begins a baseline if one is due. */
  observe(instance: Observed): void;
  /** Waits briefly for a baseline in progress, so that the queries after the end of a deployment count. */
  pending(): Promise<unknown> | undefined;
  /** Gives an old process that delays the baseline a moment to exit, for the same reason. */
  awaitQuickExit(): Promise<void>;
  /** Takes the state of a job, which may end its deployment. Returns like `pending`. */
  noteJob(kind: JobKind, state: JobStatus['state']): Promise<unknown> | undefined;
}

interface BaselineDeps {
  host: Pick<ServiceHost, 'request' | 'process' | 'beside' | 'replicas' | 'databases'>;
  clock: Clock;
  logger: Logger;
}

/** The leader gives an answer 3 s. */
const waitMs = 1_500;
const quickExit = { withinMs: 1_000, pollMs: 25 };
const switchMs = 30_000;
const retryMs = { first: 5_000, max: 600_000 };

export function createBaselineKeeper(
  { host, clock, logger }: BaselineDeps,
  name: string,
  files: InstanceFiles,
): BaselineKeeper {
  let taking: Promise<void> | undefined;
  let latest: Observed | undefined;
  let notBeforeMs = never;
  let pauseMs = retryMs.first;

  /** A console may stay open for days, so one-off commands count as manual queries. */
  const runsOtherCode = (installed: string): boolean => {
    const beside = host.beside?.(name);
    const processes = [host.process(name), beside, ...(host.replicas?.(name).values() ?? [])];
    const users = [
      ...processes.filter((one) => one?.state === 'running'),
      ...(beside && !isEnding(beside) ? [beside] : []),
      ...unfinishedRuns(files, 'scheduled'),
    ];
    return users.some((one) => one?.release !== installed) || unfinishedJob(files) !== null;
  };

  const lacksBaseline = ({ spec, installed }: Observed): boolean =>
    Boolean(spec?.database) && !hasBaseline(files.base, installed) && host.databases !== undefined;

  const take = async (release: string): Promise<void> => {
    try {
      await host.request(name, { verb: 'query-baseline', release });
      pauseMs = retryMs.first;
    } catch (thrown) {
      const error = asClusterError(thrown).message;
      logger.warn({ service: name, error }, `rehearsals judge no queries; retrying in ${pauseMs / 1000}s`);
      notBeforeMs = clock.nowMs() + pauseMs;
      pauseMs = Math.min(retryMs.max, 2 * pauseMs);
    }
  };

  const keeper: BaselineKeeper = {
    observe(instance) {
      latest = instance;
      const { state, onTrial, installed } = instance;
      if (taking || !lacksBaseline(instance)) return;
      if (onTrial || orElse(() => runsOtherCode(installed), true)) {
        notBeforeMs = never;
        return;
      }
      if (state === 'stopped' || clock.nowMs() < notBeforeMs) return;
      taking = take(installed).finally(() => {
        taking = undefined;
      });
    },
    pending: () => taking && within(clock, waitMs, taking),
    async awaitQuickExit() {
      if (latest === undefined || !lacksBaseline(latest)) return;
      const hasJustBeenTold = (): boolean =>
        clock.nowMs() - (host.beside?.(name)?.stoppingSinceMs ?? never) < quickExit.withinMs;
      while (orElse(hasJustBeenTold, false)) await clock.sleep(quickExit.pollMs);
    },
    noteJob(kind, state) {
      // That deployment continues with its switch, which a baseline would only delay.
      if (kind === 'releaseCommand' && state === 'succeeded') notBeforeMs = clock.nowMs() + switchMs;
      else if (latest !== undefined) keeper.observe(latest);
      return keeper.pending();
    },
  };
  return keeper;
}
