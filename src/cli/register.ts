/**
 * What a command file needs to define its commands. A file registers its definitions and help immediately, and loads
 * large parts of the implementation on demand.
 */
import { Command } from 'commander';
import type { Context } from '../client/context.ts';
import { type ExitCode, exitCodesHelp } from '../client/exit-codes.ts';
import { ClusterError } from '../errors.ts';

/** One run of the command line. */
export interface Invocation {
  ctx: Context;
  exitCode: ExitCode;
}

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
    return this.addHelpText('after', helpFooter).action(async () => {
      const values = [...this.processedArgs, this.optsWithGlobals()] as never[];
      this.#invocation.exitCode = await handler(this.#invocation.ctx, ...values);
    });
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
