/** `claudecluster audit …`: reads this node's audit log from its local files, or the latest entries from all voters. */

import { auditFiles, completeLines, lastLines } from '../../agent/audit/files.ts';
import { type AuditLine, parseLine } from '../../agent/audit/line.ts';
import { inlineConfig } from '../../base/inline-config.ts';
import { nodePaths } from '../../base/paths.ts';
import {
  type Context,
  configFile,
  existsOnHost,
  type GlobalOptions,
  printResult,
  withSession,
} from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { lastChanges } from '../../client/last-changes.ts';
import { line as oneLine, paintAll } from '../../client/render/text.ts';
import { ClusterError } from '../../errors.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { type Register, withGlobals } from '../register.ts';

interface TailOptions extends GlobalOptions {
  lines: string;
  all?: boolean;
}

export const register: Register = (program) => {
  const audit = program.command('audit').description('inspect the audit log of changes and denied requests');
  withGlobals(audit.command('verify'))
    .description("check this node's audit log for changed or removed entries, and compare it with the cluster's record")
    .examples('claudecluster audit verify', 'claudecluster audit verify --json')
    .runs(verify);
  withGlobals(audit.command('tail'))
    .description('show the latest entries')
    .option('--lines <count>', 'number of entries to show', '20')
    .option(
      '--all',
      'query all voters for changes made by users (default: on a node, read its files; elsewhere, --all)',
    )
    .examples(
      'claudecluster audit tail',
      'claudecluster audit tail --lines 100 --json',
      'claudecluster audit tail --all --config ann.yaml',
    )
    .runs(tail, '');
  withGlobals(audit.command('export'))
    .description("print this node's complete audit log as JSON lines, for archiving")
    .examples('claudecluster audit export > n1.jsonl')
    .runs(exportAll, '');
};

async function nodeConfig(ctx: Context, options: GlobalOptions) {
  return (await import('../../config/node.ts')).loadNodeConfig(configFile(ctx, options, 'node'));
}

async function verify(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const config = await nodeConfig(ctx, options);
  const { nodeId, own } = config;
  const [{ checkAudit }, { createNodeCommandQueries }] = await Promise.all([
    import('../../agent/audit/check.ts'),
    import('../compose/cluster-queries.ts'),
  ]);
  const dir = nodePaths(own).audit;
  const read = <T>(work: Promise<T>): Promise<T> => work.catch(unreadable(dir));
  // Report local damage even if the cluster does not respond. Query the cluster first, because the log keeps growing.
  const recordedHeads = await createNodeCommandQueries(config, ctx.clock)
    .auditHeads(null)
    .catch((thrown: unknown) => thrown);
  const checked = await read(checkAudit(dir, Array.isArray(recordedHeads) ? recordedHeads : []));
  const { first, last, torn, compared, broken } = checked;
  if (broken !== null) {
    throw new ClusterError('operator-needed', `the audit log of ${nodeId} was tampered with, or its disk is faulty`, {
      nodeId,
      seen: `${broken.at}: ${broken.why}`,
      wanted: 'an unbroken hash chain that contains the entries that the cluster recorded',
      next: 'treat this host as compromised until you know the cause (docs/operating/security.md), and keep a copy of its files',
    });
  }
  if (!Array.isArray(recordedHeads)) throw recordedHeads;
  const lines = last === null ? 'no entries yet' : `entries ${first} to ${last.seq} are intact`;
  const tornText = torn === 0 ? '' : `; ${torn} incomplete after a power failure or a full disk`;
  const text = `${nodeId}: ${lines}${tornText}; ${compared} checked against the cluster's record\n`;
  return printResult(ctx, options, { nodeId, first, last, torn, compared }, text);
}

async function tail(ctx: Context, options: TailOptions): Promise<ExitCode> {
  const wanted = parseCount(options.lines, '--lines');
  if (options.all || (await isRemote(ctx, options))) return tailAllVoters(ctx, options, wanted);
  const dir = nodePaths((await nodeConfig(ctx, options)).own).audit;
  for (const text of await lastLines(dir, wanted).catch(unreadable(dir))) {
    const line = parseLine(text);
    if (line !== null)
      await ctx.stdout.write(options.json ? `${text}\n` : paintAll([oneLine(formatEntry(line))], false));
  }
  return exit.done;
}

/** Whether the command runs with a saved cluster or an operator's file, and so without a node's files. */
async function isRemote(ctx: Context, options: GlobalOptions): Promise<boolean> {
  if (options.cluster !== undefined) return true;
  if (!(options.config ?? ctx.env.CLAUDECLUSTER_CONFIG)) return !existsOnHost(hostPaths().nodeConfig);
  const { readSettings } = await import('../../config/file.ts');
  const file = configFile(ctx, options);
  return file === inlineConfig || !('nodeId' in readSettings(file).value);
}

async function tailAllVoters(ctx: Context, options: GlobalOptions, wanted: number): Promise<ExitCode> {
  const { lines, missing } = await withSession(ctx, options, (session) => lastChanges(session, wanted));
  for (const line of lines.toReversed())
    await printResult(ctx, options, line, [oneLine(`${line.nodeId}  ${formatEntry(line)}`)]);
  for (const { nodeId, why } of missing) await ctx.stderr.write(`cannot read the audit log of ${nodeId}: ${why}\n`);
  return exit.done;
}

async function exportAll(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const dir = nodePaths((await nodeConfig(ctx, options)).own).audit;
  for (const { path } of await auditFiles(dir).catch(unreadable(dir))) {
    for (const text of await completeLines(path).catch(unreadable(path))) await ctx.stdout.write(`${text}\n`);
  }
  return exit.done;
}

const unreadable =
  (path: string) =>
  (cause: unknown): never => {
    const next = "run the command as root or as the daemon's user";
    throw new ClusterError(
      'disk',
      'cannot read the audit log',
      { seen: `${path}: ${(cause as Error).message}`, next },
      cause,
    );
  };

function formatEntry({ at, who, fingerprint, peer, method, what, outcome, why, times, since }: AuditLine): string {
  const by = who === '' ? 'unknown caller' : `${who} (${fingerprint.slice(0, 8)})`;
  const repeats = times === undefined ? '' : `, ${times} more since ${since}`;
  return `${at}  ${by} from ${peer || 'several addresses'}  ${[method, what].filter(Boolean).join(' ')}: ${outcome}${why ? `, ${why}` : ''}${repeats}`;
}
