/** Describes all commands as plain data. Completions and the man page are generated from it, so they match `--help`. */
import type { Command } from 'commander';

export interface CommandWords {
  /** The command without the program name: ['updates', 'watch']. */
  path: string[];
  /** As in the usage: '<NODE> [options]'. */
  usage: string;
  description: string;
  args: { name: string; description: string }[];
  options: { long: string; flags: string; description: string }[];
  /** Names of the subcommands. */
  below: string[];
}

/** Lists the command and all its visible subcommands, in the order of `--help`. */
export function wordsOf(command: Command, path: string[] = []): CommandWords[] {
  const below = command
    .createHelp()
    .visibleCommands(command)
    .filter((one) => one.name() !== 'help');
  const own: CommandWords = {
    path,
    usage: command.usage(),
    description: command.description(),
    args: command.registeredArguments.map((one) => ({ name: one.name(), description: describe(one) })),
    options: command
      .createHelp()
      .visibleOptions(command)
      .map((option) => ({ long: option.long ?? option.flags, flags: option.flags, description: describe(option) })),
    below: below.map((one) => one.name()),
  };
  return [own, ...below.flatMap((one) => wordsOf(one, [...path, one.name()]))];
}

function describe({ description, defaultValue }: { description: string; defaultValue?: unknown }): string {
  const isSaid = defaultValue === undefined || description.includes('(default');
  return isSaid ? description : `${description} (default: ${String(defaultValue)})`;
}
