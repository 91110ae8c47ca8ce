/** `claudecluster maintenance …` */
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printResult, withSession } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { maintenanceLines } from '../../client/services/maintenance-text.ts';
import { maintenanceMessageRule, maintenanceMessageSchema } from '../../deploy/domains/maintenance-api.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { onService, withNamedService, withService } from '../services/service-argument.ts';

export const register: Register = (program) => {
  const maintenance = withGlobals(program.command('maintenance'))
    .description('answer the requests of a service with a maintenance page')
    .examples('claudecluster maintenance on shop --message "Back at 14:00 UTC"', 'claudecluster maintenance off shop');
  withNamedService(withVia(withGlobals(maintenance.command('on'))))
    .description('answer all requests to its domains with 503; workers, jobs and deployments continue')
    .option('--message <TEXT>', 'plain text for the page (default: the current message, at first none)')
    .examples('claudecluster maintenance on shop --message "Back at 14:00 UTC"')
    .runs(onService(turn(true)), '');
  withService(withVia(withGlobals(maintenance.command('off'))))
    .description('send requests to the application again')
    .examples('claudecluster maintenance off shop')
    .runs(onService(turn(false)), '');
};

const turn =
  (on: boolean) =>
  async (ctx: Context, service: string, options: GlobalOptions & { message?: string }): Promise<ExitCode> => {
    const message = options.message?.replaceAll('\r\n', '\n');
    if (!maintenanceMessageSchema.optional().safeParse(message).success)
      throw new ClusterError('usage', 'invalid value of --message', { wanted: maintenanceMessageRule });
    const request = { service: checkServiceName(service), on, by: ctx.user, ...(message !== undefined && { message }) };
    const result = await withSession(ctx, options, ({ services }) => services.changeMaintenance(request));
    return printResult(ctx, options, result, maintenanceLines(result));
  };
