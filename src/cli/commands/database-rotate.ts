/** `claudecluster database rotate`: add new passwords, restart the service, and wait until the old ones are refused. */
import { withSignals } from '../../base/signals.ts';
import { type Context, printLines, printRemark, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line, span } from '../../client/render/text.ts';
import { refusalLines } from '../../client/render/update-plan.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { follow, type Scope, type SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import type { PasswordRequest, PasswordState } from '../../deploy/passwords/api.ts';
import { oldPasswordsText } from '../../deploy/passwords/text.ts';
import type { DeployPlan } from '../../deploy/service-api.ts';
import { type CliCommand, withGlobals, withVia } from '../register.ts';
import { changeNamedService } from '../services/change.ts';
import { onService, withNamedService } from '../services/service-argument.ts';
import { commandsIn, confirm, inScope, showing } from '../snapshots/calls.ts';

/** The host completes the change without the client, so a script need not wait for a long run. */
const waitMs = 600_000;

export function registerRotate(database: CliCommand): void {
  withNamedService(withVia(withGlobals(database.command('rotate'))))
    .description('replace the passwords of PostgreSQL and Redis, and restart the service with the new ones')
    .option('--yes', 'do not ask for confirmation (default: ask on a terminal, refuse without one)')
    .examples('claudecluster database rotate shop')
    .runs(
      onService((ctx: Context, service, options: SnapshotOptions) => inScope(ctx, service, options, rotate)),
      '\nExit codes: 0 the old passwords are refused · 1 unexpected error · 2 usage · 3 refused · 4 or 5 the restart failed · 6 the host continues',
    );
}

const change = ({ ctx, session, service }: Scope, step: PasswordRequest['step']): Promise<PasswordState> =>
  session.services.changePasswords({ service, step, by: ctx.user });

/** Returns null for a service that runs nothing, and so needs no restart. */
async function planRestart({ ctx, session: { services }, service }: Scope): Promise<DeployPlan | null> {
  const { stopped, release } = await services.show(service);
  return stopped || release === null ? null : services.plan({ service, action: 'restart', by: ctx.user });
}

function describe(service: string, restart: DeployPlan | null): string {
  const begins = `The databases of ${service} get new passwords`;
  if (restart === null) return `${begins}, and refuse the old ones. ${service} stays stopped.`;
  const how = restart.overlap ? 'side by side' : 'in place';
  return `${begins}, and ${service} restarts ${how}. The old passwords work until its old processes have ended.`;
}

async function rotate(scope: Scope): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  // It adds no password, and refuses a service without a database before the user is asked.
  await change(scope, 'withdraw');
  const restart = await planRestart(scope);
  if (restart !== null && restart.refusals.length > 0) {
    const { refusals } = restart;
    const headline = [span(`Refused to restart ${service}.`, 'bad'), span(' Its passwords are unchanged.')];
    await printResult(ctx, options, { service, refusals }, [headline, ...refusals.flatMap(refusalLines)]);
    return exit.refused;
  }
  await printRemark(ctx, describe(service, restart));
  // With --yes, the plan of the restart shows them.
  if (!options.yes && !options.json) await printLines(ctx, restart?.notes.map(noteLine) ?? []);
  if (!(await confirm(scope, 'Replace the passwords?'))) return exit.done;
  // From here on Ctrl-C stops only the view, so that it never comes between the new passwords and the restart.
  const interrupted = ctx.interrupts();
  const added = await showing(scope, 'adding', change(scope, 'add'));
  const code = restart === null ? exit.done : await restartService(scope);
  const state =
    code === exit.done
      ? await withSignals([interrupted, AbortSignal.timeout(waitMs)], (signal) => awaitWithdrawal(scope, added, signal))
      : await change(scope, 'withdraw').catch(() => added);
  await report(scope, state);
  return code === exit.done && state.holders !== null ? exit.detached : code;
}

/** An error must not hide that the passwords have changed. */
async function restartService({ ctx, service, options }: Scope): Promise<ExitCode> {
  try {
    return await changeNamedService(ctx, 'restart', service, { ...options, yes: true });
  } catch (thrown) {
    const next = commandsIn({ options }, `\`claudecluster restart ${service}\` completes the change`);
    await printRemark(ctx, `The databases of ${service} accept the old and the new passwords. ${next}.`);
    throw thrown;
  }
}

function awaitWithdrawal(scope: Scope, first: PasswordState, signal: AbortSignal): Promise<PasswordState> {
  const { ctx, service } = scope;
  let isExplained = false;
  return follow(scope, {
    verb: 'withdrawing the old passwords',
    first,
    async read() {
      const state = await change(scope, 'withdraw');
      if (isExplained || !state.holders?.length || state.holders.includes('processes')) return state;
      isExplained = true;
      await printRemark(ctx, `Waiting: ${oldPasswordsText(service, state.nodeId, state.holders)}.`);
      return state;
    },
    progressOf: ({ holders }) => holders && { step: holders.join(', ') },
    signal,
  });
}

function report(scope: Scope, { nodeId, holders }: PasswordState): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const document = { service, nodeId, oldPasswords: holders === null ? 'refused' : 'accepted', holders: holders ?? [] };
  const outcome =
    holders === null
      ? line(`The databases of ${service} have new passwords, and refuse the old ones.`, 'good')
      : line(`Not complete: ${commandsIn(scope, oldPasswordsText(service, nodeId, holders))}.`, 'warn');
  return printResult(ctx, options, document, [outcome]);
}
