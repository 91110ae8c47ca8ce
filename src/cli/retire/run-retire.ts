/**
 * `claudecluster nodes retire`: gather (gather.ts), plan (plan-retirement.ts), confirm, and run the steps (steps.ts).
 * Each run derives its steps from what the servers report, so it continues an interrupted one.
 */
import { resolve as resolvePath } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import {
  type Context,
  clientConfigFile,
  jsonLine,
  printLines,
  printRemark,
  printResult,
  withSession,
} from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { listSavedClusters, type SavedCluster } from '../../client/saved-clusters.ts';
import { commandOf, type SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import type { MoveView } from '../../deploy/snapshots/move/api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { movedText, reportOf } from '../move/report.ts';
import { readSudoPassword } from '../setup/logins.ts';
import { openHosts } from '../setup/open-hosts.ts';
import { commandsIn, confirm } from '../snapshots/calls.ts';
import { type GatherDeps, gather } from './gather.ts';
import { type Overrides, planRetirement, type RetirePlan, type Step } from './plan-retirement.ts';
import { resolveDomain } from './resolve-domain.ts';
import { isHandingOver, type Situation } from './situation.ts';
import { type Run, runStep, writeMark } from './steps.ts';
import { clientFileLines, handedOverLines, planLines, removedLines } from './text.ts';

export interface RetireOptions extends SnapshotOptions, Overrides {
  to?: string;
  dryRun?: boolean;
  acceptDowntime?: boolean;
  sudoPasswordFile?: string;
}

interface RetireDeps extends GatherDeps {
  options: RetireOptions;
}

interface Round {
  run: Run;
  situation: Situation;
  plan: RetirePlan;
}

/** Throws ClusterError. */
export async function retireOverSsh(ctx: Context, nodeId: string, options: RetireOptions): Promise<ExitCode> {
  await readSaved(ctx, options);
  const sudoPassword = await readSudoPassword(ctx, options.sudoPasswordFile);
  const signal = ctx.interrupts();
  const { hosts, close } = openHosts(ctx, { signal, sudoPassword });
  try {
    return await retire({ ctx, hosts, signal, options, resolve: resolveDomain }, nodeId);
  } catch (thrown) {
    if (!signal.aborted) throw thrown;
    throw new ClusterError('unavailable', `the retirement of ${nodeId} was interrupted`, { next: againText }, thrown);
  } finally {
    close();
  }
}

const againText = 'keep both servers running, and run the same command again: it continues where it stopped';

async function readSaved(ctx: Context, options: RetireOptions): Promise<SavedCluster> {
  const file = resolvePath(ctx.cwd, await clientConfigFile(ctx, options));
  const saved = listSavedClusters(ctx.env).find((one) => one.file === file);
  if (saved !== undefined) return saved;
  throw new ClusterError('usage', 'nodes retire needs the ssh logins that `claudecluster setup` saves', {
    next: 'run it on your own computer, without --config or CLAUDECLUSTER_CONFIG, after: claudecluster setup USER@OLD USER@NEW',
  });
}

async function nextRound(deps: RetireDeps, nodeId: string): Promise<Round> {
  const { ctx, options } = deps;
  const saved = await readSaved(ctx, options);
  const situation = await gather(deps, saved, nodeId);
  const plan = planRetirement(situation, options);
  const refusals = plan.refusals.map((one) => ({ ...one, next: commandsIn(deps, one.next) }));
  const tasks = plan.tasks.map((task) => commandsIn(deps, task));
  const { old, target } = situation;
  return { run: { ...deps, saved, old, target }, situation, plan: { ...plan, refusals, tasks } };
}

async function retire(deps: RetireDeps, nodeId: string): Promise<ExitCode> {
  const { ctx, options } = deps;
  await printRemark(ctx, `checking ${nodeId} and its services`);
  const round = await nextRound(deps, nodeId);
  const { plan } = round;
  if (options.dryRun) {
    await printResult(ctx, options, plan, planLines(plan));
    return plan.refusals.length > 0 ? exit.refused : exit.done;
  }
  if (plan.refusals.length > 0) return reportRefusal(round);
  await printResult(ctx, options, { plan }, planLines(plan));
  if (!(await confirm(deps, plan.stage === 'removal' ? `Remove ${nodeId}?` : 'Continue?'))) return exit.done;
  try {
    return await (plan.stage === 'removal' ? remove(round) : handOver(deps, round));
  } catch (thrown) {
    const { code, message, detail } = asClusterError(thrown);
    throw new ClusterError(
      code,
      message,
      { ...detail, next: [detail.next, againText].filter(Boolean).join('\n') },
      thrown,
    );
  }
}

async function reportRefusal(round: Round): Promise<ExitCode> {
  const { run, plan } = round;
  const { ctx, options } = run;
  const { nodeId, to, stage, refusals } = plan;
  if (stage === 'removal') await recordTtl(round);
  // An interrupted run may not have printed them.
  const files = stage === 'removal' ? clientFileLines(plan) : [];
  if (options.json) await jsonLine(ctx, { plan });
  const rows = [...planLines(plan), ...(files.length > 0 ? [line('Unless you have done so:'), ...files] : [])];
  await printResult(ctx, options, { outcome: 'refused', nodeId, to, refusals }, rows);
  return exit.refused;
}

async function remove({ run, plan }: Round): Promise<ExitCode> {
  for (const step of plan.steps) await runStep(run, step);
  return printResult(
    run.ctx,
    run.options,
    { outcome: 'removed', nodeId: plan.nodeId, to: plan.to },
    removedLines(plan),
  );
}

/**
 * The steps that may run before the next check. Only its packages show the versions of the target's databases, and a
 * service may have been deployed during the moves.
 */
function batchOf(steps: Step[]): Step[] {
  if (steps[0]?.do === 'packages') return steps.slice(0, 1);
  const lastMove = steps.findLastIndex((step) => 'service' in step);
  return lastMove === -1 ? steps : steps.slice(0, lastMove + 1);
}

async function handOver(deps: RetireDeps, first: Round): Promise<ExitCode> {
  const { ctx, options } = deps;
  const { nodeId, to } = first.plan;
  /** By id, because the steps of tied services may follow the same move. */
  const moves = new Map<string, MoveView>();
  let round = first;
  while (round.plan.stage === 'hand-over') {
    if (round.plan.refusals.length > 0) return reportRefusal(round);
    const steps = batchOf(round.plan.steps);
    for (const step of steps) {
      const move = await runStep(round.run, step);
      if (move === undefined || moves.has(move.id)) continue;
      if (move.phase !== 'moved') return reportMove(round, move);
      moves.set(move.id, move);
      // A later step may fail, so each pause is reported at once.
      await (options.json ? jsonLine(ctx, { move }) : printLines(ctx, [line(movedText(move), 'good')]));
    }
    const wasChecked = !isHandingOver(round.situation);
    round = await nextRound({ ...deps, options: { ...options, to } }, nodeId);
    if (round.plan.stage === 'hand-over' && isDeepStrictEqual(batchOf(round.plan.steps), steps))
      throw new ClusterError(
        'operator-needed',
        `these steps had no effect: ${steps.map((step) => step.do).join(', ')}`,
      );
    // The plan that the user has confirmed only completed an interrupted hand-over of the vote.
    if (wasChecked || round.plan.stage !== 'hand-over' || round.plan.refusals.length > 0) continue;
    await printResult(ctx, options, { plan: round.plan }, planLines(round.plan));
    if (!(await confirm(deps, 'Continue?'))) return exit.done;
  }
  await recordTtl(round);
  const { domains, tasks, clientFiles } = round.plan;
  const rows = handedOverLines(round.plan, commandOf(deps, `nodes retire ${nodeId}`));
  return printResult(ctx, options, { outcome: 'handed-over', nodeId, to, domains, tasks, clientFiles }, rows);
}

async function reportMove({ run, plan: { nodeId, to } }: Round, move: MoveView): Promise<ExitCode> {
  const { ctx, options } = run;
  const { document, rows, exitCode } = await withSession(ctx, options, (session) =>
    reportOf({ ctx, session, options, service: move.services[0] ?? '' }, move),
  );
  if (options.json) await jsonLine(ctx, { outcome: 'stopped', nodeId, to, move: document });
  else await printLines(ctx, [...rows, line(`${nodeId} is not retired yet. The same command continues from here.`)]);
  return exitCode;
}

/** A resolver that has just got a record of the old server may use it for its whole TTL. */
async function recordTtl({ run, situation, plan }: Round): Promise<void> {
  const mark = run.old.facts.retirement;
  const ttlMs = Math.max(0, ...plan.domains.flatMap(({ leadsTo, ttlMs }) => (leadsTo === 'old' ? ttlMs : [])));
  const until = new Date(situation.nowMs + ttlMs).toISOString();
  if (mark !== null && ttlMs > 0 && until > (mark.cachedUntil ?? '')) await writeMark(run, until);
}
