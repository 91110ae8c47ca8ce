/**
 * Helpers for command files. A file registers its definitions and help immediately, and loads the implementation on
 * demand.
 */
import type { Command } from 'commander';
import type { Context, GlobalOptions } from '../client/context.ts';
import type { ExitCode } from '../client/exit-codes.ts';
import { ClusterError } from '../errors.ts';

/** Runs a command and keeps its exit code. */
type Run = (body: Promise<ExitCode>) => Promise<void>;

export interface Registration {
  program: Command;
  ctx: Context;
  run: Run;
}
export type Register = (registration: Registration) => void;

/** `--config` and `--json`, which every command has. */
export function withGlobals(command: Command): Command {
  return command
    .option('--config <file>', 'client or node configuration file (default: $CLAUDECLUSTER_CONFIG)')
    .option('--json', 'print JSON, one document per line (default: text)');
}

/** Adds `--via` to commands that connect to the leader or another node, which may not be reachable from the client. */
export function withVia(command: Command): Command {
  return command.option('--via <node>', 'relay the connection through this voter (default: connect directly)');
}

/** For a group with a default subcommand, which would report a mistyped one as its own surplus argument. */
export function refuseUnknownSubcommand(group: Command): void {
  group.hook('preSubcommand', ({ args: [word] }, subcommand) => {
    if (word === undefined || word.startsWith('-') || word === subcommand.name()) return;
    throw new ClusterError('usage', `unknown command '${group.name()} ${word}'`, {
      wanted: group.commands.map((one) => one.name()).join(', '),
      next: `claudecluster ${group.name()} --help`,
    });
  });
}

export function examples(...lines: string[]): string {
  return `\nExamples:\n${lines.map((text) => `  ${text}`).join('\n')}`;
}

/** Returns the command's options, merged with the global ones. */
export function optionsOf<T extends object = object>(command: Command): T & GlobalOptions {
  return command.optsWithGlobals() as T & GlobalOptions;
}
