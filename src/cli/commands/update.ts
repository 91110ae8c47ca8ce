/** `claudecluster update` */

import { join } from 'node:path';
import { type Context, type GlobalOptions, jsonLine, wantsColor, withSession } from '../../client/context.ts';
import { type ExitCode, exit, exitCodesHelp, exitOfError, exitOfPlan } from '../../client/exit-codes.ts';
import { showProgress, verboseHelp } from '../../client/follow.ts';
import { paintAll } from '../../client/render/text.ts';
import { planLines } from '../../client/render/update-plan.ts';
import { refusedReport } from '../../client/report.ts';
import type { Session } from '../../client/session.ts';
import { ensureReleaseOnLeader } from '../../client/update-flow.ts';
import type { StartRequest } from '../../cluster/control/control-api.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { hostPaths } from '../../host/managers/systemd/host-paths.ts';
import { checkConsent, isConfirmed } from '../consent.ts';
import { examples, optionsOf, type Register, withGlobals, withVia } from '../register.ts';
import { addUpdateFlags, updateOptionsOf } from '../update-flags.ts';

interface UpdateCommandOptions extends GlobalOptions, Record<string, unknown> {
  dryRun?: boolean;
  installed?: boolean;
  yes?: boolean;
  plan?: string;
  verbose?: boolean;
}

export const register: Register = ({ program, ctx, run }) => {
  const command = withVia(withGlobals(program.command('update')))
    .description('roll out a release to the cluster, one voter at a time, without losing quorum')
    .argument(
      '[DIST]',
      "a build directory, a tar archive of one, or the buildHash (8 digits or more) of a release on the leader (default: the leader's installed release)",
    )
    .option('--installed', "use the release from this host's package (default: DIST)")
    .option('--dry-run', 'run preflight only: print the plan, its hash and any refusals (default: run the update)')
    .option('--verbose', `${verboseHelp}, and the plan hash (default: short progress)`)
    .option('--yes', 'start without confirmation (default: ask on a terminal, refuse without one)')
    .option(
      '--plan <hash>',
      'start without confirmation, but only if the plan still has this hash from --dry-run (default: any plan)',
    );
  addUpdateFlags(command)
    .addHelpText(
      'after',
      examples(
        'claudecluster update dist --dry-run        show the plan',
        'claudecluster update dist                  confirm, start and show progress',
        'claudecluster update dist --plan 03f4c3a7  start if the plan has not changed',
        'claudecluster update dist --yes --json     for scripts; the last line is the report',
        'claudecluster update dist --on-failure revert --health-timeout 30s',
      ),
    )
    .addHelpText('after', `\nDurations take a unit: 1500ms, 60s, 2m, 1h. Ctrl-C stops watching; the update continues.`)
    .addHelpText('after', exitCodesHelp)
    .action((dist: string | undefined, _: unknown, self) =>
      run(updateFromArguments(ctx, dist, optionsOf<UpdateCommandOptions>(self))),
    );
};

async function updateFromArguments(
  ctx: Context,
  dist: string | undefined,
  options: UpdateCommandOptions,
): Promise<ExitCode> {
  if (options.installed !== true) return update(ctx, dist, options);
  if (dist !== undefined) throw new ClusterError('usage', 'pass either --installed or a release, not both');
  return update(ctx, join(hostPaths().package, 'release'), options);
}

export async function update(ctx: Context, dist: string | undefined, options: UpdateCommandOptions): Promise<ExitCode> {
  const updateOptions = updateOptionsOf(options);
  checkConsent(ctx, options, 'update', ['update', dist]);
  const request: StartRequest = { by: ctx.user, options: updateOptions };
  if (options.plan) request.planHash = options.plan;
  const progress: CommandProgress = { startedMs: ctx.clock.nowMs(), pushedBytes: 0, plan: null, began: false };
  try {
    return await withSession(ctx, options, (session) => planAndStart(ctx, session, dist, request, options, progress));
  } catch (thrown) {
    const error = asClusterError(thrown);
    const code = exitOfError(error.code);
    if (!options.json || progress.began || (code !== exit.refused && code !== exit.failed)) throw error;
    // The last JSON line always has an outcome, even if the release is invalid or the push or the start failed.
    const report = refusedReport(progress.plan, progress.pushedBytes, ctx.clock.nowMs() - progress.startedMs);
    await jsonLine(ctx, { ...report, outcome: code === exit.refused ? 'refused' : 'failed', error });
    return code;
  }
}

/** How far the command got, for the report after an error. */
interface CommandProgress {
  startedMs: number;
  pushedBytes: number;
  plan: UpdatePlan | null;
  began: boolean;
}

async function planAndStart(
  ctx: Context,
  session: Session,
  dist: string | undefined,
  request: StartRequest,
  options: UpdateCommandOptions,
  progress: CommandProgress,
): Promise<ExitCode> {
  const print = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const target = await ensureReleaseOnLeader(ctx, session, dist, print);
  progress.pushedBytes = target.bytesTransferred;
  if (target.buildHash) request.buildHash = target.buildHash;
  progress.plan = await session.control.plan(request);
  const exitCode = await showPlan(ctx, progress.plan, options, progress);
  if (exitCode !== null) return exitCode;
  if (!isConfirmed(options)) {
    if (!(await ctx.ask('Start the update? [y/N] '))) {
      await print('Update cancelled.');
      return exit.done;
    }
    // The user confirmed this plan, so the update starts only if the plan is unchanged.
    request.planHash = progress.plan.planHash;
  }
  // From here on Ctrl-C stops only the view. The cluster runs the update.
  ctx.interrupts();
  const record = await session.control.start(request);
  progress.began = true;
  const { startedMs, pushedBytes } = progress;
  return showProgress(ctx, session, {
    updateId: record.id,
    after: 0,
    record,
    pushedBytes,
    startedMs,
    json: options.json === true,
    verbose: options.verbose === true,
  });
}

/** Prints the plan. Returns an exit code if the command ends here, otherwise null. */
async function showPlan(
  ctx: Context,
  plan: UpdatePlan,
  options: UpdateCommandOptions,
  progress: CommandProgress,
): Promise<ExitCode | null> {
  const showHash = options.dryRun === true || options.verbose === true;
  if (!options.json) await ctx.stdout.write(paintAll(planLines(plan, { showHash }), wantsColor(ctx)));
  if (options.dryRun) {
    if (options.json) await jsonLine(ctx, plan);
    return exitOfPlan(plan);
  }
  if (options.json) await jsonLine(ctx, { plan });
  if (plan.refusals.length === 0) return null;
  if (options.json)
    await jsonLine(ctx, refusedReport(plan, progress.pushedBytes, ctx.clock.nowMs() - progress.startedMs));
  return exit.refused;
}
