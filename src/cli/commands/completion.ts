/**
 * `claudecluster completion` and the hidden `manual`. They generate the shell completion scripts and claudecluster(8)
 * from the command definitions, so both always match `--help`. The package installs their output. For the names of
 * services and nodes, the scripts call ../completion/complete.ts.
 */
import type { Command } from 'commander';
import { quoted } from '../../base/shell.ts';
import { exit, exitCodesHelp } from '../../client/exit-codes.ts';
import { ownVersion } from '../../client/own-version.ts';
import { ClusterError } from '../../errors.ts';
import { takesNames } from '../completion/name-position.ts';
import { type Register, withGlobals } from '../register.ts';

export const register: Register = (program) => {
  withGlobals(program.command('completion'))
    .description('print a shell completion script')
    .argument('<SHELL>', shells.join(', '))
    .examples('source <(claudecluster completion bash)')
    .runs(async (ctx, given: string) => {
      const shell = shells.find((one) => one === given);
      if (shell === undefined)
        throw new ClusterError('usage', `unsupported shell: ${given}`, { wanted: shells.join(', ') });
      await ctx.stdout.write(completionFor(shell, describeCommands(program)));
      return exit.done;
    });
  program
    .command('manual', { hidden: true })
    .description('print claudecluster(8)')
    .runs(async (ctx) => {
      const version = (await ownVersion(ctx.bundle))?.version ?? 'from source';
      await ctx.stdout.write(manPage(describeCommands(program), version, exitCodesHelp));
      return exit.done;
    }, '');
};

export interface CommandInfo {
  /** The command without the program name: ['updates', 'watch']. */
  path: string[];
  /** As in the usage: '<NODE> [options]'. */
  usage: string;
  description: string;
  args: { name: string; description: string }[];
  options: { flags: string; description: string }[];
  /** Names of the subcommands. */
  below: string[];
  /** An argument, or the value of one of these options, is the name of a service or a node. */
  names: { asArgument: boolean; afterOptions: { flags: string }[] };
}

/** Lists the command and all its visible subcommands, in the order of `--help`. */
export function describeCommands(command: Command, path: string[] = []): CommandInfo[] {
  const below = command
    .createHelp()
    .visibleCommands(command)
    .filter((one) => one.name() !== 'help');
  const own: CommandInfo = {
    path,
    usage: command.usage(),
    description: command.description(),
    args: command.registeredArguments.map((one) => ({ name: one.name(), description: describe(one) })),
    options: command
      .createHelp()
      .visibleOptions(command)
      .map((option) => ({ flags: option.flags, description: describe(option) })),
    below: below.map((one) => one.name()),
    names: takesNames(command),
  };
  return [own, ...below.flatMap((one) => describeCommands(one, [...path, one.name()]))];
}

function describe({ description, defaultValue }: { description: string; defaultValue?: unknown }): string {
  const isComplete = defaultValue === undefined || description.includes('(default');
  return isComplete ? description : `${description} (default: ${String(defaultValue)})`;
}

export const shells = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof shells)[number];

export function completionFor(shell: Shell, commands: CommandInfo[]): string {
  return { bash, zsh, fish }[shell](commands);
}

/** An option may have two long names, such as `--host, --node`. */
const longNames = ({ flags }: { flags: string }): string[] => flags.match(/--[\w-]+/g) ?? [];
const pathOf = ({ path }: CommandInfo): string => quoted(path.join(' '));
const listOf = (words: string[]): string => quoted(words.join(' '));

/**
 * A function for both bash and zsh. It takes the word at the cursor and those before it, and prints the candidates. It
 * fails where files fit too.
 */
function candidates(commands: CommandInfo[]): string {
  const known = commands.filter(({ path }) => path.length > 0).map(pathOf);
  const cases = commands.map((one) => {
    const { asArgument, afterOptions } = one.names;
    const variables = [
      `below=${listOf(one.below)} flags=${listOf(one.options.flatMap(longNames))}`,
      ...(asArgument ? ['named=1'] : []),
      ...(afterOptions.length > 0 ? [`naming=${listOf(afterOptions.flatMap(longNames))}`] : []),
    ];
    return `    ${pathOf(one)}) ${variables.join(' ')} ;;`;
  });
  return `_claudecluster_candidates() {
  local current="$1" word next typed= below= flags= named= naming=
  shift
  for word in "$@"; do
    next="\${typed:+$typed }$word"
    case "$next" in ${known.join('|')}) typed=$next ;; esac
  done
  case "$typed" in
${cases.join('\n')}
  esac
  for word in "$@"; do
    case " $naming " in *" \${word:--} "*) named=1 ;; esac
  done
  case "$current" in -*) named= ;; esac
  printf '%s\\n' "$below"
  if [ -n "$named" ] && printf '%s\\0' "$@" | command claudecluster complete 2>/dev/null; then return 0; fi
  printf '%s\\n' "$flags"
  return 1
}`;
}

const bash = (commands: CommandInfo[]): string => `# bash completion for claudecluster
${candidates(commands)}
_claudecluster() {
  local offered current=\${COMP_WORDS[COMP_CWORD]#=}
  if offered=$(_claudecluster_candidates "$current" "\${COMP_WORDS[@]:1:COMP_CWORD-1}"); then
    compopt +o default 2>/dev/null
  fi
  mapfile -t COMPREPLY < <(compgen -W "$offered" -- "$current")
}
complete -o default -F _claudecluster claudecluster
`;

/** The package installs it as the body of `_claudecluster`, which zsh runs at the first Tab. */
const zsh = (commands: CommandInfo[]): string => `#compdef claudecluster
${candidates(commands)}
_claudecluster() {
  local offered
  local -a before=("\${(@Q)words[2,CURRENT-1]}")
  if compset -P 1 '--*='; then before+=("\${IPREFIX%=}"); fi
  if offered=$(_claudecluster_candidates "$PREFIX" "\${before[@]}"); then
    compadd -- \${=offered}
  else
    compadd -- \${=offered} || _files
  fi
}
if [[ $funcstack[1] == _claudecluster ]]; then _claudecluster "$@"; else compdef _claudecluster claudecluster; fi
`;

/** It succeeds if a name fits at the cursor, and leaves the names in a variable. */
const fishNames = `function __claudecluster_find_names
  set -l before (commandline -opc)[2..]
  set -l option (string match -r -- '^--[^=]+=' (commandline -ct))
  if set -q option[1]
    set -a before (string trim -r -c = -- $option)
  else if string match -q -- '-*' (commandline -ct)
    return 1
  end
  set -l names (printf '%s\\0' $before | command claudecluster complete 2>/dev/null); or return 1
  set -g __claudecluster_names "$option"$names
  return 0
end`;

function fish(commands: CommandInfo[]): string {
  const lines = commands.flatMap((one) => {
    const { path, below, options } = one;
    const seen = path.map((word) => `__fish_seen_subcommand_from ${word}`);
    const notYet = below.length > 0 ? [`not __fish_seen_subcommand_from ${below.join(' ')}`] : [];
    const when = [...seen, ...notYet].join('; and ');
    const condition = when === '' ? '' : ` -n ${quoted(when)}`;
    const descriptionOf = (name: string): string =>
      commands.find((each) => each.path.join(' ') === [...path, name].join(' '))?.description ?? '';
    return [
      ...below.map((name) => `complete -c claudecluster -f${condition} -a ${name} -d ${quoted(descriptionOf(name))}`),
      ...options.flatMap((option) =>
        longNames(option).map(
          (name) => `complete -c claudecluster${condition} -l ${name.slice(2)} -d ${quoted(option.description)}`,
        ),
      ),
    ];
  });
  const naming = commands.flatMap(({ path, names }) =>
    names.asArgument || names.afterOptions.length > 0 ? path.slice(0, 1) : [],
  );
  const findNames = `__fish_seen_subcommand_from ${[...new Set(naming)].join(' ')}; and __claudecluster_find_names`;
  lines.push(`complete -c claudecluster -f -n ${quoted(findNames)} -a '$__claudecluster_names'`);
  return `# fish completion for claudecluster\n${fishNames}\n${lines.join('\n')}\n`;
}

/** Escapes text for roff, where a leading dot or quote starts a request and a plain dash is a hyphen. */
const escapeRoff = (words: string): string =>
  words
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^([.'])/gm, '\\&$1');

const overview = [
  'Each host runs one node. Voters keep the cluster state in etcd and elect a leader; workers do not vote.',
  'A service is an application with a claudecluster.yaml. A deployment rolls it out host by host and checks each one.',
  'An update copies a release to the nodes and restarts the voters one at a time, so the cluster keeps its quorum.',
  'Each node runs the new release on trial, and rolls back unless it becomes healthy and the leader commits it.',
  'Run "claudecluster COMMAND --help" for examples.',
];

export function manPage(commands: CommandInfo[], version: string, exitCodes: string): string {
  const [program, ...others] = commands;
  const sections = others.flatMap(({ path, usage, description, args, options }) => [
    `.SS "${escapeRoff(`claudecluster ${path.join(' ')} ${usage}`)}"`,
    escapeRoff(`${description[0]?.toUpperCase()}${description.slice(1)}.`),
    ...args.flatMap(({ name, description: what }) => entry(name, what)),
    ...options.flatMap(({ flags, description: what }) => ['.TP', `.B ${escapeRoff(flags)}`, escapeRoff(what)]),
  ]);
  return `${[
    `.TH CLAUDECLUSTER 8 "" "claudecluster ${version}" "System administration"`,
    '.SH NAME',
    `claudecluster \\- ${escapeRoff('deploy applications to a self-updating cluster')}`,
    '.SH SYNOPSIS',
    '.B claudecluster',
    escapeRoff('COMMAND [options]'),
    '.SH DESCRIPTION',
    escapeRoff(`${program?.description ?? ''}.`),
    ...overview.map(escapeRoff),
    '.SH COMMANDS',
    ...sections,
    '.SH EXIT STATUS',
    '.nf',
    escapeRoff(exitCodes.trim()),
    '.fi',
    '.SH FILES',
    ...entry('claudecluster.yaml', 'manifest of a service, in the deployed directory'),
    ...entry('/etc/claudecluster/services/NAME.env', 'environment variables of a service on this host'),
    ...entry('/etc/claudecluster/config.yaml', "configuration of this host's node"),
    ...entry('/etc/claudecluster/defaults.yaml', 'initial node settings, applied by init and join'),
    ...entry('/etc/claudecluster/operator/', "root's client configuration and operator certificate"),
    ...entry('/var/lib/claudecluster/', "releases and trial state; the daemon's data is in node/"),
    ...entry('/usr/share/doc/claudecluster/', 'the manual, which begins with README.md, and examples in contrib/'),
    '.SH SEE ALSO',
    escapeRoff('systemctl(1), journalctl(1), etcdctl(1)'),
  ].join('\n')}\n`;
}

const entry = (name: string, what: string): string[] => ['.TP', `.I ${escapeRoff(name)}`, escapeRoff(what)];
