/**
 * The steps of a move in the client: plan, install missing packages, start, and follow. The leader does the rest, also
 * without a client. command.ts combines them for one service; text.ts and report.ts have the words.
 */
import { printLines, printRemark } from '../../client/context.ts';
import type { Line } from '../../client/render/text.ts';
import { call, follow, type Scope, start } from '../../client/services/snapshot-calls.ts';
import type { MoveChoice, MovePlan, MoveView } from '../../deploy/snapshots/move/api.ts';
import { isRunningPhase } from '../../deploy/snapshots/move/state.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { mayAsk, showing } from '../snapshots/calls.ts';
import { findLogin, installPackages } from '../snapshots/packages.ts';
import { copiedLines, type Part, partOf, revertedLines, startedLines, stoppedLines, verbOf } from './text.ts';

export interface PlannedMove {
  /** With `login`, its refusals omit the missing packages. */
  plan: MovePlan;
  /** Where ssh installs `plan.missingPackages`. Absent if none is missing, or the client has no login for the target. */
  login?: string;
}

/** These requests travel with those about snapshots, which is all that the leader's refusal names. */
function explainRefusal(thrown: unknown): never {
  const { code, message, detail } = asClusterError(thrown);
  if (code !== 'denied') throw thrown;
  throw new ClusterError(
    code,
    'only operators may move a service',
    { ...detail, seen: detail.seen ?? message },
    thrown,
  );
}

/** Returns the service's latest move, which may be running. Throws ClusterError. */
export const readMove = (scope: Scope): Promise<MoveView | null> => call(scope, 'moveStatus', {}).catch(explainRefusal);

const askForPlan = (scope: Scope, choice: MoveChoice): Promise<MovePlan> =>
  showing(scope, 'checking both hosts', call(scope, 'planMove', choice).catch(explainRefusal));

/** Changes nothing. Throws ClusterError. A refusal is part of the plan. */
export async function planMove(scope: Scope, choice: MoveChoice): Promise<PlannedMove> {
  const plan = await askForPlan(scope, choice);
  const login = plan.missingPackages.length > 0 ? await findLogin(scope, plan.to) : undefined;
  if (login === undefined) return { plan };
  return { plan: { ...plan, refusals: plan.refusals.filter(({ code }) => code !== 'missing-packages') }, login };
}

/**
 * Installs the packages that a confirmed plan names. Returns the plan that holds afterwards, which may have refusals:
 * only then does the leader know the versions of the target's databases. Throws ClusterError.
 */
export async function installMissing(
  scope: Scope,
  choice: MoveChoice,
  { plan, login }: PlannedMove,
  sudoPasswordFile?: string,
): Promise<MovePlan> {
  if (login === undefined) return plan;
  await installPackages(scope.ctx, login, plan.missingPackages, sudoPasswordFile);
  return askForPlan(scope, choice);
}

/** Returns once the leader has recorded the move. Throws ClusterError, with 'refused' if its plan has refusals now. */
export function startMove(scope: Scope, choice: MoveChoice): Promise<MoveView> {
  const request = { ...choice, id: scope.ctx.clock.randomId(8) };
  const starting = start(scope, () => call(scope, 'move', request), `services move ${scope.service} --to ${choice.to}`);
  return showing(scope, 'starting the move', starting);
}

/**
 * Starts a move, or continues with `running`, and prints a line for each part until it ends. If the pause would be too
 * long, it goes on only with `choice.acceptDowntime` or the user's answer on a terminal. After `signal` or a long outage,
 * it returns a view that is still running. Throws ClusterError.
 */
export async function runMove(
  scope: Scope,
  choice: MoveChoice,
  signal: AbortSignal,
  running?: MoveView,
): Promise<MoveView> {
  const view = await followMove(scope, running ?? (await startMove(scope, choice)), signal);
  if (view.phase !== 'too-slow' || signal.aborted) return view;
  if (!choice.acceptDowntime && !(await askForDowntime(scope, view))) return view;
  return followMove(scope, await startMove(scope, { ...choice, acceptDowntime: true }), signal);
}

/** `--yes` has confirmed a plan with a short pause, so it does not answer this. */
async function askForDowntime(scope: Scope, { why }: MoveView): Promise<boolean> {
  if (!mayAsk(scope)) return false;
  await printRemark(scope.ctx, `Nothing has stopped yet: ${why}.`);
  return scope.ctx.ask('Move with that downtime? [y/N] ');
}

/** Like `runMove`, but it starts nothing. With `--json` it prints only on standard error. */
export async function followMove(scope: Scope, first: MoveView, signal: AbortSignal): Promise<MoveView> {
  const print = (rows: Line[]): Promise<void> => (scope.options.json ? Promise.resolve() : printLines(scope.ctx, rows));
  let view = first;
  let printed = 0;
  for (;;) {
    const part = partOf(view);
    const finished = [...copiedLines(view), ...stoppedLines(view)];
    await print(finished.slice(printed));
    printed = finished.length;
    if (part === null) break;
    view = await followPart(scope, view, part, signal);
    if (partOf(view) === part) return view;
    if (part === 'revert') await print(revertedLines(view));
  }
  if (view.phase === 'moved') await print(await readStarts(scope, view));
  return view;
}

function followPart(scope: Scope, first: MoveView, part: Part, signal: AbortSignal): Promise<MoveView> {
  const { service } = scope;
  return follow(scope, {
    verb: verbOf(first, part),
    first,
    async read() {
      const view = await call(scope, 'moveStatus', {});
      if (view?.id === first.id) return view;
      throw new ClusterError('conflict', `another command has since moved or removed ${service}`, {
        next: `claudecluster services show ${service}`,
      });
    },
    progressOf: (view) => (partOf(view) === part ? (view.progress ?? { step: '' }) : null),
    signal,
  });
}

/** The move has succeeded, so a record that cannot be read only shortens its line. */
async function readStarts({ session }: Scope, view: MoveView): Promise<Line[]> {
  const rows: Line[] = [];
  for (const service of view.services) {
    const id = view.deployments[service];
    if (id === undefined) continue;
    rows.push(...startedLines(view, service, await session.control.getUpdate(id).catch(() => null)));
  }
  return rows;
}

/** Returns the move once it can no longer switch. Throws ClusterError 'refused' after the switch, or if none runs. */
export async function abortMove(scope: Scope): Promise<MoveView> {
  const before = await readMove(scope);
  const aborting = start(scope, () => call(scope, 'abortMove', {}), `services show ${scope.service}`);
  return aborting.catch(async (thrown: unknown) => {
    // The answer to an earlier attempt was lost, or the move has failed by itself meanwhile.
    const now = before !== null && isRunningPhase(before.phase) ? await readMove(scope).catch(() => null) : null;
    if (now?.phase === 'failed' && now.id === before?.id) return now;
    throw thrown;
  });
}
