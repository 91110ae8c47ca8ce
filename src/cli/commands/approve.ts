/** `claudecluster services approve` */
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printLines, printResult, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line, span } from '../../client/render/text.ts';
import { listText } from '../../client/services/words.ts';
import { awaitsApproval, checkApprovable } from '../../deploy/4-plan/plan-one-way.ts';
import { isDone } from '../../deploy/model/task-rules.ts';
import { ClusterError } from '../../errors.ts';
import { type CliCommand, withGlobals } from '../register.ts';
import { onService, withNamedService } from '../services/service-argument.ts';

export function registerApproval(services: CliCommand): void {
  withGlobals(withNamedService(services.command('approve')))
    .description('let a one-way upgrade continue; older versions never start again')
    .option('--yes', 'approve without asking (default: ask)')
    .examples('claudecluster services approve kv')
    .runs(onService(approve), '');
}

async function approve(ctx: Context, name: string, options: GlobalOptions & { yes?: boolean }): Promise<ExitCode> {
  const service = checkServiceName(name);
  if (!options.yes && (!ctx.canAsk || options.json)) {
    throw new ClusterError('usage', 'cannot ask for confirmation of the approval', {
      seen: options.json ? '--json disables the prompt' : 'no terminal on standard input and output',
      next: `claudecluster services approve ${service} --yes`,
    });
  }
  return withSession(ctx, options, async ({ services, control }) => {
    const { deployment: latest } = await services.show(service);
    if (latest === null || latest.endedAt !== '') {
      const next = `\`claudecluster services show ${service}\``;
      throw new ClusterError('not-found', `${service} has no running deployment`, { next });
    }
    const record = await control.getUpdate(latest.id);
    const below = record.deployment?.oneWay?.below;
    if (record.deployment?.oneWay?.approvedBy === undefined) checkApprovable(record);
    if (!options.yes && awaitsApproval(record)) {
      const done = listText(record.tasks.filter(isDone).map(({ nodeId }) => nodeId));
      await printLines(ctx, [
        line(`${service} ${record.target.version} runs on ${done || 'no host yet'}.`),
        [
          span('This cannot be undone.', 'bad'),
          span(` Nothing starts a version below ${below} again, not even a rollback. Back up the data first.`),
        ],
      ]);
      if (!(await ctx.ask('Approve? [y/N] '))) {
        await ctx.stderr.write('Cancelled. The deployment keeps waiting.\n');
        return exit.done;
      }
    }
    const { id, deployment } = await services.approve({ service, updateId: record.id, by: ctx.user });
    const next = `claudecluster deployments watch ${service}`;
    const result = { service, updateId: id, minimumVersion: below, approvedBy: deployment?.oneWay?.approvedBy, next };
    return printResult(ctx, options, result, [line(`Approved. Watch it: ${next}`)]);
  });
}
