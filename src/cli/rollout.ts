/** Runs an update or a deployment from the command line: prints the plan, asks, and shows the progress. */
import { type Context, jsonLine, printLines, printResult, withSession } from '../client/context.ts';
import { type ExitCode, exit, exitOfError, exitOfPlan } from '../client/exit-codes.ts';
import { line } from '../client/render/text.ts';
import { reportOf } from '../client/report.ts';
import { type Planned, type RolloutPlan, runRollout } from '../client/rollout-flow.ts';
import { type BuildReport, deployReportOf } from '../client/services/result.ts';
import type { NoteFilter } from '../client/services/shown-notes.ts';
import type { Session } from '../client/session.ts';
import { showProgress, watchCommand } from '../client/show-progress.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { type ConsentOptions, isConfirmed } from './consent.ts';

export interface RolloutOptions extends ConsentOptions, Record<string, unknown> {
  /** Only for a deployment or a reboot. */
  detach?: boolean;
  verbose?: boolean;
}

/** How far the command got, for its report and its summary. */
export interface Attempt<Plan> {
  startedMs: number;
  pushedBytes: number;
  plan: Plan | null;
  record: UpdateRecord | null;
  error: ClusterError | null;
  /** The time of the whole command, once its report has named it. */
  commandMs?: number | undefined;
  build?: BuildReport;
  /** Only `deploy` has one. */
  noteFilter?: NoteFilter | undefined;
}

export function startAttempt<Plan>({ clock }: Context): Attempt<Plan> {
  return { startedMs: clock.nowMs(), pushedBytes: 0, plan: null, record: null, error: null };
}

/** What differs between `update` and the commands that change a service. */
export interface RolloutCommand<Plan extends RolloutPlan, Flags> {
  attempt: Attempt<Plan>;
  question: string;
  /** The response to a "no". */
  cancelled: string;
  /** Runs before the connection is opened. Throws ClusterError 'usage'. */
  parseFlags(): Flags;
  /** Pushes the release and plans. Returns null if the user has cancelled. */
  plan(session: Session, flags: Flags): Promise<Planned<Plan> | null>;
  /** Runs after the report of a rollout that was committed. */
  afterCommit?(session: Session): Promise<void>;
  /** The last JSON line if nothing has started. */
  unstartedReport(elapsedMs: number): object;
  /** The outcome in that line after this error, or null to print only the error. */
  outcomeOf(error: ClusterError): 'refused' | 'failed' | null;
}

export async function runRolloutCommand<Plan extends RolloutPlan, Flags>(
  ctx: Context,
  options: RolloutOptions,
  command: RolloutCommand<Plan, Flags>,
): Promise<ExitCode> {
  const { json = false, verbose = false, dryRun = false } = options;
  const { attempt } = command;
  const unstartedReport = (): object => command.unstartedReport(ctx.clock.nowMs() - attempt.startedMs);
  const cancel = async (): Promise<ExitCode> => {
    await ctx.stderr.write(`${command.cancelled}\n`);
    return exit.done;
  };
  try {
    const flags = command.parseFlags();
    return await withSession(ctx, options, async (session) => {
      const planned = await command.plan(session, flags);
      if (planned === null) return cancel();
      const { plan } = planned;
      attempt.plan = plan;
      await (json ? jsonLine(ctx, dryRun ? plan : { plan }) : printLines(ctx, planned.lines(dryRun || verbose)));
      return runRollout(planned, dryRun, {
        async confirm() {
          const asks = !isConfirmed(options);
          if (asks && !(await ctx.ask(`${command.question} [y/N] `))) return 'none';
          // From here on Ctrl-C stops only the view.
          ctx.interrupts();
          return asks ? 'this-plan' : 'in-advance';
        },
        async unstarted(why) {
          if (why === 'unconfirmed') return cancel();
          if (json && why !== 'dry-run') await jsonLine(ctx, unstartedReport());
          if (why === 'unchanged') await attempt.noteFilter?.save('unchanged');
          return exitOfPlan(plan);
        },
        async follow(record) {
          const code = await follow(ctx, session, record, options, attempt);
          const isCommitted = attempt.record?.outcome === 'committed';
          if (isCommitted || options.detach) await attempt.noteFilter?.save('deployed');
          if (isCommitted) await command.afterCommit?.(session);
          return code;
        },
      });
    });
  } catch (thrown) {
    const error = asClusterError(thrown);
    attempt.error = error;
    const outcome = json && attempt.record === null ? command.outcomeOf(error) : null;
    if (!json && attempt.build?.state === 'failed') {
      // The build's output stands right above the error.
      throw new ClusterError(error.code, error.message, { ...error.detail, evidence: [] }, error);
    }
    if (outcome === null) throw thrown;
    // The last JSON line has an outcome even if the release is invalid, or the push or the start failed.
    await jsonLine(ctx, { ...unstartedReport(), outcome, error });
    return exitOfError(error.code);
  }
}

function follow(
  ctx: Context,
  session: Session,
  record: UpdateRecord,
  options: RolloutOptions,
  attempt: Attempt<unknown>,
): Promise<ExitCode> {
  attempt.record = record;
  const { json, verbose, detach } = options;
  const { startedMs, pushedBytes, build } = attempt;
  if (detach) {
    const next = watchCommand(record);
    const report = (record.deployment ? deployReportOf : reportOf)(record, pushedBytes, ctx.clock.nowMs() - startedMs);
    const document = { ...report, commandMs: ctx.commandMs(), build, next };
    return printResult(ctx, options, document, [line(`Started. Watch it: ${next}`)]);
  }
  return showProgress(ctx, session, {
    record,
    after: 0,
    pushedBytes,
    startedMs,
    json,
    verbose,
    commandMs: ctx.commandMs,
    build,
    noteFilter: attempt.noteFilter,
    onEnded: (ended, commandMs) => Object.assign(attempt, { record: ended, commandMs }),
  });
}
