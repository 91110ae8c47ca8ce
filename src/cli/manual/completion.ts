/** Generates completion scripts. Each script finds the command typed so far and offers its subcommands and options. */
import { quoted } from '../../base/shell.ts';
import type { CommandWords } from './words.ts';

export const shells = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof shells)[number];

export function completionFor(shell: Shell, commands: CommandWords[]): string {
  return { bash, zsh, fish }[shell](commands);
}

const wordsAfter = ({ below, options }: CommandWords): string =>
  [...below, ...options.map(({ long }) => long)].join(' ');
const pathOf = ({ path }: CommandWords): string => quoted(path.join(' '));

/** Shell code for both bash and zsh. It sets `typed` to the command so far and `words` to the candidates. */
function lookUp(commands: CommandWords[]): string {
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

const bash = (commands: CommandWords[]): string => `# bash completion for claudecluster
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

const zsh = (commands: CommandWords[]): string => `#compdef claudecluster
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

function fish(commands: CommandWords[]): string {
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
      ...options
        .filter(({ long }) => long.startsWith('--'))
        .map(({ long, description }) => {
          return `complete -c claudecluster${condition} -l ${long.slice(2)} -d ${quoted(description)}`;
        }),
    ];
  });
  return `# fish completion for claudecluster\n${lines.join('\n')}\n`;
}
