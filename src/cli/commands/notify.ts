/** `claudecluster notify …`: manages the webhooks that receive notifications, and the pings. */

import { Option } from 'commander';
import { findPasteArtifact } from '../../base/user-text.ts';
import { type Context, deliver, type GlobalOptions, jsonLine, printResult, withSession } from '../../client/context.ts';
import { parseCount, parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { minuteOf } from '../../client/render/report.ts';
import { fit, jsonForTerminal, type Line, span, table } from '../../client/render/text.ts';
import { type ChatFormat, chatFormats, displayTypeName } from '../../cluster/notifications/notification.ts';
import {
  type NotificationRequest,
  type NotificationResponse,
  notificationFilters,
  type ReceiverRow,
} from '../../cluster/notifications/request.ts';
import { ClusterError } from '../../errors.ts';
import { type CliCommand, type Register, withGlobals } from '../register.ts';
import { readSecretInput } from '../secret-input.ts';

interface AddOptions extends GlobalOptions {
  ping?: boolean;
  secretFile?: string;
  format?: ChatFormat;
  only?: string[];
  waitThreshold: string;
}

export const register: Register = (program) => {
  const notify = program.command('notify').description('manage webhooks for notifications, and pings to a monitor');
  withGlobals(notify.command('add'))
    .description('add a webhook and print the secret for verifying its signatures, or add a ping')
    .argument('<NAME>', 'name for the webhook or ping')
    .argument(
      '<URL>',
      'HTTPS URL that receives CloudEvents, signed according to Standard Webhooks; - for standard input',
    )
    .addOption(
      new Option(
        '--ping',
        'only request the URL every minute, for a monitor that raises an alarm when that stops (default: send notifications)',
      ).conflicts(['only', 'format', 'waitThreshold', 'secretFile']),
    )
    .option('--only <type...>', `send only these types: ${notificationFilters.join(', ')} (default: all)`)
    .addOption(
      new Option(
        '--format <chat>',
        'format messages for this chat service (default: detected from the URL, otherwise CloudEvents)',
      ).choices(chatFormats),
    )
    .option('--wait-threshold <duration>', 'notify when an update has been waiting for this long', '10m')
    .option(
      '--secret-file <file>',
      'file with an existing secret (whsec_…), or - for standard input (default: generate one)',
    )
    .examples(
      'claudecluster notify add on-call https://alerts.example/hook --only update.action-required quorum node',
      'claudecluster notify add chat https://chat.example/hook --only update --format mattermost',
      'claudecluster notify add alive https://hc-ping.com/UUID --ping',
    )
    .runs(add);
  withGlobals(notify.command('list'))
    .description('list the webhooks and pings, and their delivery status')
    .examples('claudecluster notify list', 'claudecluster notify list --json')
    .runs(list);
  withGlobals(notify.command('history'))
    .description('list past notifications, newest first, including those that no webhook received')
    .option('--limit <count>', 'number of notifications to show', '20')
    .examples('claudecluster notify history', 'claudecluster notify history --limit 100 --json')
    .runs(history);
  const named = (name: string, description: string, ...examples: string[]): CliCommand =>
    withGlobals(notify.command(name))
      .description(description)
      .argument('<NAME>', 'name of the webhook or ping, as shown by `notify list`')
      .examples(...examples);
  named('test', 'send a test notification or a ping, and report the result', 'claudecluster notify test chat').runs(
    (ctx, name: string, options: GlobalOptions) => change(ctx, options, { do: 'test', name }),
  );
  named(
    'rotate',
    'create a new secret; the old one stays in use until --finish',
    'claudecluster notify rotate chat',
    'claudecluster notify rotate chat --finish    after the receiver has the new secret',
  )
    .option('--finish', 'stop signing with the old secret')
    .runs((ctx, name: string, options: GlobalOptions & { finish?: boolean }) =>
      change(ctx, options, { do: 'rotate', name, finish: options.finish === true }),
    );
  named('remove', 'remove a webhook or ping', 'claudecluster notify remove chat').runs(
    (ctx, name: string, options: GlobalOptions) => change(ctx, options, { do: 'remove', name }),
  );
};

const ask = (ctx: Context, options: GlobalOptions, request: NotificationRequest): Promise<NotificationResponse> =>
  withSession(ctx, options, ({ control }) => control.changeNotices(request, ctx.user));

async function add(ctx: Context, name: string, given: string, options: AddOptions): Promise<ExitCode> {
  const { only: types = [], waitThreshold, secretFile } = options;
  if (given === '-' && secretFile === '-') {
    const next = 'give --secret-file the name of a file';
    throw new ClusterError('usage', 'standard input cannot have both the URL and the secret', { next });
  }
  const url = given === '-' ? await readSecretInput(ctx, { what: 'URL', flag: 'notify add NAME', file: '-' }) : given;
  if (options.ping) return change(ctx, options, { do: 'add-ping', name, url });
  const waitMs = parseDuration(waitThreshold, '--wait-threshold');
  const waitMinutes = Math.max(1, Math.round(waitMs / 60_000));
  // The secret is never an argument, because other users of the host can read command lines.
  const secret = secretFile === undefined ? {} : { secret: await readWebhookSecret(ctx, secretFile) };
  const format = options.format ?? formatFor(url);
  const request: NotificationRequest = { do: 'add', name, url, types, waitMinutes, ...secret };
  return change(ctx, options, format === undefined ? request : { ...request, format });
}

function pingText(action: NotificationRequest['do'], name: string): string {
  if (action === 'test') return 'ping delivered';
  if (action === 'remove') return 'removed. Pause its monitor, or that will raise an alarm';
  return `the leader requests the URL every minute. Check it with \`claudecluster notify test ${name}\``;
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
  const { secret, seen, format, ping } = await ask(ctx, options, request);
  const name = request.do === 'list' ? '' : request.name;
  if (seen !== undefined && seen !== '') {
    const next =
      'check that the receiver responds with HTTP 2xx and does not redirect; `claudecluster notify list` shows its host';
    throw new ClusterError('unavailable', `${name} did not accept the ${ping ? 'ping' : 'notification'}`, {
      seen,
      next,
    });
  }
  if (secret !== undefined) {
    const isNew = request.do === 'add';
    await deliver(ctx.stdout, `${options.json ? jsonForTerminal({ name, secret }) : secret}\n`, {
      what: `the secret of ${name}`,
      undone: isNew ? `${name} was removed` : 'it is revoked, and the previous secret stays valid',
      undo: () => ask(ctx, options, isNew ? { do: 'remove', name } : { do: 'revoke-secret', name, secret }),
      next: () => `claudecluster notify remove ${name}, then add it again`,
    });
    if (!options.json)
      await ctx.stderr.write(`Configure ${name} to verify signatures with this secret. It is not shown again.\n`);
  } else if (options.json) await jsonLine(ctx, { name, ...(format && { format }), ...(ping && { ping }) });
  else if (ping) await ctx.stdout.write(`${name}: ${pingText(request.do, name)}\n`);
  else if (format !== undefined) await ctx.stdout.write(`${name}: receives messages in ${format} format\n`);
  else await ctx.stdout.write(`${name}: ${request.do === 'test' ? 'test notification delivered' : 'done'}\n`);
  return exit.done;
}

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { receivers = [] } = await ask(ctx, options, { do: 'list' });
  const none = 'No webhooks. Add one with `claudecluster notify add NAME URL`.\n';
  return printResult(ctx, options, receivers, receivers.length === 0 ? none : listLines(receivers));
}

async function history(ctx: Context, options: GlobalOptions & { limit: string }): Promise<ExitCode> {
  const limit = parseCount(options.limit, '--limit');
  const notifications = await withSession(ctx, options, ({ control }) => control.listNotices(limit));
  const rows = notifications.map(({ at, text }) => [[span(at, 'dim')], [span(text)]]);
  const text = rows.length === 0 ? 'No notifications yet.\n' : table(['TIME', 'NOTIFICATION'], rows);
  return printResult(ctx, options, notifications, text);
}

function listLines(receivers: ReceiverRow[]): Line[] {
  const rows = receivers.map((one) => [
    [span(one.name, 'bold')],
    [span(one.url)],
    // `--json` prints the full list.
    fit([span(one.types.map(displayTypeName).join(', ') || 'all')], 30),
    [span(one.heardAt === '' ? (one.ping ? '-' : 'never') : minuteOf(one.heardAt))],
    [stateOf(one)],
  ]);
  return table(['NAME', 'ADDRESS', 'TYPES', 'LAST DELIVERY', 'STATE'], rows);
}

function stateOf({ gone, problem, missed, ping, heardAt }: ReceiverRow) {
  if (problem?.tries === 0) return span(problem.seen, 'bad');
  if (ping && heardAt === '' && problem === null) return span("waiting for this leader's first ping");
  if (gone) return span('disabled by the receiver (HTTP 410): remove it or add it again', 'warn');
  if (problem !== null) return span(`${problem.seen}, tried ${problem.tries} times`, 'bad');
  return missed > 0 ? span(`healthy; ${missed} dropped`, 'warn') : span('healthy', 'good');
}
