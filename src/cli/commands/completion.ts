/**
 * `claudecluster completion` and the hidden `manual`. They generate the shell completion scripts and claudecluster(8)
 * from the command definitions, so both always match `--help`. The package installs their output.
 */
import type { Command } from 'commander';
import { quoted } from '../../base/shell.ts';
import { exit, exitCodesHelp } from '../../client/exit-codes.ts';
import { ownVersion } from '../../client/own-version.ts';
import { ClusterError } from '../../errors.ts';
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
const wordsAfter = ({ below, options }: CommandInfo): string => [...below, ...options.flatMap(longNames)].join(' ');
const pathOf = ({ path }: CommandInfo): string => quoted(path.join(' '));

/** Shell code for both bash and zsh. It sets `typed` to the command so far and `words` to the candidates. */
function lookUp(commands: CommandInfo[]): string {
  const known = commands.filter(({ path }) => path.length > 0).map(pathOf);
  const cases = commands.map((one) => `    ${pathOf(one)}) words=${quoted(wordsAfter(one))} ;;`);
  return `  for word in "$@"; do
    next="\${typed:+$typed }$word"
    case "$next" in ${known.join('|')}) typed=$next ;; esac
  done
  case "$typed" in
${cases.join('\n')}
  esac`;
}

const bash = (commands: CommandInfo[]): string => `# bash completion for claudecluster
_claudecluster_words() {
  local word next typed= words=
${lookUp(commands)}
  printf '%s' "$words"
}
_claudecluster() {
  local words
  words=$(_claudecluster_words "\${COMP_WORDS[@]:1:COMP_CWORD-1}")
  mapfile -t COMPREPLY < <(compgen -W "$words" -- "\${COMP_WORDS[COMP_CWORD]}")
}
complete -o default -F _claudecluster claudecluster
`;

const zsh = (commands: CommandInfo[]): string => `#compdef claudecluster
_claudecluster_words() {
  local word next typed= words=
${lookUp(commands)}
  print -r -- "$words"
}
_claudecluster() {
  local offered
  offered=$(_claudecluster_words "\${(@)words[2,CURRENT-1]}")
  compadd -- \${=offered} || _files
}
compdef _claudecluster claudecluster
`;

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
  return `# fish completion for claudecluster\n${lines.join('\n')}\n`;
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
