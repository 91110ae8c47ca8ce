/** `services move`: follow the running move, or plan, confirm and start one. With `--abort`, cancel it. */
import { type Context, jsonLine, printRemark, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import type { Scope, SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import { listText } from '../../client/services/words.ts';
import type { MoveChoice, MovePlan, MoveView } from '../../deploy/snapshots/move/api.ts';
import { isRunningPhase } from '../../deploy/snapshots/move/state.ts';
import { ClusterError } from '../../errors.ts';
import { commandsIn, confirm, inScope } from '../snapshots/calls.ts';
import { abortMove, followMove, installMissing, planMove, readMove, runMove, startMove } from './flow.ts';
import { dnsText, readDnsChange, reportOf } from './report.ts';
import { movePlanLines } from './text.ts';

export interface MoveOptions extends SnapshotOptions, Partial<MoveChoice> {
  abort?: boolean;
  dryRun?: boolean;
  detach?: boolean;
  sudoPasswordFile?: string;
}

export function moveService(ctx: Context, service: string, options: MoveOptions): Promise<ExitCode> {
  const { to, abort, dryRun, acceptDowntime, acceptLoss } = options;
  if (abort && (dryRun || acceptDowntime || acceptLoss))
    throw new ClusterError('usage', '--abort takes no --dry-run, --accept-downtime or --accept-loss');
  if (abort) return inScope(ctx, service, options, (scope) => cancel(scope, options));
  if (!to)
    throw new ClusterError('usage', '--to is missing', {
      wanted: 'the node that gets the service; `claudecluster status` lists them',
      next: `claudecluster services move ${service} --to NODE`,
    });
  const choice = { to, ...(acceptDowntime && { acceptDowntime }), ...(acceptLoss && { acceptLoss }) };
  return inScope(ctx, service, options, (scope) => move(scope, options, choice));
}

async function move(scope: Scope, options: MoveOptions, choice: MoveChoice): Promise<ExitCode> {
  const { ctx } = scope;
  const latest = await readMove(scope);
  if (latest?.to === choice.to && isRunningPhase(latest.phase) && !options.dryRun) {
    if (options.detach) return leaveRunning(scope, latest);
    await printRemark(ctx, `Following the move that ${latest.by} has started.`);
    return conclude(scope, await runMove(scope, choice, ctx.interrupts(), latest));
  }

  const planned = await planMove(scope, choice);
  const { plan, login } = planned;
  if (plan.refusals.some(({ code }) => code === 'already-at-target'))
    return reportNoChange(scope, options, plan, latest);
  const failure = latest?.phase === 'failed' ? [`the last move, to ${latest.to}, did not finish: ${latest.why}`] : [];
  await printPlan(scope, options, { ...plan, notes: [...plan.notes, ...failure] }, login);
  if (plan.refusals.length > 0) return reportRefusal(scope, options, plan);
  if (options.dryRun) return exit.done;
  if (!(await confirm(scope, plan.usesOldCopy ? 'Lose those writes, and start?' : 'Move?'))) return exit.done;

  const prepared = await installMissing(scope, choice, planned, options.sudoPasswordFile);
  if (prepared.refusals.length > 0) {
    await printPlan(scope, options, prepared);
    return reportRefusal(scope, options, prepared);
  }
  // From here on, Ctrl-C stops only the view.
  const signal = ctx.interrupts();
  if (options.detach) return leaveRunning(scope, await startMove(scope, choice));
  return conclude(scope, await runMove(scope, choice, signal));
}

function printPlan(scope: Scope, options: MoveOptions, plan: MovePlan, login?: string): Promise<ExitCode> {
  const refusals = plan.refusals.map((one) => ({ ...one, next: commandsIn(scope, one.next) }));
  const shown = { ...plan, refusals };
  return printResult(scope.ctx, options, options.dryRun ? shown : { plan: shown }, movePlanLines(shown, login));
}

async function reportRefusal({ ctx, service }: Scope, options: MoveOptions, { refusals }: MovePlan): Promise<ExitCode> {
  if (options.json && !options.dryRun) await jsonLine(ctx, { service, phase: 'refused', refusals });
  return exit.refused;
}

/** Scripts are run again, so this is a success, unless the last move has left the service down. */
async function reportNoChange(
  scope: Scope,
  options: MoveOptions,
  plan: MovePlan,
  latest: MoveView | null,
): Promise<ExitCode> {
  const { ctx, session, service } = scope;
  const { to } = plan;
  const { nodes, stopped, forwardedBy = [] } = await session.services.show(service);
  const isDown = !stopped && !nodes.some(({ nodeId, state }) => nodeId === to && state === 'healthy');
  if (isDown && latest?.phase === 'unhealthy' && latest.to === to && !options.dryRun) return conclude(scope, latest);

  // The client of the move may have been lost before it could name the records.
  const dns = forwardedBy.length > 0 ? await readDnsChange(scope, latest?.services ?? [service], to) : undefined;
  const rows = [
    line(`${service} is already on ${to}: nothing to do.`, 'good'),
    ...(dns ? [line(`Visitors of ${listText(forwardedBy)} are forwarded. ${dnsText(dns, to)}`)] : []),
  ];
  const unchanged = { ...plan, refusals: [], unchanged: true };
  if (options.dryRun) return printResult(ctx, options, unchanged, rows);
  if (options.json) await jsonLine(ctx, { plan: unchanged });
  return printResult(ctx, options, { service, phase: 'unchanged', to, ...(dns && { dns }) }, rows);
}

async function conclude(scope: Scope, view: MoveView): Promise<ExitCode> {
  const { document, rows, exitCode } = await reportOf(scope, view);
  await printResult(scope.ctx, scope.options, document, rows);
  return exitCode;
}

async function leaveRunning(scope: Scope, view: MoveView): Promise<ExitCode> {
  const code = await conclude(scope, view);
  return code === exit.detached ? exit.done : code;
}

async function cancel(scope: Scope, options: MoveOptions): Promise<ExitCode> {
  const { ctx, service } = scope;
  const running = options.to === undefined ? null : await readMove(scope);
  if (running !== null && isRunningPhase(running.phase) && running.to !== options.to)
    throw new ClusterError('refused', `${service} is moving to ${running.to}, not to ${options.to}`, {
      next: 'leave out --to to abort that move',
    });
  const aborted = await abortMove(scope);
  if (options.detach && isRunningPhase(aborted.phase)) return leaveRunning(scope, aborted);
  const view = await followMove(scope, aborted, ctx.interrupts());
  const { document, rows, exitCode } = await reportOf(scope, view);
  if (exitCode !== exit.failed) return printResult(ctx, options, document, rows).then(() => exitCode);
  const headline = line(`The move of ${listText(view.services)} to ${view.to} is aborted.`, 'good');
  return printResult(ctx, options, document, [headline, ...rows.slice(1)]);
}
