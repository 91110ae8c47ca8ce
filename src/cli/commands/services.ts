/** `claudecluster services …` */
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printResult, withSession } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { detailLines, listLines, readService, readServices } from '../../client/services/partial.ts';
import { type Register, refuseUnknownSubcommand, withGlobals, withVia } from '../register.ts';
import { changeNamedService, changeService } from '../services/change.ts';
import { answerHelp, type ChangeOptions, withChangeFlags, withRolloutFlags, withTrafficFlags } from '../services/flags.ts';
import { type EnvOption, onService, withNamedService, withService } from '../services/service-argument.ts';
import { registerAdoption } from './adopt.ts';
import { registerCheck } from './services-check.ts';

export const register: Register = (program) => {
  const services = withGlobals(program.command('services'))
    .description('list, inspect, check, create, adopt and remove services')
    .examples('claudecluster services', 'claudecluster services show shop');
  withVia(withGlobals(services.command('list', { isDefault: true })))
    .description('show what runs where, on which release, and its health (the default)')
    .examples('claudecluster services', 'claudecluster services list --json')
    .runs(list, '');
  refuseUnknownSubcommand(services);
  withVia(withGlobals(withService(services.command('show'))))
    .description('show the hosts, releases and deployments of a service')
    .examples('claudecluster services show shop')
    .runs(onService(show), '');
  registerCheck(services);
  withVia(withGlobals(withService(services.command('create'))))
    .description('create a service, so that a deployer can deploy it')
    .option('--yes', 'accepted for scripts (default: this command never asks)')
    .examples('claudecluster services create shop')
    .runs(onService(create), '');
  withChangeFlags(
    withTrafficFlags(withRolloutFlags(withNamedService(services.command('answer')))),
    'claudecluster services answer shop done',
    'claudecluster services answer shop again --yes',
  )
    .description('continue after a releaseCommand whose result is unknown')
    .argument('<done|again>', answerHelp)
    .runs(onService(answer));
  withChangeFlags(
    withNamedService(services.command('remove')),
    'claudecluster services remove shop --dry-run   list the data that would be deleted',
    'claudecluster services remove shop --keep-data',
  )
    .description('stop a service and delete its releases, secrets and data directories')
    .option('--keep-data', 'leave the data directories on the hosts (default: list and delete them)')
    .runs(onService((ctx, name, options: ChangeOptions) => changeNamedService(ctx, 'remove', name, options)));
  registerAdoption(services);
};

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const found = await withSession(ctx, options, readServices);
  return printResult(ctx, options, found, listLines(found));
}

async function show(ctx: Context, name: string, options: GlobalOptions): Promise<ExitCode> {
  checkServiceName(name);
  const detail = await withSession(ctx, options, (session) => readService(session, name));
  return printResult(ctx, options, detail, detailLines(detail));
}

async function create(ctx: Context, name: string, options: GlobalOptions & EnvOption): Promise<ExitCode> {
  checkServiceName(name);
  await withSession(ctx, options, ({ services }) => services.create(name, ctx.user));
  const flag = options.env === undefined ? '' : ` --env ${options.env}`;
  return printResult(ctx, options, { service: name }, [
    line(`${name} is created. Deploy it with: claudecluster deploy DIR${flag}`),
  ]);
}

function answer(ctx: Context, service: string, word: string, options: ChangeOptions): Promise<ExitCode> {
  const prepare = async () => ({ service: checkServiceName(service) });
  const words = { command: ['services', 'answer'], args: [service, word] };
  return changeService(ctx, { action: 'deploy', ...words, service, prepare }, { ...options, answer: word });
}
