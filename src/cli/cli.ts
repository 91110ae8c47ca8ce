/** The command line as a function from arguments to an exit code. Command files are loaded on demand. */
import { type Command, CommanderError } from 'commander';
import { type Context, jsonLine } from '../client/context.ts';
import { type ExitCode, exit, exitCodesHelp, exitOfError } from '../client/exit-codes.ts';
import { errorLines } from '../client/render/error.ts';
import { paintAll } from '../client/render/text.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { herokuHint } from './heroku-hints.ts';
import { CliCommand, type Invocation, type Register, withGlobals } from './register.ts';

type Loader = () => Promise<{ register: Register }>;

/**
 * The commands under the headings of `--help`, in the order in which a user of one server needs them. A call loads only
 * its own, so node commands start fast.
 */
const groups: Record<string, Record<string, Loader>> = {
  'Common commands:': {
    setup: () => import('./commands/setup.ts'),
    deploy: () => import('./commands/deploy.ts'),
    status: () => import('./commands/status.ts'),
    logs: () => import('./commands/logs.ts'),
    top: () => import('./commands/top.ts'),
    rollback: () => import('./commands/rollback.ts'),
    run: () => import('./commands/run.ts'),
    secrets: () => import('./commands/secrets.ts'),
    ui: () => import('./commands/ui.ts'),
  },
  'Applications:': {
    services: () => import('./commands/services.ts'),
    deployments: () => import('./commands/deployments.ts'),
    domains: () => import('./commands/domains.ts'),
    snapshots: () => import('./commands/snapshots.ts'),
    database: () => import('./commands/database.ts'),
    jobs: () => import('./commands/jobs.ts'),
    restart: async () => (await import('./commands/operate.ts')).operation('restart'),
    stop: async () => (await import('./commands/operate.ts')).operation('stop'),
    start: async () => (await import('./commands/operate.ts')).operation('start'),
    maintenance: () => import('./commands/maintenance.ts'),
  },
  'Notifications and access:': {
    notify: () => import('./commands/notify.ts'),
    operator: () => import('./commands/operator.ts'),
    clusters: () => import('./commands/clusters.ts'),
    mcp: () => import('./commands/mcp.ts'),
    audit: () => import('./commands/audit.ts'),
  },
  'Servers and claudecluster itself:': {
    nodes: () => import('./commands/nodes.ts'),
    exec: () => import('./commands/exec.ts'),
    update: () => import('./commands/update.ts'),
    updates: () => import('./commands/updates.ts'),
    releases: () => import('./commands/releases.ts'),
    'support-bundle': () => import('./commands/support-bundle.ts'),
  },
  "The cluster's own data and keys:": {
    backup: () => import('./commands/backup.ts'),
    recover: () => import('./commands/recover.ts'),
    store: () => import('./commands/store.ts'),
    certs: () => import('./commands/certs.ts'),
    ca: () => import('./commands/ca.ts'),
    keys: () => import('./commands/keys.ts'),
  },
  'Build a cluster by hand, without `setup`:': {
    init: () => import('./commands/init.ts'),
    token: () => import('./commands/token.ts'),
    join: () => import('./commands/join.ts'),
    leave: () => import('./commands/leave.ts'),
  },
  'Low-level commands:': {
    node: () => import('./commands/node.ts'),
    daemon: async () => (await import('./commands/daemon.ts')).daemonCommand(runCli),
    supervise: () => import('./commands/supervise.ts'),
    bootstrap: () => import('./commands/bootstrap.ts'),
    'self-test': () => import('./commands/self-test.ts'),
  },
  'Other commands:': {
    dev: () => import('./commands/dev.ts'),
    version: () => import('./commands/version.ts'),
    completion: () => import('./commands/completion.ts'),
  },
};

const listed = Object.fromEntries(Object.values(groups).flatMap((group) => Object.entries(group)));

/** All commands, including the hidden ones that the file of a listed command registers. */
const commands: Record<string, Loader> = {
  ...listed,
  manual: () => import('./commands/completion.ts'),
};

const versionFlag = '--version';

/** These commands describe all others, so they need all of them loaded. */
const needAllCommands = ['completion', 'manual'];

export const commandNames = Object.keys(listed);

/** Runs one command line (without the program name). Never throws: it prints the error and returns its exit code. */
export async function runCli(argv: string[], ctx: Context): Promise<ExitCode> {
  try {
    return await withOutputWritten(ctx, await dispatch(argv, ctx));
  } catch (thrown) {
    if (thrown instanceof CommanderError && thrown.exitCode === 0) return withOutputWritten(ctx, exit.done);
    return reportError(thrown, argv, ctx);
  }
}

/**
 * Fails a successful command whose output could not be written. A reader that closed the pipe early is not a failure.
 */
async function withOutputWritten(ctx: Context, code: ExitCode): Promise<ExitCode> {
  // Flush earlier writes that were not awaited.
  await ctx.stdout.write('');
  const failure = ctx.stdout.failure();
  if (failure === null || failure.readerGone) return code;
  const next =
    'free disk space or redirect the output elsewhere; check what the command changed before you run it again';
  const error = new ClusterError('disk', 'the output of this command could not be written', {
    seen: failure.seen,
    next,
  });
  await printError(ctx, error);
  return code === exit.done ? exit.unexpected : code;
}

const printError = (ctx: Context, error: ClusterError): Promise<void> =>
  ctx.stderr.write(paintAll(errorLines(error), ctx.stderr.isTty && !ctx.env.NO_COLOR));

async function dispatch(argv: string[], ctx: Context): Promise<ExitCode> {
  // rsync passes its own arguments, which must not be parsed as our options.
  if (argv[0] === 'rsh') return (await import('./compose/rsh.ts')).rsh(argv.slice(1));
  const invocation: Invocation = { ctx, exitCode: exit.done };
  if (argv[0] === 'complete') {
    const { complete } = await import('./completion/complete.ts');
    return complete(ctx, argv.slice(1), (words) => loadProgram(invocation, firstWord(words) ?? ''));
  }
  const word = firstWord(argv) ?? '';
  if (word === '' && argv.includes(versionFlag)) {
    return dispatch(['version', ...argv.filter((one) => one !== versionFlag)], ctx);
  }
  const hint = Object.hasOwn(commands, word) ? undefined : herokuHint(word);
  if (hint !== undefined) throw new ClusterError('usage', `unknown command '${word}'`, { next: hint });
  const program = await loadProgram(invocation, word);
  inheritSettings(program);
  // Lists `help` under the last heading. This comes last so that subcommands do not inherit the heading.
  program.helpCommand('help [command]', 'show help for a command');
  await program.parseAsync(argv, { from: 'user' });
  return invocation.exitCode;
}

/** Defines the command `word`, or all commands if it needs them or is unknown. */
async function loadProgram(invocation: Invocation, word: string): Promise<CliCommand> {
  const program = createProgram(invocation);
  const named = needAllCommands.includes(word) || !Object.hasOwn(commands, word) ? undefined : commands[word];
  if (named === undefined) await registerAll(program);
  else (await named()).register(program);
  return program;
}

async function registerAll(program: CliCommand): Promise<void> {
  // The flag is valid only without a command.
  program.option(versionFlag, 'print the version and build information');
  for (const [heading, group] of Object.entries(groups)) {
    program.commandsGroup(heading);
    for (const load of Object.values(group)) (await load()).register(program);
  }
}

function createProgram(invocation: Invocation): CliCommand {
  const { ctx } = invocation;
  return withGlobals(new CliCommand('claudecluster', invocation))
    .description('Deploy applications to a self-updating cluster of Linux hosts, with automatic rollback')
    .exitOverride()
    .configureOutput({
      writeOut: (text) => void ctx.stdout.write(text),
      // reportError prints usage errors, like all other errors.
      writeErr: (text) => void ctx.stderr.write(text),
      outputError: () => undefined,
      getOutHelpWidth: () => (ctx.stdout.isTty ? ctx.stdout.columns() : 110),
      getErrHelpWidth: () => (ctx.stderr.isTty ? ctx.stderr.columns() : 110),
    })
    .showSuggestionAfterError(true)
    .examples(
      'claudecluster setup root@my-server            prepare or upgrade one server, or several, over ssh',
      'claudecluster deploy                          deploy the application in this directory',
      'claudecluster logs shop -f                    follow its log on all hosts',
      'claudecluster deployments list shop           see what was deployed, when and by whom',
      'claudecluster rollback shop                   return to the previous release',
      'claudecluster dev up --nodes 3 --detach       try it without a server, on a local cluster',
      'export CLAUDECLUSTER_CONFIG=$PWD/.claudecluster-dev/config.yaml',
      'claudecluster status --watch',
    )
    .addHelpText('after', exitCodesHelp);
}

/** Copies the program's exitOverride and output settings to all subcommands. */
function inheritSettings(command: Command): void {
  for (const child of command.commands) {
    child.copyInheritedSettings(command);
    inheritSettings(child);
  }
}

/** Returns the command name: the first argument that is neither a global option nor its value. */
function firstWord(argv: string[]): string | undefined {
  for (let index = 0; index < argv.length; index++) {
    const word = argv[index] ?? '';
    if (word === '--config') index++;
    else if (!word.startsWith('-')) return word;
  }
  return undefined;
}

function wantsJson(argv: string[]): boolean {
  const end = argv.indexOf('--');
  return argv.slice(0, end < 0 ? argv.length : end).includes('--json');
}

async function reportError(thrown: unknown, argv: string[], ctx: Context): Promise<ExitCode> {
  // A group without a subcommand, such as "updates", is a usage error. Commander has already printed its help.
  if (thrown instanceof CommanderError && thrown.code === 'commander.help') return exit.usage;
  const error = thrown instanceof CommanderError ? usageError(thrown, argv) : asClusterError(thrown);
  if (wantsJson(argv)) await jsonLine(ctx, { error });
  if (!wantsJson(argv) || ctx.stdout.failure() !== null) await printError(ctx, error);
  if (error.code === 'internal' && ctx.env.CLAUDECLUSTER_DEBUG && thrown instanceof Error) {
    await ctx.stderr.write(`${thrown.stack ?? ''}\n`);
  }
  return exitOfError(error.code);
}

function usageError(thrown: CommanderError, argv: string[]): ClusterError {
  const first = firstWord(argv);
  const known = first !== undefined && Object.hasOwn(commands, first) ? ` ${first}` : '';
  return new ClusterError('usage', thrown.message.replace(/^error: /, ''), {
    next: `claudecluster${known} --help`,
  });
}
