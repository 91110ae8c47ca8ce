/** `claudecluster notify …`: manages the webhooks that receive notifications. */
import { Option } from 'commander';
import { findPasteArtifact } from '../../base/user-text.ts';
import { type Context, deliver, type GlobalOptions, jsonLine, wantsColor, withSession } from '../../client/context.ts';
import { parseCount, parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../client/exit-codes.ts';
import { fit, jsonForTerminal, type Line, paintAll, span, table } from '../../client/render/text.ts';
import {
  type ChatFormat,
  chatFormats,
  displayTypeName,
  storedTypeName,
} from '../../cluster/notifications/notification.ts';
import {
  type NotificationRequest,
  type NotificationResponse,
  notificationFilters,
  type ReceiverRow,
} from '../../cluster/notifications/request.ts';
import { ClusterError } from '../../errors.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';
import { readSecretInput } from '../secret-input.ts';

interface AddOptions extends GlobalOptions {
  secretFile?: string;
  format?: ChatFormat;
  only?: string[];
  waitThreshold: string;
  /** The former name of --wait-threshold. It was released and keeps working (P11). */
  waits?: string;
}

export const register: Register = ({ program, ctx, run }) => {
  const notify = program.command('notify').description('manage webhooks for notifications about updates and nodes');
  withGlobals(notify.command('add'))
    .description('add a webhook and print the secret for verifying its signatures')
    .argument('<NAME>', 'name for the webhook')
    .argument('<URL>', 'HTTPS URL that receives CloudEvents, signed according to Standard Webhooks')
    .option('--only <type...>', `send only these types: ${notificationFilters.join(', ')} (default: all)`)
    .addOption(
      new Option(
        '--format <chat>',
        'format messages for this chat service (default: detected from the URL, otherwise CloudEvents)',
      ).choices(chatFormats),
    )
    .option('--wait-threshold <duration>', 'notify when an update has been waiting for this long', '10m')
    .addOption(new Option('--waits <duration>').hideHelp())
    .option(
      '--secret-file <file>',
      'file with an existing secret (whsec_…), or - for standard input (default: generate one)',
    )
    .addHelpText(
      'after',
      examples(
        'claudecluster notify add on-call https://alerts.example/hook --only update.action-required quorum node',
        'claudecluster notify add chat https://chat.example/hook --only update --format mattermost',
      ),
    )
    .addHelpText('after', exitCodesHelp)
    .action((name: string, url: string, _: unknown, self) => run(add(ctx, name, url, optionsOf<AddOptions>(self))));
  withGlobals(notify.command('list'))
    .description('list the webhooks and their delivery status')
    .addHelpText('after', examples('claudecluster notify list', 'claudecluster notify list --json'))
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(list(ctx, optionsOf(self))));
  withGlobals(notify.command('history'))
    .description('list past notifications, newest first, including those that no webhook received')
    .option('--limit <count>', 'number of notifications to show', '20')
    .addHelpText('after', examples('claudecluster notify history', 'claudecluster notify history --limit 100 --json'))
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(history(ctx, optionsOf<GlobalOptions & { limit: string }>(self))));
  const named = (
    name: string,
    what: string,
    example: string,
    work: (options: GlobalOptions, of: string) => NotificationRequest,
  ) => {
    const command = withGlobals(notify.command(name))
      .description(what)
      .argument('<NAME>', 'webhook name, as shown by `notify list`');
    command
      .addHelpText('after', examples(example))
      .addHelpText('after', exitCodesHelp)
      .action((of: string, _: unknown, self) => {
        const options = optionsOf(self);
        return run(change(ctx, options, work(options, of)));
      });
    return command;
  };
  named('test', 'send a test notification and report the result', 'claudecluster notify test chat', (_, name) => ({
    do: 'test',
    name,
  }));
  named(
    'rotate',
    'create a new secret; the old one stays in use until --finish',
    'claudecluster notify rotate chat\n  claudecluster notify rotate chat --finish    after the receiver has the new secret',
    (options, name) => ({ do: 'rotate', name, finish: (options as { finish?: boolean }).finish === true }),
  ).option('--finish', 'stop signing with the old secret');
  named('remove', 'remove a webhook', 'claudecluster notify remove chat', (_, name) => ({ do: 'remove', name }));
};

const ask = (ctx: Context, options: GlobalOptions, request: NotificationRequest): Promise<NotificationResponse> =>
  withSession(ctx, options, ({ control }) => control.changeNotices(request, ctx.user));

async function add(ctx: Context, name: string, url: string, options: AddOptions): Promise<ExitCode> {
  const { only = [], waitThreshold, waits, secretFile } = options;
  // A 0.4.0 leader rejects the aliases of types.
  const types = only.map(storedTypeName);
  const waitMs =
    waits === undefined ? parseDuration(waitThreshold, '--wait-threshold') : parseDuration(waits, '--waits');
  const waitMinutes = Math.max(1, Math.round(waitMs / 60_000));
  // The secret is never an argument, because other users of the host can read command lines.
  const secret = secretFile === undefined ? {} : { secret: await readWebhookSecret(ctx, secretFile) };
  const format = options.format ?? formatFor(url);
  const request: NotificationRequest = { do: 'add', name, url, types, waitMinutes, ...secret };
  return change(ctx, options, format === undefined ? request : { ...request, format });
}

async function readWebhookSecret(ctx: Context, file: string): Promise<string> {
  const secret = await readSecretInput(ctx, { what: 'secret', flag: '--secret-file', file });
  const seen = findPasteArtifact(secret);
  if (seen !== null) throw new ClusterError('usage', 'the secret is not valid', { seen });
  return secret;
}

/** Slack and Discord accept only their own message formats. */
function formatFor(url: string): ChatFormat | undefined {
  const { hostname, pathname } = URL.canParse(url) ? new URL(url) : { hostname: '', pathname: '' };
  if (hostname === 'hooks.slack.com') return 'slack';
  const isDiscord = /^(\w+\.)?discord(app)?\.com$/.test(hostname) && pathname.startsWith('/api/webhooks/');
  return isDiscord && !pathname.endsWith('/slack') ? 'discord' : undefined;
}

async function change(ctx: Context, options: GlobalOptions, request: NotificationRequest): Promise<ExitCode> {
  const { secret, seen, format } = await ask(ctx, options, request);
  const name = request.do === 'list' ? '' : request.name;
  if (request.do === 'add' && request.format !== format) {
    await ask(ctx, options, { do: 'remove', name: request.name });
    const next = 'update the cluster first: `claudecluster update`';
    throw new ClusterError('refused', `the leader's release cannot send messages for ${request.format}`, { next });
  }
  if (seen !== undefined && seen !== '') {
    const next =
      'check that the receiver responds with HTTP 2xx and does not redirect; `claudecluster notify list` shows its URL';
    throw new ClusterError('unavailable', `${name} did not accept the notification`, { seen, next });
  }
  if (secret !== undefined) {
    const isNew = request.do === 'add';
    await deliver(ctx.stdout, `${options.json ? jsonForTerminal({ name, secret }) : secret}\n`, {
      what: `the secret of ${name}`,
      undone: isNew ? `${name} was removed` : 'it is revoked, and the previous secret stays valid',
      undo: () => ask(ctx, options, isNew ? { do: 'remove', name } : { do: 'revoke-secret', name, secret }),
      // Do not suggest another `rotate`: a 0.4.0 leader would drop the secret that the receiver has.
      next: () => `claudecluster notify remove ${name}, then add it again`,
    });
    if (!options.json)
      await ctx.stderr.write(`Configure ${name} to verify signatures with this secret. It is not shown again.\n`);
  } else if (options.json) await jsonLine(ctx, { name, ...(format === undefined ? {} : { format }) });
  else if (format !== undefined) await ctx.stdout.write(`${name}: receives messages in ${format} format\n`);
  else await ctx.stdout.write(`${name}: ${request.do === 'test' ? 'test notification delivered' : 'done'}\n`);
  return exit.done;
}

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { receivers = [] } = await ask(ctx, options, { do: 'list' });
  if (options.json) await jsonLine(ctx, receivers);
  else if (receivers.length === 0)
    await ctx.stdout.write('No webhooks. Add one with `claudecluster notify add NAME URL`.\n');
  else await ctx.stdout.write(paintAll(listLines(receivers), wantsColor(ctx)));
  return exit.done;
}

async function history(ctx: Context, options: GlobalOptions & { limit: string }): Promise<ExitCode> {
  const limit = parseCount(options.limit, '--limit');
  const notifications = await withSession(ctx, options, ({ control }) => control.listNotices(limit));
  if (options.json) await jsonLine(ctx, notifications);
  else if (notifications.length === 0) await ctx.stdout.write('No notifications yet.\n');
  else {
    const rows = notifications.map(({ at, text }) => [[span(at, 'dim')], [span(text)]]);
    await ctx.stdout.write(paintAll(table(['TIME', 'NOTIFICATION'], rows), wantsColor(ctx)));
  }
  return exit.done;
}

function listLines(receivers: ReceiverRow[]): Line[] {
  const rows = receivers.map((one) => [
    [span(one.name, 'bold')],
    [span(one.url)],
    // `--json` prints the full list.
    fit([span(one.types.map(displayTypeName).join(', ') || 'all')], 30),
    [span(one.heardAt === '' ? 'never' : `${one.heardAt.slice(0, 16).replace('T', ' ')}Z`)],
    [stateOf(one)],
  ]);
  return table(['NAME', 'ADDRESS', 'TYPES', 'LAST DELIVERY', 'STATE'], rows);
}

function stateOf({ gone, problem, missed }: ReceiverRow) {
  if (gone) return span('disabled by the receiver (HTTP 410): remove it or add it again', 'warn');
  if (problem !== null) return span(`${problem.seen}, tried ${problem.tries} times`, 'bad');
  return missed > 0 ? span(`healthy; ${missed} dropped`, 'warn') : span('healthy', 'good');
}
