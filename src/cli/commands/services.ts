/** `claudecluster services …` */

import { checkServiceName } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printRemark, printResult, withSession } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { detailLines, listLines, type MaybePartial, readService, readServices } from '../../client/services/partial.ts';
import { withLags } from '../../client/services/quorum-text.ts';
import type { WithTraffic } from '../../client/services/traffic-text.ts';
import type { Session } from '../../client/session.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { asClusterError } from '../../errors.ts';
import { type Register, refuseUnknownSubcommand, withGlobals, withVia } from '../register.ts';
import { changeNamedService, changeService } from '../services/change.ts';
import {
  acceptBreakingHelp,
  answerHelp,
  type ChangeOptions,
  skipRehearsalHelp,
  skipSnapshotHelp,
  withChangeFlags,
  withRolloutFlags,
  withTrafficFlags,
} from '../services/flags.ts';
import { type EnvOption, onService, withNamedService, withService } from '../services/service-argument.ts';
import { registerAdoption } from './adopt.ts';
import { registerApproval } from './approve.ts';
import { registerCheck } from './services-check.ts';
import { registerMove } from './services-move.ts';

export const register: Register = (program) => {
  const services = withGlobals(program.command('services'))
    .description('list, inspect, check, create, adopt, move and remove services')
    .examples('claudecluster services', 'claudecluster services show shop');
  withVia(withGlobals(services.command('list', { isDefault: true })))
    .description('show what runs where, its health, requests and memory (the default)')
    .examples('claudecluster services', 'claudecluster services list --json')
    .runs(list, '');
  refuseUnknownSubcommand(services);
  withVia(withGlobals(withService(services.command('show'))))
    .description('show the hosts, figures, releases and deployments of a service')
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
    .option('--skip-snapshot', skipSnapshotHelp)
    .option('--skip-rehearsal', skipRehearsalHelp)
    .option('--accept-breaking', acceptBreakingHelp)
    .runs(onService(answer));
  registerApproval(services);
  registerMove(services);
  withChangeFlags(
    withNamedService(services.command('remove')),
    'claudecluster services remove shop --dry-run   list the data that would be deleted',
    'claudecluster services remove shop --keep-data',
  )
    .description('stop a service and delete its releases, secrets and data directories')
    .option('--keep-data', 'leave the data directories on the hosts (default: list and delete them)')
    .option('--skip-snapshot', 'take no last snapshot (default: save after the stop, if snapshots are on)')
    .runs(onService((ctx, name, options: ChangeOptions) => changeNamedService(ctx, 'remove', name, options)));
  registerAdoption(services);
};

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const [found, withTraffic] = await withSession(ctx, options, (session) =>
    readWithTraffic(ctx, session, readServices(session)),
  );
  const all = { ...found, services: found.services.map(withTraffic) };
  return printResult(ctx, options, all, listLines(all, ctx.clock.wallIso()));
}

async function show(ctx: Context, name: string, options: GlobalOptions): Promise<ExitCode> {
  checkServiceName(name);
  const [found, withTraffic] = await withSession(ctx, options, (session) =>
    readWithTraffic(ctx, session, readService(session, name), name),
  );
  const detail = withTraffic(found);
  const code = await printResult(ctx, options, detail, detailLines(detail, ctx.clock.wallIso()));
  if (!options.json && detail.release !== null) await printRemark(ctx, `If it is slow, run: claudecluster top ${name}`);
  return code;
}

/** Returns what was read, and a function that adds the figures to a service. The command succeeds without them. */
async function readWithTraffic<T extends object>(
  ctx: Context,
  { services }: Session,
  reading: Promise<MaybePartial<T>>,
  name?: string,
): Promise<[MaybePartial<T>, <V extends ServiceView>(view: V) => WithTraffic<V>]> {
  const asking = services.traffic(name).catch(asClusterError);
  const found = await reading;
  const views = found.partial ? [] : await asking;
  if (!Array.isArray(views)) await printRemark(ctx, `Cannot read the figures: ${views.message}`);
  return [
    found,
    (view) => {
      const traffic = Array.isArray(views) ? views.find(({ service }) => service === view.name) : undefined;
      return traffic === undefined ? view : { ...withLags(view, [traffic]), traffic };
    },
  ];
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
