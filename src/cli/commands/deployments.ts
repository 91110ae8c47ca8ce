/** `claudecluster deployments …`: the subcommands of `updates`, for the deployments of one service. */

import { checkServiceName, serviceOfId } from '../../base/service-names.ts';
import { type Context, printResult, withSession } from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { type HistoryEntry, latestEntryOf } from '../../client/services/history.ts';
import { deploymentsTable } from '../../client/services/service-text.ts';
import type { ControlAction } from '../../cluster/control/control-api.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { type CliCommand, type Register, refuseUnknownSubcommand, withGlobals } from '../register.ts';
import { type EnvOption, envOption, serviceOf } from '../services/service-argument.ts';
import {
  type ListOptions,
  list,
  report,
  requestAction,
  type ServiceOptions,
  show,
  watch,
  withReportFlags,
  withWatchFlags,
} from './updates.ts';

const actions: Record<ControlAction, string> = {
  pause: 'pause before the next host; refused once the last host has begun',
  resume: 'resume a paused deployment, or end its canary',
  abort: 'stop now: a host on trial rolls back, and changed hosts keep the new release',
  revert: 'return the changed hosts to their previous release, in reverse order',
};

export const register: Register = (program) => {
  const deployments = withGlobals(program.command('deployments'))
    .description('list, inspect, watch and control the deployments of a service')
    .examples('claudecluster deployments list shop', 'claudecluster deployments watch shop');
  refuseUnknownSubcommand(deployments);
  const add = (name: string, description: string): CliCommand => {
    const command = withGlobals(deployments.command(name)).description(description).addOption(envOption());
    const help = 'a service, for its running or else its latest deployment; or an ID from `deployments list`';
    // A command that stops something needs the name.
    if (name === 'abort') return command.argument('<NAME|ID>', help);
    return command.argument('[NAME|ID]', `${help} (default: the service in this directory)`);
  };

  withGlobals(deployments.command('list', { isDefault: true }))
    .description('list deployments, newest first (the default)')
    .argument('[NAME]', 'the service (default: the running or latest deployment of each service)')
    .addOption(envOption())
    .option('--limit <count>', 'maximum number of deployments (default: 20 with NAME, otherwise all)')
    .examples('claudecluster deployments', 'claudecluster deployments list shop --limit 5 --json')
    .runs(listDeployments);
  add('show', 'show a deployment: its state, the step durations of each host, and any failure')
    .examples('claudecluster deployments show shop', 'claudecluster deployments show d-shop-20260217150000-3f9c0a51')
    .runs(byNameOrId('show', show));
  withWatchFlags(add('watch', 'show the progress of a deployment until it ends'))
    .examples('claudecluster deployments watch shop', 'claudecluster deployments watch shop --from 12 --json')
    .runs(byNameOrId('watch', watch));
  for (const [action, help] of Object.entries(actions) as [ControlAction, string][]) {
    add(action, help)
      .option('--why <text>', 'the reason, recorded with the deployment (default: none)')
      .examples(
        `claudecluster deployments ${action} shop`,
        `claudecluster deployments ${action} shop --why 'maintenance'`,
      )
      .runs(byNameOrId(action, requestAction(action)));
  }
  withReportFlags(add('report', 'write a timeline report of a deployment, for a post-mortem or a change ticket'))
    .examples('claudecluster deployments report shop --html incident.html')
    .runs(byNameOrId('report', report));
};

/** Gives a subcommand of `updates` the argument as its ID or as its `--service`. */
function byNameOrId(
  name: string,
  subcommand: (ctx: Context, id: string | undefined, options: ServiceOptions) => Promise<ExitCode>,
) {
  return async (ctx: Context, given: string | undefined, options: ServiceOptions & EnvOption): Promise<ExitCode> => {
    const owner = serviceOfId(given ?? '');
    if (owner !== null) {
      if (options.env === undefined || owner.endsWith(`-${options.env}`)) return subcommand(ctx, given, options);
      throw new ClusterError('usage', `${given} is not a deployment of the environment ${options.env}`, {
        next: 'omit --env; an ID names its service',
      });
    }
    // The ID of an update is also a valid name, and "no such service" would not help.
    if (/^u-\d{14}-[0-9a-f]+$/.test(given ?? '')) {
      throw new ClusterError('usage', `${given} is an update of claudecluster, not a deployment`, {
        next: `claudecluster updates ${name} ${given}`,
      });
    }
    return subcommand(ctx, undefined, { ...options, service: checkServiceName(await serviceOf(ctx, given, options)) });
  };
}

async function listDeployments(
  ctx: Context,
  given: string | undefined,
  options: ListOptions & EnvOption,
): Promise<ExitCode> {
  if (given !== undefined || options.env !== undefined)
    return list(ctx, { ...options, service: checkServiceName(await serviceOf(ctx, given, options)) });
  const limit = options.limit === undefined ? undefined : parseCount(options.limit, '--limit');
  const all = await withSession(ctx, options, ({ services }) => services.list());
  const newestOf = <T extends HistoryEntry>(pick: (view: ServiceView) => T | null): (T & { service: string })[] =>
    all
      .flatMap((view) => {
        const entry = pick(view);
        return entry === null ? [] : [{ service: view.name, ...entry }];
      })
      .sort((one, other) => Date.parse(other.startedAt) - Date.parse(one.startedAt))
      .slice(0, limit);
  const deployments = newestOf(({ deployment }) => deployment);
  return printResult(ctx, options, deployments, deploymentsTable(newestOf(latestEntryOf)));
}
