/** Turns every command that changes a service into a deployment, which ../rollout.ts runs. */
import { checkServiceName } from '../../base/service-names.ts';
import { awaitCertificates } from '../../client/await-certificates.ts';
import { type Context, printLines } from '../../client/context.ts';
import { type ExitCode, exit, exitOfError } from '../../client/exit-codes.ts';
import { createMeter, displayOnStderr, type Meter } from '../../client/meter.ts';
import { line, paintAll } from '../../client/render/text.ts';
import { planDeployment } from '../../client/rollout-flow.ts';
import type { ShownPlan } from '../../client/services/plan-text.ts';
import { unstartedDeployReport } from '../../client/services/result.ts';
import type { SummaryInput } from '../../client/services/summary.ts';
import type { Session } from '../../client/session.ts';
import type { DeployRequest } from '../../deploy/service-api.ts';
import { checkConsent } from '../consent.ts';
import { type Attempt, runRolloutCommand, startAttempt } from '../rollout.ts';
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

export interface DeployAttempt extends Attempt<ShownPlan>, Pick<SummaryInput, 'action' | 'service'> {
  meter: Meter;
  /** Warnings from packing. Text output has shown them before the upload. */
  notes: string[];
  /** The absolute path of `--summary`. */
  summaryFile?: string;
}

export type DeployTarget = Pick<DeployRequest, 'service' | 'release' | 'secrets'>;

interface ServiceChange {
  action: Action;
  /** Default: the command of the action. */
  command?: string[];
  /** The command's arguments, for advice. */
  args: (string | undefined)[];
  /** Default: unknown until `prepare` has read the manifest. */
  service?: string;
  /** Returns what to change, or null if the user has cancelled. */
  prepare(session: Session, attempt: DeployAttempt): Promise<DeployTarget | null>;
}

/** Changes a service without an upload. `release` is the version for a rollback. */
export function changeNamedService(
  ctx: Context,
  action: Action,
  service: string,
  options: ChangeOptions,
  release?: string,
): Promise<ExitCode> {
  const prepare = async (): Promise<DeployTarget> => ({
    service: checkServiceName(service),
    ...(release === undefined ? {} : { release }),
  });
  const only = options.process === undefined ? [] : ['--process', options.process];
  const empty = options.acceptEmptyData ? ['--accept-empty-data'] : [];
  return changeService(ctx, { action, args: [service, release, ...only, ...empty], service, prepare }, options);
}

export async function changeService(ctx: Context, change: ServiceChange, options: ChangeOptions): Promise<ExitCode> {
  const { action, args, service = null, command = wording[action].command } = change;
  const meter = createMeter(ctx.clock, displayOnStderr(ctx, options.verbose));
  const attempt: DeployAttempt = { ...startAttempt<ShownPlan>(ctx), action, service, meter, notes: [] };
  try {
    return await runRolloutCommand(ctx, options, {
      attempt,
      question: wording[action].question,
      cancelled: 'Cancelled. No service was changed.',
      parseFlags() {
        if (options.summary !== undefined) attempt.summaryFile = checkSummaryFile(ctx, options.summary);
        const flags = { options: deployOptionsOf(options), ...(options.plan && { planHash: options.plan }) };
        checkConsent(ctx, options, wording[action].noun, [...command, ...args]);
        return flags;
      },
      async plan(session, flags) {
        const target = await change.prepare(session, attempt);
        const print = (lines: string[]) =>
          ctx.stderr.write(
            paintAll(
              lines.map((text) => line(`  ${text}`)),
              false,
            ),
          );
        // A program that reads JSON may publish all that it gets.
        const output = options.json ? undefined : print;
        const { notes, noteFilter } = attempt;
        const extras = { notes, noteFilter, areNotesShown: true, meter, clock: ctx.clock, output };
        return target && planDeployment(session, { ...target, action, by: ctx.user, ...flags }, extras);
      },
      async afterCommit({ services }) {
        const changesProxies = action === 'deploy' || (action === 'secrets' && attempt.plan?.access?.password);
        if (!changesProxies || attempt.plan?.urls === undefined) return;
        const waiting = { clock: ctx.clock, signal: ctx.interrupts(), meter };
        const lines = await awaitCertificates(services, attempt.plan.service, waiting);
        // The last line of standard output stays the JSON report.
        if (lines.length > 0) await (options.json ? ctx.stderr.write(paintAll(lines, false)) : printLines(ctx, lines));
      },
      unstartedReport: (elapsedMs) => ({
        ...unstartedDeployReport(attempt, attempt.plan, attempt.pushedBytes, elapsedMs),
        commandMs: ctx.commandMs(),
        build: attempt.build,
      }),
      outcomeOf(error) {
        const code = exitOfError(error.code);
        return code === exit.refused || code === exit.usage || error.code === 'denied' ? 'refused' : 'failed';
      },
    });
  } finally {
    if (attempt.summaryFile !== undefined)
      await writeSummary(ctx, attempt.summaryFile, { ...attempt, commandMs: attempt.commandMs ?? ctx.commandMs() });
  }
}
