/** The steps of every command that changes a service: plan, confirm, start, watch. */
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, jsonLine, wantsColor, withSession } from '../../client/context.ts';
import { type ExitCode, exit, exitOfError, exitOfPlan } from '../../client/exit-codes.ts';
import { createMeter, displayOnStderr, type Meter } from '../../client/meter.ts';
import { line, paintAll } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import { shownPlan } from '../../client/services/presented-plan.ts';
import { showDeployment } from '../../client/services/progress.ts';
import { type DeployReport, deployReportOf, unstartedDeployReport } from '../../client/services/result.ts';
import type { SummaryInput } from '../../client/services/summary.ts';
import type { Session } from '../../client/session.ts';
import type { DeployRequest } from '../../deploy/service-api.ts';
import { asClusterError } from '../../errors.ts';
import { checkConsent, isConfirmed } from '../consent.ts';
import { type ChangeOptions, deployOptionsOf } from './flags.ts';
import { checkSummaryFile, writeSummary } from './summary-file.ts';

type Action = DeployRequest['action'];

const wording: Record<Action, { command: string[]; noun: string; question: string }> = {
  deploy: { command: ['deploy'], noun: 'deployment', question: 'Deploy?' },
  rollback: { command: ['rollback'], noun: 'rollback', question: 'Roll back?' },
  restart: { command: ['restart'], noun: 'restart', question: 'Restart?' },
  stop: { command: ['stop'], noun: 'stop', question: 'Stop?' },
  start: { command: ['start'], noun: 'start', question: 'Start?' },
  remove: { command: ['services', 'remove'], noun: 'removal', question: 'Remove?' },
  secrets: { command: ['secrets'], noun: 'change of secrets', question: 'Change the secrets?' },
};

/** How far the command got, for the plan and for the report after an error. */
export interface Attempt extends SummaryInput {
  startedMs: number;
  pushedBytes: number;
  meter: Meter;
  /** Warnings from packing. Text output has shown them before the upload. */
  notes: string[];
  /** The absolute path of `--summary`. */
  summaryFile?: string;
}

export type Subject = Pick<DeployRequest, 'service' | 'release' | 'secrets'>;

interface Change {
  action: Action;
  /** Default: the command of the action. */
  command?: string[];
  /** The command's arguments, for advice. */
  args: (string | undefined)[];
  /** Default: unknown until `prepare` has read the manifest. */
  service?: string;
  /** Returns what to change, or null if the user has cancelled. */
  prepare(session: Session, attempt: Attempt): Promise<Subject | null>;
}

/** Changes a service without an upload. `release` is the version for a rollback. */
export function changeNamedService(
  ctx: Context,
  action: Action,
  service: string,
  options: ChangeOptions,
  release?: string,
): Promise<ExitCode> {
  const prepare = async (): Promise<Subject> => ({
    service: checkServiceName(service),
    ...(release === undefined ? {} : { release }),
  });
  return changeService(ctx, { action, args: [service, release], service, prepare }, options);
}

export async function changeService(ctx: Context, change: Change, options: ChangeOptions): Promise<ExitCode> {
  const { action, args, service = null, command = wording[action].command } = change;
  const attempt: Attempt = {
    action,
    service,
    startedMs: ctx.clock.nowMs(),
    pushedBytes: 0,
    meter: createMeter(ctx.clock, displayOnStderr(ctx, options.verbose)),
    notes: [],
    plan: null,
    record: null,
    error: null,
  };
  try {
    if (options.summary !== undefined) attempt.summaryFile = checkSummaryFile(ctx, options.summary);
    const given = {
      action,
      by: ctx.user,
      options: deployOptionsOf(options),
      ...(options.plan ? { planHash: options.plan } : {}),
    };
    checkConsent(ctx, options, wording[action].noun, [...command, ...args]);
    return await withSession(ctx, options, async (session) => {
      const subject = await change.prepare(session, attempt);
      return subject === null ? cancel(ctx) : planAndStart(ctx, session, { ...subject, ...given }, options, attempt);
    });
  } catch (thrown) {
    const error = asClusterError(thrown);
    attempt.error = error;
    if (!options.json || attempt.record !== null) throw thrown;
    // The last JSON line always has an outcome, even if the manifest is invalid or the push or the start failed.
    const code = exitOfError(error.code);
    const isRefusal = code === exit.refused || code === exit.usage || error.code === 'denied';
    await jsonLine(ctx, { ...unstartedReport(ctx, attempt), outcome: isRefusal ? 'refused' : 'failed', error });
    return code;
  } finally {
    if (attempt.summaryFile !== undefined)
      await writeSummary(ctx, attempt.summaryFile, { ...attempt, commandMs: attempt.commandMs ?? ctx.commandMs() });
  }
}

function unstartedReport(ctx: Context, attempt: Attempt): DeployReport {
  const elapsedMs = ctx.clock.nowMs() - attempt.startedMs;
  return {
    ...unstartedDeployReport(attempt, attempt.plan, attempt.pushedBytes, elapsedMs),
    commandMs: ctx.commandMs(),
  };
}

async function cancel(ctx: Context): Promise<ExitCode> {
  await ctx.stderr.write('Cancelled. No service was changed.\n');
  return exit.done;
}

async function planAndStart(
  ctx: Context,
  session: Session,
  request: DeployRequest,
  options: ChangeOptions,
  attempt: Attempt,
): Promise<ExitCode> {
  const { json = false, verbose = false, dryRun = false } = options;
  const planned = shownPlan(await attempt.meter.during({ verb: 'planning' }, () => session.services.plan(request)));
  const plan = { ...planned, notes: [...attempt.notes, ...planned.notes] };
  attempt.plan = plan;
  if (json) await jsonLine(ctx, dryRun ? plan : { plan });
  else
    await ctx.stdout.write(
      paintAll(deployPlanLines(planned, { detailed: dryRun || verbose, options: request.options }), wantsColor(ctx)),
    );
  if (dryRun) return exitOfPlan(plan);
  if (plan.refusals.length > 0 || plan.unchanged) {
    if (json) await jsonLine(ctx, unstartedReport(ctx, attempt));
    return exitOfPlan(plan);
  }
  const asks = !isConfirmed(options);
  if (asks && !(await ctx.ask(`${wording[request.action].question} [y/N] `))) return cancel(ctx);
  // From here on Ctrl-C stops only the view. An answer at the prompt confirms only the plan that was shown.
  ctx.interrupts();
  const confirmed = asks ? { ...request, planHash: plan.planHash } : request;
  const record = await attempt.meter.during({ verb: 'starting' }, () => session.services.start(confirmed));
  attempt.record = record;
  const { startedMs, pushedBytes } = attempt;
  if (!options.detach)
    return showDeployment(ctx, session, {
      updateId: record.id,
      after: 0,
      record,
      pushedBytes,
      startedMs,
      json,
      verbose,
      commandMs: ctx.commandMs,
      onEnded: (ended, commandMs) => Object.assign(attempt, { record: ended, commandMs }),
    });
  const next = `claudecluster updates watch ${record.id}`;
  const report = deployReportOf(record, pushedBytes, ctx.clock.nowMs() - startedMs);
  if (json) await jsonLine(ctx, { ...report, commandMs: ctx.commandMs(), next });
  else await ctx.stdout.write(paintAll([line(`Started. Watch it: ${next}`)], false));
  return exit.done;
}
