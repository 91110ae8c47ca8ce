/** Runs the jobs of one service, as its job unit does on an installed host. The guard records them. */

import type { JobPlan, JobRunner } from '../../guard/service/ports.ts';
import { neverRan } from '../../guard/service/requests/jobs.ts';
import type { ServiceExit } from '../../guard/service/start/exit.ts';
import type { Loan } from '../../sandbox/keep-written.ts';
import { type JobMonitor, monitorJob } from '../../sandbox/postgres/job-monitor.ts';
import { createErrorCollector } from '../../services/error-signs.ts';
import { type Launched, type LaunchOptions, launch } from './launch.ts';
import { leftoverGraceMs, shutdownGraceMs } from './runner.ts';

export interface JobDeps {
  /** Returns the options that would start the release itself. */
  prepare(plan: JobPlan): Promise<LaunchOptions>;
  lend(release: string, options: LaunchOptions): Promise<Loan>;
  ended(id: string, exit: ServiceExit): void;
}

interface Job {
  id: string;
  launched: Launched;
  stopMs: number;
  output: ReturnType<JobRunner['output']>;
  monitor: JobMonitor | null;
  how: ServiceExit['how'];
  /** null once the result is recorded. */
  running: Promise<void> | null;
}

const keptLines = 50;

export function createJobs({ prepare, lend, ended }: JobDeps): JobRunner & { close(): Promise<void> } {
  let latest: Job | null = null;
  const find = (id: string): Job | null => (latest?.id === id ? latest : null);

  const follow = async (job: Job, loan: Loan): Promise<void> => {
    const exit = { ...(await job.launched.exited), how: job.how };
    await job.launched.end(() => leftoverGraceMs);
    await job.monitor?.finish({ hasFailed: exit.exitCode !== 0 || exit.how !== 'itself' });
    // The next start of the release repeats it.
    await loan.takeBack().catch(() => {});
    ended(job.id, exit);
    job.running = null;
  };
  const end = async (job: Job | null, how: ServiceExit['how']): Promise<void> => {
    if (job === null || job.running === null) return;
    job.how = how;
    await job.launched.end(() => Math.min(job.stopMs, shutdownGraceMs));
    // The check of the database takes seconds, in which the leader must get the job's status.
    if (job.monitor === null || how === 'by-hand') await job.running;
  };

  return {
    async start(plan) {
      let options: LaunchOptions;
      let loan: Loan;
      try {
        options = await prepare(plan);
        loan = await lend(plan.release, options);
        if (options.image) options.image = { ...options.image, lent: loan.lent };
      } catch (thrown) {
        return ended(plan.id, neverRan(thrown));
      }
      const output: Job['output'] = { lines: [], lineCount: 0 };
      const collectErrors = createErrorCollector();
      const onLines = (lines: string[]): void => {
        output.lines = [...output.lines, ...lines].slice(-keptLines);
        output.evidence = collectErrors(lines);
        output.lineCount += lines.length;
        options.onLines(lines.map((line) => `${plan.name}: ${line}`));
      };
      const monitor = monitorJob({ ...options, spec: plan.spec }, (found) => {
        output.database = found;
      });
      const launched = launch({ ...options, argv: plan.argv, mark: `${options.mark}/job`, onLines });
      latest = { id: plan.id, launched, stopMs: plan.spec.stopMs, output, monitor, how: 'itself', running: null };
      latest.running = follow(latest, loan);
    },
    stop: (id) => end(find(id), 'requested'),
    isRunning: async (id) => (find(id)?.running ?? null) !== null,
    output: (id) => find(id)?.output ?? { lines: [], lineCount: 0 },
    close: () => end(latest, 'by-hand'),
  };
}
