/** `claudecluster nodes reboot` */
import { type Context, jsonLine, printLines, printResult, withSession } from '../../client/context.ts';
import { parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit, exitOfError, exitOfPlan } from '../../client/exit-codes.ts';
import { rebootLines, scheduleText } from '../../client/render/reboot.ts';
import { type Line, line } from '../../client/render/text.ts';
import { verdictLines } from '../../client/render/update-plan.ts';
import { refusedReport } from '../../client/report.ts';
import type { Session } from '../../client/session.ts';
import { verboseHelp } from '../../client/show-progress.ts';
import { defaultBootTimeoutMs, type RebootPlan, type RebootRequest } from '../../cluster/reboot/api.ts';
import { ClusterError } from '../../errors.ts';
import { checkConsent, isConfirmed } from '../consent.ts';
import { type CliCommand, withGlobals, withVia } from '../register.ts';
import { type RolloutOptions, runRolloutCommand, startAttempt } from '../rollout.ts';

interface RebootOptions extends RolloutOptions {
  ifNeeded?: boolean;
  at?: string;
  acceptDowntime?: boolean;
  bootTimeout?: string;
}

type Request = Omit<RebootRequest, 'does'>;
/** `unchanged`: no host needs a reboot. */
type ShownPlan = RebootPlan & { notes: string[]; unchanged?: true };

export function registerReboot(nodes: CliCommand): void {
  withVia(withGlobals(nodes.command('reboot')))
    .description('drain and reboot hosts one at a time, the leader last')
    .argument('[NODE...]', 'node names, as shown by `status` (default: all)')
    .option('--if-needed', 'only hosts with a newer kernel, or with replaced programs or libraries (default: all)')
    .option('--at <cron>', 'store a schedule instead, as five cron fields in UTC; `off` ends it (default: now)')
    .option('--accept-downtime', 'accept what the plan lists as unreachable (default: refuse)')
    .option('--boot-timeout <duration>', 'how long a host may take to boot and be healthy again (default 15m)')
    .option('--dry-run', 'run preflight only: print the plan, its hash and any refusals (default: reboot)')
    .option('--yes', 'start without confirmation (default: ask on a terminal, refuse without one)')
    .option(
      '--plan <hash>',
      'start without confirmation, but only if the plan still has this hash from --dry-run (default: any plan)',
    )
    .option('--detach', 'return as soon as the reboot has started (default: show its progress)')
    .option('--verbose', `${verboseHelp}, and the plan hash (default: short progress)`)
    .examples(
      'claudecluster nodes reboot                                confirm, reboot all hosts and show progress',
      'claudecluster nodes reboot host1 --accept-downtime        a single server',
      'claudecluster nodes reboot --if-needed --at "0 4 * * 0"   every Sunday at 04:00 UTC',
      'claudecluster nodes reboot --at off',
    )
    .addHelpText('after', '\nCtrl-C stops watching; the reboot continues. `claudecluster updates` pauses or aborts it.')
    .runs(reboot);
}

async function reboot(ctx: Context, nodes: string[], options: RebootOptions): Promise<ExitCode> {
  const { ifNeeded = false, acceptDowntime = false, at, bootTimeout, plan: planHash } = options;
  const bootTimeoutMs = bootTimeout === undefined ? defaultBootTimeoutMs : parseDuration(bootTimeout, '--boot-timeout');
  if (bootTimeoutMs < 1_000 || bootTimeoutMs > 86_400_000)
    throw new ClusterError('usage', '--boot-timeout is out of range', { seen: bootTimeout ?? '', wanted: '1s to 24h' });
  const request = { nodes: [...new Set(nodes)], ifNeeded, acceptDowntime, bootTimeoutMs };
  if (at === 'off') return unschedule(ctx, request, options);
  checkConsent(ctx, options, at === undefined ? 'reboot' : 'schedule', [
    ...['nodes', 'reboot', ...nodes],
    ...(ifNeeded ? ['--if-needed'] : []),
    ...(at === undefined ? [] : ['--at', at]),
    ...(bootTimeout === undefined ? [] : ['--boot-timeout', bootTimeout]),
    ...(acceptDowntime ? ['--accept-downtime'] : []),
  ]);
  return (at === undefined ? rebootNow : schedule)(ctx, { ...request, at, planHash }, options);
}

async function planReboot({ control, services }: Session, request: Request, by: string): Promise<ShownPlan> {
  const { plan } = await control.manageReboots({ ...request, does: 'plan' }, by);
  if (plan === undefined) throw new ClusterError('internal', 'the leader sent no plan for the reboot');
  if (plan.order.length + plan.refusals.length === 0) return { ...plan, notes: [], unchanged: true };
  const notes = (await services.list()).flatMap(({ name: service, stopped, singletons = [] }) =>
    singletons
      .filter(({ nodeId }) => !stopped && plan.order.some((host) => host.nodeId === nodeId))
      .map(({ name, nodeId }) => `the singleton ${name} of ${service} pauses while ${nodeId} reboots`),
  );
  return { ...plan, notes };
}

const planLines = (plan: ShownPlan, showHash = false): Line[] =>
  plan.unchanged
    ? [line('No host needs a reboot.')]
    : [...rebootLines(plan, plan.notes), ...verdictLines(plan, showHash)];

function rebootNow(ctx: Context, request: Request, options: RebootOptions): Promise<ExitCode> {
  const attempt = startAttempt<ShownPlan>(ctx);
  return runRolloutCommand(ctx, options, {
    attempt,
    question: 'Reboot?',
    cancelled: 'Reboot cancelled.',
    parseFlags: () => null,
    async plan(session) {
      const plan = await planReboot(session, request, ctx.user);
      return {
        plan,
        lines: (detailed) => planLines(plan, detailed),
        async start(only) {
          const { record } = await session.control.manageReboots({ ...request, ...only, does: 'start' }, ctx.user);
          if (record !== undefined) return record;
          throw new ClusterError('refused', 'the plan has changed: no host needs a reboot any more');
        },
      };
    },
    unstartedReport: (elapsedMs) => ({
      ...refusedReport(null, 0, elapsedMs),
      kind: 'reboot',
      refusals: attempt.plan?.refusals ?? [],
      ...(attempt.plan?.unchanged && { outcome: 'committed', unchanged: true }),
    }),
    outcomeOf: ({ code }) => (exitOfError(code) === exit.refused ? 'refused' : null),
  });
}

function schedule(ctx: Context, request: Request, options: RebootOptions): Promise<ExitCode> {
  const { json, dryRun, verbose } = options;
  return withSession(ctx, options, async (session) => {
    const plan = await planReboot(session, request, ctx.user);
    await (json ? jsonLine(ctx, dryRun ? plan : { plan }) : printLines(ctx, planLines(plan, dryRun || verbose)));
    if (dryRun || plan.refusals.length > 0) return exitOfPlan(plan);
    if (!isConfirmed(options) && !(await ctx.ask('Store the schedule, in place of any other? [y/N] '))) {
      await ctx.stderr.write('The schedule is unchanged.\n');
      return exit.done;
    }
    const { planHash } = plan;
    const { schedule } = await session.control.manageReboots({ ...request, planHash, does: 'start' }, ctx.user);
    return printResult(ctx, options, { schedule }, schedule ? [line(`Scheduled: ${scheduleText(schedule)}`)] : []);
  });
}

async function unschedule(ctx: Context, request: Request, options: RebootOptions): Promise<ExitCode> {
  if (request.nodes.length > 0) {
    const next = 'leave out the names, or set the schedule again for the other nodes';
    throw new ClusterError('usage', '--at off ends the schedule for all nodes', { next });
  }
  return withSession(ctx, options, async ({ control }) => {
    const does = options.dryRun ? 'show' : 'unschedule';
    const { schedule } = await control.manageReboots({ ...request, does }, ctx.user);
    const text = schedule ? `This would end the schedule: ${scheduleText(schedule)}` : 'No reboots are scheduled.';
    return printResult(ctx, options, { schedule }, [line(text)]);
  });
}
