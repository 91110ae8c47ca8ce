/** `claudecluster update` */

import { join } from 'node:path';
import type { Context } from '../../client/context.ts';
import { type ExitCode, exit, exitOfError } from '../../client/exit-codes.ts';
import { ensureReleaseOnLeader } from '../../client/push.ts';
import { refusedReport } from '../../client/report.ts';
import { planUpdate } from '../../client/rollout-flow.ts';
import { verboseHelp } from '../../client/show-progress.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { ClusterError } from '../../errors.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { checkConsent } from '../consent.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { type RolloutOptions, runRolloutCommand, startAttempt } from '../rollout.ts';
import { addUpdateFlags, updateOptionsOf } from '../update-flags.ts';

export const register: Register = (program) => {
  const command = withVia(withGlobals(program.command('update')))
    .description('roll out a release of claudecluster, one voter at a time; services keep running')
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
    .examples(
      'claudecluster update dist --dry-run        show the plan',
      'claudecluster update dist                  confirm, start and show progress',
      'claudecluster update dist --plan 03f4c3a7  start if the plan has not changed',
      'claudecluster update dist --yes --json     for scripts; the last line is the report',
      'claudecluster update dist --on-failure revert --health-timeout 30s',
    )
    .addHelpText('after', `\nDurations take a unit: 1500ms, 60s, 2m, 1h. Ctrl-C stops watching; the update continues.`)
    .runs(update);
};

async function update(ctx: Context, given: string | undefined, options: RolloutOptions): Promise<ExitCode> {
  if (options.installed && given !== undefined)
    throw new ClusterError('usage', 'pass either --installed or a release, not both');
  const dist = options.installed ? join(hostPaths().package, 'release') : given;
  const attempt = startAttempt<UpdatePlan>(ctx);
  return runRolloutCommand(ctx, options, {
    attempt,
    question: 'Start the update?',
    cancelled: 'Update cancelled.',
    parseFlags() {
      const flags = { options: updateOptionsOf(options), ...(options.plan && { planHash: options.plan }) };
      checkConsent(ctx, options, 'update', ['update', dist]);
      return flags;
    },
    async plan(session, flags) {
      const report = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
      const { buildHash, bytesTransferred } = await ensureReleaseOnLeader(ctx, session, dist, report);
      attempt.pushedBytes = bytesTransferred;
      return planUpdate(session, { by: ctx.user, ...flags, ...(buildHash && { buildHash }) });
    },
    unstartedReport: (elapsedMs) => refusedReport(attempt.plan, attempt.pushedBytes, elapsedMs),
    outcomeOf(error) {
      const code = exitOfError(error.code);
      return code === exit.refused ? 'refused' : code === exit.failed ? 'failed' : null;
    },
  });
}
