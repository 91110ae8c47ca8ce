/**
 * What a command file needs to define its commands. A file registers its definitions and help immediately, and loads
 * large parts of the implementation on demand.
 */
import { Command } from 'commander';
import type { Context, GlobalOptions } from '../client/context.ts';
import { type ExitCode, exitCodesHelp } from '../client/exit-codes.ts';
import type { Project } from '../client/project-cluster.ts';
import { ClusterError } from '../errors.ts';

/** One run of the command line. */
export interface Invocation {
  ctx: Context;
  exitCode: ExitCode;
}

/** The commands that get `--cluster`. For `init` and `bootstrap`, that flag has another meaning. */
const connectingCommands = new RegExp(
  `^(${[
    'deploy|rollback|logs|run|deployments|jobs|secrets|domains|restart|stop|start|services (?!check|adopt|release-to-host)\\S+',
    'status|ui|update|updates|releases (list|quarantine|unquarantine)|nodes|token|exec',
    'snapshots|database|maintenance|operator|certs|ca|audit tail|notify|mcp',
  ].join('|')})( |$)`,
);

export class CliCommand extends Command {
  readonly #invocation: Invocation;

  constructor(name: string | undefined, invocation: Invocation) {
    super(name);
    this.#invocation = invocation;
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(name, this.#invocation);
  }

  examples(...lines: string[]): this {
    return this.addHelpText('after', `\nExamples:\n${lines.map((text) => `  ${text}`).join('\n')}`);
  }

  /**
   * @param handler receives one value for each declared argument, and then the options, merged with the global ones
   * @param helpFooter ends the help; '' for none
   */
  runs(handler: (ctx: Context, ...values: never[]) => Promise<ExitCode>, helpFooter = exitCodesHelp): this {
    if (connectingCommands.test(this.#words())) {
      this.option('--cluster <name>', "a saved cluster (default: the manifest's, or the selected one)");
    }
    return this.addHelpText('after', helpFooter).action(async () => {
      const { ctx } = this.#invocation;
      const options = this.optsWithGlobals<GlobalOptions & Record<string, unknown>>();
      let chosen: Promise<string> | undefined;
      options.chooseConfig = () => {
        chosen ??= import('../client/choose-cluster.ts').then(({ chooseConfig }) =>
          chooseConfig(ctx, options, this.#project(options)),
        );
        return chosen;
      };
      this.#invocation.exitCode = await handler(ctx, ...([...this.processedArgs, options] as never[]));
    });
  }

  /** Such as "secrets set". */
  #words(): string {
    const words: string[] = [];
    for (let command: Command = this; command.parent !== null; command = command.parent) words.unshift(command.name());
    return words.join(' ');
  }

  /** Only `deploy` and `services check` take the path of a project. `exec --env` is a list of variables. */
  #project({ manifest, env }: Record<string, unknown>): Project {
    const text = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);
    const first = text(this.args[0]);
    return {
      manifest: text(manifest),
      env: text(env),
      ...(['deploy', 'services check'].includes(this.#words()) ? { path: first } : { service: first }),
    };
  }
}

export type Register = (program: CliCommand) => void;

/** `--config` and `--json`, which every command has. */
export function withGlobals(command: CliCommand): CliCommand {
  return command
    .option('--config <file>', 'client or node configuration file (default: $CLAUDECLUSTER_CONFIG)')
    .option('--json', 'print JSON, one document per line (default: text)');
}

/** Adds `--via` to commands that connect to the leader or another node, which may not be reachable from the client. */
export function withVia(command: CliCommand): CliCommand {
  return command.option('--via <node>', 'relay the connection through this voter (default: connect directly)');
}

/** For a group with a default subcommand, which would report a mistyped one as its own surplus argument. */
export function refuseUnknownSubcommand(group: CliCommand): void {
  group.hook('preSubcommand', ({ args: [word] }, subcommand) => {
    if (word === undefined || word.startsWith('-') || word === subcommand.name()) return;
    throw new ClusterError('usage', `unknown command '${group.name()} ${word}'`, {
      wanted: group.commands.map((one) => one.name()).join(', '),
      next: `claudecluster ${group.name()} --help`,
    });
  });
}
