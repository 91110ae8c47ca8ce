/** `claudecluster database connect`, `import` and `reindex`. The host's end is sandbox/postgres/serve.ts. */

import { accessSync, constants, createReadStream, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { orElse } from '../../base/files.ts';
import { createTail, errorIn } from '../../base/process-output.ts';
import { shellWord } from '../../base/shell.ts';
import { type Context, printRemark, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { imageOf } from '../../client/services/partial.ts';
import { commandOf, type Scope, type SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import type { NodeEndpoint } from '../../client/session.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { KnownImage } from '../../ports/images.ts';
import {
  type ImportResult,
  importCommand,
  type ReindexResult,
  reindexCommand,
} from '../../services/database-import.ts';
import type { OneOffInput } from '../../services/one-off-protocol.ts';
import { connectDatabase } from '../database/connect.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { onService, withNamedService } from '../services/service-argument.ts';
import { confirm, inScope, showing } from '../snapshots/calls.ts';
import { registerRotate } from './database-rotate.ts';
import { chooseHost } from './run.ts';

interface ImportOptions extends SnapshotOptions {
  skipFailed?: boolean;
}

/** A command that the host provides. */
interface HostCommand {
  verb: 'import' | 'reindex';
  argv: string[];
  input: AsyncIterable<OneOffInput>;
  /** What to do if it ends without a result. */
  ifUnknown: string;
  /** Precedes the host's error. */
  failure: string;
  /** Replaces FILE in the host's advice. */
  file?: string;
}

export const register: Register = (program) => {
  const example = 'claudecluster database import shop shop.dump';
  const database = withGlobals(program.command('database'))
    .description("connect to a service's PostgreSQL, import a dump, rebuild indexes, or replace passwords")
    .examples('claudecluster database connect shop', example);
  withNamedService(withVia(withGlobals(database.command('connect'))))
    .description('open a local port for a database client, and print its URL')
    .option('--read-only', 'admit only a login that cannot write (default: log in as the application does)')
    .option('--port <number>', 'port to listen on at 127.0.0.1; 0 picks a free port', '0')
    .examples('claudecluster database connect shop', 'claudecluster database connect shop --read-only --port 15432')
    .runs(
      onService(connectDatabase),
      '\nIt runs until Ctrl-C, and its password ends with it.\nExit codes: 0 done · 1 unexpected error or denied · 2 usage · 3 refused',
    );
  withNamedService(withVia(withGlobals(database.command('import'))))
    .description('replace the database of a stopped service with a dump, and keep the old one beside it')
    .argument('<FILE>', 'the output of `pg_dump -Fc` or `pg_dump --create`, or - for standard input')
    .option(
      '--skip-failed',
      'leave out the objects and the sort order that fail, and name them (default: change nothing)',
    )
    .option('--yes', 'do not ask for confirmation (default: ask on a terminal, refuse without one)')
    .examples(example, 'pg_dump -Fc "$OLD_URL" | claudecluster database import shop - --yes')
    .runs(
      onService((ctx: Context, service, file: string, options: ImportOptions) =>
        inScope(ctx, service, options, (scope) => importDump(scope, file, options)),
      ),
      '\nExit codes: 0 done · 1 unexpected error or interrupted · 2 usage · 3 refused · 4 failed, the database is unchanged',
    );
  withNamedService(withVia(withGlobals(database.command('reindex'))))
    .description('rebuild the indexes of a changed collation that the host could not rebuild by itself')
    .option('--yes', 'do not ask for confirmation (default: ask on a terminal, refuse without one)')
    .examples('claudecluster database reindex shop')
    .runs(
      onService((ctx: Context, service, options: SnapshotOptions) => inScope(ctx, service, options, reindex)),
      '\nExit codes: 0 done · 1 unexpected error or interrupted · 2 usage · 3 refused · 4 failed',
    );
  registerRotate(database);
};

async function* inputOf(open: () => AsyncIterable<Uint8Array> | Uint8Array[]): AsyncGenerator<OneOffInput> {
  for await (const stdin of open()) yield { stdin };
  yield { endOfInput: true };
}

function readDump(ctx: Context, file: string): AsyncIterable<OneOffInput> {
  if (file === '-') return inputOf(ctx.stdin);
  const path = resolve(ctx.cwd, file);
  if (orElse(() => accessSync(path, constants.R_OK) === undefined && !statSync(path).isDirectory(), false))
    return inputOf(() => createReadStream(path));
  throw new ClusterError('usage', `${path} is not a readable file`, { next: 'name the output of `pg_dump -Fc`' });
}

async function importDump(scope: Scope, file: string, { skipFailed }: ImportOptions): Promise<ExitCode> {
  const { ctx, session, service, options } = scope;
  const input = readDump(ctx, file);
  const { stopped, release, image } = await session.services.show(service);
  if (!stopped && release !== null) {
    const next = commandOf(scope, `stop ${service}`);
    throw new ClusterError('refused', `${service} is running, and would write to the replaced database`, { next });
  }
  const node = await chooseHost(ctx, session, service, {});
  const { nodeId } = node;
  await printRemark(
    ctx,
    `The dump replaces the database of ${service} on ${nodeId}. The old one stays under another name.`,
  );
  if (!(await confirm(scope, 'Import it?'))) return exit.done;
  const importing = runOnHost<ImportResult>(scope, node, {
    verb: 'import',
    argv: [importCommand, ...(skipFailed ? ['--skip-failed'] : [])],
    input,
    ifUnknown: `import again. The database is unchanged, unless \`${runOf(scope, image)} -- psql -l\` lists a new app_before_…`,
    failure: 'nothing was imported',
    file,
  });
  const result = await showing(scope, 'importing', importing);
  const { tables, replaced, leftOut, notes } = result;
  return printResult(ctx, options, { service, nodeId, ...result }, [
    ...leftOut.map((object) => line(`Not imported: ${object}`, 'warn')),
    ...notes.map((note) => line(`Note: ${note}`)),
    line(`Imported ${tables} ${tables === 1 ? 'table' : 'tables'} into the database of ${service}.`),
    line(`The old database is now ${replaced}. To delete it: ${runOf(scope, image)} -- dropdb ${replaced}`),
    line(`Next: ${commandOf(scope, release === null ? 'deploy' : `start ${service}`)}`),
  ]);
}

async function reindex(scope: Scope): Promise<ExitCode> {
  const { ctx, session, service, options } = scope;
  const node = await chooseHost(ctx, session, service, {});
  await printRemark(
    ctx,
    `Queries of ${service} wait while the index of an exclusion constraint on their table is rebuilt.`,
  );
  if (!(await confirm(scope, 'Rebuild the indexes?'))) return exit.done;
  const rebuilding = runOnHost<ReindexResult>(scope, node, {
    verb: 'reindex',
    argv: [reindexCommand],
    input: inputOf(() => []),
    ifUnknown: 'run this command again',
    failure: 'cannot reindex',
  });
  const { databases } = await showing(scope, 'rebuilding', rebuilding);
  return printResult(ctx, options, { service, nodeId: node.nodeId, databases }, [
    ...databases.map(({ name, indexes }) =>
      line(`Rebuilt ${indexes} ${indexes === 1 ? 'index' : 'indexes'} in the database ${name}.`),
    ),
    line(`The indexes of ${service} match the collations of ${node.nodeId}.`),
  ]);
}

/** The programs of PostgreSQL are the host's. */
const runOf = (scope: Scope, image: KnownImage | undefined): string =>
  commandOf(scope, `run ${scope.service}${image ? ' --outside' : ''}`);

/** Makes the commands in the host's advice ready to run. */
function fillIn(advice: string, scope: Scope, image: KnownImage | undefined, file = '-'): string {
  const filled = advice.replace(/claudecluster ([a-z ]+) NAME|\bFILE\b/g, (found, words?: string) => {
    if (words === 'run') return runOf(scope, image);
    if (words !== undefined) return commandOf(scope, `${words} ${scope.service}`);
    return file === '-' ? found : shellWord(file);
  });
  return file === '-' && advice.includes('FILE') ? `${filled}. Save the dump as FILE first` : filled;
}

async function runOnHost<Result>(scope: Scope, node: NodeEndpoint, command: HostCommand): Promise<Result> {
  const { verb, argv, input } = command;
  const { ctx, session, service } = scope;
  const { nodeId } = node;
  const [stdout, stderr] = [createTail(64 << 20), createTail(64 << 10)];
  const signal = ctx.interrupts();
  let hasStarted = false;
  const unknown = (seen: string): ClusterError =>
    new ClusterError('unavailable', `the ${verb} ended without a result`, { nodeId, seen, next: command.ifUnknown });
  const io = {
    ...{ input, signal },
    stdout: async (chunk: Uint8Array) => stdout.add(chunk),
    stderr: async (chunk: Uint8Array) => stderr.add(chunk),
    async started() {
      hasStarted = true;
    },
  };
  const exitCode = await session.run(node, { service, argv }, io).catch((thrown: unknown) => {
    throw hasStarted ? unknown(signal.aborted ? 'interrupted' : asClusterError(thrown).message) : thrown;
  });
  if (exitCode === 0) return JSON.parse(stdout.text());
  const error = errorIn(stderr.text());
  if (error === null) throw unknown(stderr.text().trim().slice(-500) || `exit code ${exitCode}`);
  const code = error.code === 'refused' || error.code === 'disk' ? error.code : 'verify-failed';
  const next = fillIn(error.detail.next ?? command.ifUnknown, scope, await imageOf(session, service), command.file);
  throw new ClusterError(code, `${command.failure}: ${error.message}`, { ...error.detail, nodeId, next });
}
