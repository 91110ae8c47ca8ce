/** Finds out which names fit at the cursor. It reads the command definitions, so a new command needs no entry here. */
import type { Argument, Command, Option } from 'commander';

export type NameKind = 'services' | 'nodes';

export interface NamePosition {
  kind: NameKind;
  /** The values of the options so far, by attribute name. */
  options: Record<string, string>;
  /** The first argument, which may select an environment and with it a cluster. */
  firstArgument: string | undefined;
  /** The name is that of `--env`'s service without its suffix. */
  isBaseName: boolean;
}

function kindOfArgument(command: Command, argument: Argument | undefined): NameKind | null {
  const name = argument?.name() ?? '';
  if (['NODE', 'NODES', 'DEAD'].includes(name)) return 'nodes';
  // Keys, webhooks and saved clusters have a NAME too, but only services have environments.
  const hasEnvironments = command.options.some(({ long }) => long === '--env');
  return ['NAME', 'NAME|ID'].includes(name) && hasEnvironments ? 'services' : null;
}

function kindOfOption({ flags }: Option): NameKind | null {
  if (/[<[]nodes?(\.\.\.)?[>\]]/.test(flags)) return 'nodes';
  return /^--service |<service>/.test(flags) ? 'services' : null;
}

/** `jobs shop` means `jobs list shop`. The other groups with a default subcommand refuse such a name. */
const impliedCommand = (command: Command): Command =>
  (command.name() === 'jobs' && command.commands.find((one) => one.name() === 'list')) || command;

/** The scripts start this program only for these commands, and after these options. */
export function takesNames(given: Command): { asArgument: boolean; afterOptions: Option[] } {
  const command = impliedCommand(given);
  return {
    asArgument: command.registeredArguments.some((one) => kindOfArgument(command, one) !== null),
    afterOptions: given.options.filter((one) => kindOfOption(one) !== null),
  };
}

/**
 * Returns null if neither a service nor a node comes next.
 * @param words those before the cursor, without the program
 */
export function namePositionAfter(program: Command, words: string[]): NamePosition | null {
  let command = program;
  let awaitsValue: Option | undefined;
  const operands: string[] = [];
  const options: Record<string, string> = {};
  for (const word of words) {
    if (word === '--') return null;
    if (word.startsWith('--')) {
      const [flag, ...value] = word.split('=');
      const known = [...impliedCommand(command).options, ...program.options];
      const option = known.find(({ long, short }) => flag === long || flag === short);
      if (option && value.length > 0) options[option.attributeName()] = value.join('=');
      awaitsValue = value.length === 0 && (option?.required || option?.optional) ? option : undefined;
    } else if (word.startsWith('-') && word !== '-') {
      awaitsValue = command.options.find(({ short, required }) => word === short && required);
    } else if (awaitsValue) {
      options[awaitsValue.attributeName()] = word;
      if (!awaitsValue.variadic) awaitsValue = undefined;
    } else {
      const below = operands.length === 0 && command.commands.find((one) => one.name() === word);
      if (below) command = below;
      else operands.push(word);
    }
  }
  command = impliedCommand(command);
  const last = command.registeredArguments.at(-1);
  const argument = command.registeredArguments[operands.length] ?? (last?.variadic ? last : undefined);
  const kind = awaitsValue ? kindOfOption(awaitsValue) : kindOfArgument(command, argument);
  return kind && { kind, options, firstArgument: operands[0], isBaseName: kind === 'services' && !awaitsValue };
}
