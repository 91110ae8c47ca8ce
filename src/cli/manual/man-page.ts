/** Generates the man page claudecluster(8) in roff. */
import type { CommandWords } from './words.ts';

/** Escapes text for roff, where a leading dot or quote starts a request and a plain dash is a hyphen. */
const text = (words: string): string =>
  words
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^([.'])/gm, '\\&$1');

const overview = [
  'Each host runs one node. Voters keep the cluster state in etcd and elect a leader; workers do not vote.',
  'An update copies a release to the nodes and restarts the voters one at a time, so the cluster keeps its quorum.',
  'Each node runs the new release on trial, and rolls back unless it becomes healthy and the leader commits it.',
  'Run "claudecluster COMMAND --help" for examples.',
];

export function manPage(commands: CommandWords[], version: string, exitCodes: string): string {
  const [program, ...others] = commands;
  const sections = others.flatMap(({ path, usage, description, args, options }) => [
    `.SS "${text(`claudecluster ${path.join(' ')} ${usage}`)}"`,
    text(`${description[0]?.toUpperCase()}${description.slice(1)}.`),
    ...args.flatMap(({ name, description: what }) => entry(name, what)),
    ...options.flatMap(({ flags, description: what }) => ['.TP', `.B ${text(flags)}`, text(what)]),
  ]);
  return `${[
    `.TH CLAUDECLUSTER 8 "" "claudecluster ${version}" "System administration"`,
    '.SH NAME',
    `claudecluster \\- ${text('run and update a self-updating cluster')}`,
    '.SH SYNOPSIS',
    '.B claudecluster',
    text('COMMAND [options]'),
    '.SH DESCRIPTION',
    text(`${program?.description ?? ''}.`),
    ...overview.map(text),
    '.SH COMMANDS',
    ...sections,
    '.SH EXIT STATUS',
    '.nf',
    text(exitCodes.trim()),
    '.fi',
    '.SH FILES',
    ...entry('/etc/claudecluster/config.yaml', "configuration of this host's node"),
    ...entry('/etc/claudecluster/defaults.yaml', 'initial node settings, applied by init and join'),
    ...entry('/etc/claudecluster/operator/', "root's client configuration and operator certificate"),
    ...entry('/var/lib/claudecluster/', "releases and trial state; the daemon's data is in node/"),
    '.SH SEE ALSO',
    text('systemctl(1), journalctl(1), etcdctl(1)'),
  ].join('\n')}\n`;
}

const entry = (name: string, what: string): string[] => ['.TP', `.I ${text(name)}`, text(what)];
