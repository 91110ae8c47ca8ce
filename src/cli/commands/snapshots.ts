/** `claudecluster snapshots …`. The longer verbs are in ../snapshots/: setup.ts, tasks.ts and restore.ts. */
import { type Context, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { call, commandOf, type Scope, type SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import { snapshotsTable } from '../../client/services/snapshot-text.ts';
import { listText } from '../../client/services/words.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { defaultRoundSettings } from '../../ports/rounds.ts';
import { defaultRetention } from '../../ports/snapshots.ts';
import { type CliCommand, type Register, withGlobals, withVia } from '../register.ts';
import { onService, withNamedService, withService } from '../services/service-argument.ts';
import { commandsIn, confirm, inScope, showing } from '../snapshots/calls.ts';
import { discard } from '../snapshots/discard.ts';
import { repositoryOf, restore, showStatus } from '../snapshots/restore.ts';
import { setup } from '../snapshots/setup.ts';
import { runTasks } from '../snapshots/tasks.ts';

const taskExitCodes = `
Exit codes: 0 done · 1 unexpected error · 2 usage · 3 refused · 4 failed on a host
            6 interrupted or connection lost (the hosts continue)`;
const restoreExitCodes = `
Exit codes: 0 done · 1 unexpected error · 2 usage · 3 refused · 4 failed, the data is unchanged
            5 unhealthy, or needs \`deploy --rebuild\` · 6 interrupted or connection lost (the restore continues)`;
const asks = 'do not ask for confirmation (default: ask on a terminal, refuse without one)';
const neverAsks = 'accepted for scripts (default: this command never asks)';
const fromHelp = "a restore file, or - for standard input (default: the service's repository)";

const scoped = (body: (scope: Scope) => Promise<ExitCode>) =>
  onService((ctx: Context, service, options: SnapshotOptions) => inScope(ctx, service, options, body));

export const register: Register = (program) => {
  const snapshots = withGlobals(program.command('snapshots'))
    .description('save, test and restore a service with its data, also on a new server')
    .examples(
      'claudecluster snapshots setup shop --repository s3:https://ENDPOINT/BUCKET/shop --restore-file ~/shop.restore',
      'claudecluster snapshots save shop',
      'claudecluster snapshots restore shop --from ~/shop.restore',
    );
  const add = (verb: string, description: string, yes: string, withName = withService): CliCommand =>
    withName(withVia(withGlobals(snapshots.command(verb))))
      .description(description)
      .option('--yes', yes);
  const example = (verb: string): string => `claudecluster snapshots ${verb} shop`;

  registerSetup(add('setup', 'turn snapshots on and write the restore file, or change their settings', asks));
  for (const [verb, description] of [
    ['save', 'take a snapshot now, while the service runs'],
    ['test', 'restore the newest snapshot aside and check it; the service is not touched'],
  ] as const)
    add(verb, description, neverAsks)
      .option('--node, --host <node>', 'only on this host (default: on all hosts of the service)')
      .examples(example(verb))
      .runs(
        scoped((scope) => runTasks(scope, verb)),
        taskExitCodes,
      );
  add('list', 'list the snapshots, and the local copies from before migrations, newest first', neverAsks)
    .option('--from <file>', fromHelp)
    .option('--node, --host <node>', 'the host that reads the repository (default: any host of the service)')
    .examples(example('list'), `${example('list')} --from ~/shop.restore`)
    .runs(scoped(list), '');
  add('status', 'show the restorable moments, the last snapshot, test and restore, and replaced data', neverAsks)
    .examples(example('status'))
    .runs(scoped(showStatus), '');
  add(
    'restore',
    "swap a service's data for a snapshot's or an earlier moment's, or bring the service to a new cluster",
    asks,
    withNamedService,
  )
    .argument('[ID]', 'the snapshot or local copy, or with --undo the replaced data (default: the newest)')
    .option(
      '--at <time>',
      "a moment: '2027-01-08 14:06' in UTC, an age such as 2h, or latest (default: the newest snapshot; on a new server, latest)",
    )
    .option(
      '--copy-of <service>',
      "take another service's data, saved first unless ID, --at or --from is given (default: its own)",
    )
    .option('--rename', 'with --copy-of a stopped service: replace it, also its Redis and workers (default: a copy)')
    .option('--no-start', 'leave it stopped, so that `run` can change the data before `start` (default: start it)')
    .option('--postgres <major>', 'load the data into this major version (default: change it only if it must)')
    .option('--skip-failed', 'leave out the objects that PostgreSQL cannot restore, and name them (default: fail)')
    .option('--from <file>', fromHelp)
    .option('--node, --host <node>', 'the host that gets the data (default: the only one, or ask)')
    .option('--undo', 'swap back to the replaced data, or cancel a download (default: restore)')
    .option('--dry-run', 'only print the plan (default: apply it)')
    .option('--sudo-password-file <file>', 'file with the password for sudo, to install packages (default: ask)')
    .examples(
      'claudecluster snapshots restore shop 4f1c09ab                 return to an earlier state',
      "claudecluster snapshots restore shop --at '2027-01-08 14:06'",
      'claudecluster snapshots restore shop --undo',
      'claudecluster snapshots restore shop-staging --copy-of shop   fill staging from production',
      'claudecluster snapshots restore shop-staging --copy-of shop --no-start',
      'claudecluster snapshots restore store --copy-of shop --rename',
      'claudecluster snapshots restore shop --from ~/shop.restore    on a new cluster',
    )
    .runs(onService(restore), restoreExitCodes);
  add('resume', 'after a copy, or a restore on a new cluster: start workers, schedules and pruning', neverAsks)
    .option('--accept-loss', 'go on although another cluster has saved the service since its restore (default: refuse)')
    .examples(example('resume'))
    .runs(
      onService((ctx, service, options: SnapshotOptions & { acceptLoss?: true }) =>
        inScope(ctx, service, options, (scope) => resume(scope, options.acceptLoss)),
      ),
      '',
    );
  add('discard', 'delete the data that restores, moves or a removal have left', asks, withNamedService)
    .argument('[ID]', 'replaced data or a database, from --dry-run (default: all but databases)')
    .option('--dry-run', 'only print the plan (default: apply it)')
    .examples(example('discard'), 'claudecluster snapshots discard shop 3f9a1c07   a database of a removed service')
    .runs(
      onService((ctx, service, id: string | undefined, options: SnapshotOptions & { dryRun?: boolean }) =>
        inScope(ctx, service, options, (scope) => discard(scope, id, options.dryRun)),
      ),
      '',
    );
  add('off', 'take no more snapshots; the existing ones stay', asks, withNamedService)
    .examples(example('off'))
    .runs(scoped(off), '');
};

function registerSetup(command: CliCommand): void {
  const { daily, weekly, monthly, days } = defaultRetention;
  command
    .option('--repository <where>', "s3:URL, or a directory on the host (default: the restore file's)")
    .option('--restore-file <file>', 'the file to create, or an existing one to use (default: keep the repository)')
    .option(
      '--keys-from <file>',
      'file with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or - for standard input (default: the environment, or ask)',
    )
    .option('--region <name>', "the bucket's region (default: AWS_DEFAULT_REGION beside the keys, or detected)")
    .option('--every <interval>', 'how often a round saves the changes, or off (default: unchanged, at first 1m)')
    .option(
      '--keep-moments <days>',
      `how long any moment stays restorable (default: unchanged, at first ${defaultRoundSettings.days})`,
    )
    .option('--at <cron>', 'when to take a snapshot, in UTC (default: unchanged, at first daily)')
    .option('--keep-daily <count>', `daily snapshots to keep (default: unchanged, at first ${daily})`)
    .option('--keep-weekly <count>', `weekly ones (default: unchanged, at first ${weekly})`)
    .option('--keep-monthly <count>', `monthly ones (default: unchanged, at first ${monthly})`)
    .option(
      '--keep-days <days>',
      `keep those taken by hand or before a migration (default: unchanged, at first ${days})`,
    )
    // Commander would quote a surplus argument or an unknown option, and either may be a key.
    .allowUnknownOption()
    .argument('[KEY...]', 'refused, because other users and the shell history see arguments')
    .usage('[options] [NAME]')
    .examples(
      'claudecluster snapshots setup shop --repository s3:https://ENDPOINT/BUCKET/shop --restore-file ~/shop.restore',
      'claudecluster snapshots setup shop --every 5m --keep-moments 14',
      'claudecluster snapshots setup shop --at "0 */6 * * *" --keep-daily 14',
      'claudecluster snapshots setup shop --restore-file ~/shop.restore      after you edited its keys',
    )
    .runs(
      onService(async (ctx, service, extra: string[], options: SnapshotOptions) => {
        if (extra.length === 0 && !/^-|[=:]/.test(service)) return setup(ctx, service, options);
        throw new ClusterError('usage', 'unknown option or extra argument (not shown, because it may be a key)', {
          next: 'claudecluster snapshots setup --help; keys come from a prompt, --keys-from or the environment',
        });
      }),
      '',
    );
}

async function list(scope: Scope): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const { snapshots } = await showing(scope, 'reading the repository', call(scope, 'list', await repositoryOf(scope)));
  const none = `${service} has no complete snapshot. Take one with: ${commandOf(scope, `snapshots save ${service}`)}`;
  const rows = snapshots.length === 0 ? [line(none)] : snapshotsTable(snapshots, ctx.clock.wallIso());
  return printResult(ctx, options, { service, snapshots }, rows);
}

async function resume(scope: Scope, acceptLoss: true | undefined): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const resuming = call(scope, 'resume', { ...(acceptLoss && { acceptLoss }) }).catch((thrown: unknown) => {
    const { code, message, detail } = asClusterError(thrown);
    // A leader of 0.9.0 refuses the field, and has no check to overrule.
    if (acceptLoss && code === 'usage') return call(scope, 'resume', {});
    throw new ClusterError(
      code,
      message,
      { ...detail, ...(detail.next && { next: commandsIn(scope, detail.next) }) },
      thrown,
    );
  });
  const { resumed } = await showing(scope, 'resuming', resuming);
  const accepted = acceptLoss ? ' The snapshots that other clusters have taken so far are accepted.' : '';
  const text =
    resumed.length === 0
      ? `Nothing of ${service} was waiting.${accepted}`
      : `Resumed for ${service}: ${listText(resumed)}.`;
  return printResult(ctx, options, { service, resumed }, [line(text)]);
}

async function off(scope: Scope): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const question = `Take no more snapshots of ${service}? Only its restore file opens the existing ones afterwards.`;
  if (!(await confirm(scope, question))) return exit.done;
  const { repository } = await call(scope, 'off', {});
  return printResult(ctx, options, { service, repository }, [
    line(`Snapshots of ${service} are off. The existing ones stay in ${repository}`),
    line(`Turn them on again with: ${commandOf(scope, `snapshots setup ${service} --restore-file FILE`)}`),
  ]);
}
