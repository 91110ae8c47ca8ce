/** `claudecluster logs` */

import { type Context, type GlobalOptions, printLines, printRemark, withSession } from '../../client/context.ts';
import { parseCount, parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { jsonForTerminal } from '../../client/render/text.ts';
import {
  type CollectedLogs,
  collectLogs,
  describeDeniedWrites,
  followLogs,
  type LogRequest,
  logLine,
} from '../../client/services/logs.ts';
import { partialText } from '../../client/services/partial.ts';
import { versionText } from '../../client/services/words.ts';
import { ClusterError } from '../../errors.ts';
import { keptRequests } from '../../services/log-sources.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { onService, withService } from '../services/service-argument.ts';

interface LogsOptions extends GlobalOptions {
  follow?: boolean;
  node?: string[];
  process?: string;
  job?: string;
  release?: string;
  since?: string;
  lines?: string;
  requests?: boolean;
  queryStrings?: boolean;
}

const defaultLines = 100;
/** The most that a node returns for one request. */
const maxLines = 10_000;

export const register: Register = (program) => {
  withService(withVia(withGlobals(program.command('logs'))))
    .description("show a service's log from all hosts, merged by time")
    .option('-f, --follow', 'print new lines until Ctrl-C, across restarts (default: print once)')
    .option(
      '--host, --node <node>',
      'only this host; may be repeated (default: all hosts of the service)',
      (name: string, earlier: string[] | undefined) => [...(earlier ?? []), name],
    )
    .option(
      '--process <name>',
      'only lines of this process or replica, such as web or worker.2, or of postgres or redis (default: all but the databases)',
    )
    .option(
      '--job <name>',
      'only lines of this schedule, of `rehearsal`, or of detached commands with `run` (default: all)',
    )
    .option('--release <version|hash>', 'only lines of this release (default: all releases)')
    .option('--since <duration>', 'only lines of this age or less, such as 30m or 48h (default: any age)')
    .option('-n, --lines <count>', `how many of the latest lines (default ${defaultLines}; ${maxLines} with --since)`)
    .option(
      '--requests',
      `show the access log: each host's last ${keptRequests} requests (default: the service's output)`,
    )
    .option('--query-strings', 'with --requests: include query strings, which may contain tokens (default: left out)')
    .examples(
      'claudecluster logs shop -f',
      'claudecluster logs -f --env staging    in the directory of the project',
      'claudecluster logs shop --node host2 --since 1h',
      'claudecluster logs shop --process worker',
      'claudecluster logs shop --process postgres',
      'claudecluster logs shop --requests -f',
      'claudecluster logs shop --job cleanup --since 24h',
      'claudecluster logs shop --release 1.9.0    if it failed, its last lines come first',
    )
    .runs(onService(logs));
};

function requestOf(service: string, options: LogsOptions): LogRequest {
  const { node, process, job, release, since, lines, queryStrings = false } = options;
  if (queryStrings && !options.requests)
    throw new ClusterError('usage', '--query-strings applies only to the access log', { next: 'add --requests' });
  const requests = options.requests ? { queryStrings } : undefined;
  const sinceMs = since === undefined ? undefined : parseDuration(since, '--since');
  const limit = parseCount(lines ?? String(since === undefined ? defaultLines : maxLines), '--lines', 0);
  if (limit <= maxLines) return { service, nodes: node, process, job, release, sinceMs, limit, requests };
  throw new ClusterError('usage', '--lines: too many', { seen: String(limit), wanted: `at most ${maxLines}` });
}

async function logs(ctx: Context, service: string, options: LogsOptions): Promise<ExitCode> {
  const request = requestOf(service, options);
  const print = (part: CollectedLogs): Promise<void> => (options.json ? printJson : printText)(ctx, part);
  await withSession(ctx, options, async (session) => {
    if (options.follow) return followLogs(ctx.clock, session, request, ctx.interrupts(), print);
    const collected = await collectLogs(session, request);
    await print(collected);
    if (options.json) return;
    const count = collected.lines.length;
    const what = options.requests ? 'requests' : 'log lines';
    if (count === 0 && collected.failure === null) await ctx.stderr.write(`No ${what} of ${service} were found.\n`);
    if (options.requests && count < request.limit)
      await ctx.stderr.write(
        `Each host keeps up to ${keptRequests} requests of a service, until its daemon restarts.\n`,
      );
    if (count === maxLines) await ctx.stderr.write(`Only the last ${maxLines} lines are shown.\n`);
  });
  return exit.done;
}

function printJson(ctx: Context, logs: CollectedLogs): Promise<void> {
  const { failure, lines, unreachable, missed = [], deniedWrites = [], partial } = logs;
  const documents = [
    ...(partial ? [{ partial }] : []),
    ...(failure ? [{ failure }] : []),
    ...lines,
    ...deniedWrites.map((deniedWrite) => ({ deniedWrite })),
    ...unreachable.map((host) => ({ unreachable: host })),
    ...missed.map((host) => ({ missed: host })),
  ];
  return ctx.stdout.write(documents.map((one) => `${jsonForTerminal(one)}\n`).join(''));
}

/** Standard output gets only log lines, each with its host and release. */
async function printText(ctx: Context, logs: CollectedLogs): Promise<void> {
  const { failure, lines, unreachable, missed = [], partial } = logs;
  if (failure !== null) {
    const { nodeId, release, seen } = failure;
    const source = { at: '', nodeId, release: release.buildHash, version: release.version };
    const last = failure.lines.map((text) => logLine({ ...source, text }));
    await printRemark(
      ctx,
      `${versionText(release)} failed on ${nodeId}: ${seen}.${last.length > 0 ? ' Its last lines:' : ''}`,
    );
    await printLines(ctx, last);
    if (lines.length > 0) await printRemark(ctx, '');
  }
  await printLines(ctx, lines.map(logLine));
  for (const text of describeDeniedWrites(logs)) await printRemark(ctx, `Note: ${text}`);
  if (partial !== undefined) await printRemark(ctx, partialText(partial));
  for (const { nodeId, why } of unreachable) await printRemark(ctx, `warning: no log from ${nodeId}: ${why}`);
  for (const { nodeId, requests } of missed)
    await printRemark(ctx, `warning: ${nodeId} dropped ${requests} requests from its log before they were read`);
}
