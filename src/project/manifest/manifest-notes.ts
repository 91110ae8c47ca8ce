/** Points out what a valid manifest probably does not do as its author expects. */

import { enginesOf, packagesOf } from '../../services/databases.ts';
import { expandArgv, findScript } from '../../services/expand.ts';
import { hasPort } from '../../services/spec.ts';
import { notesOnConnectionVariables } from './connection-variables.ts';
import { namesText, visible } from './field-types.ts';
import { type Command, commandsOf, type Manifest } from './manifest.ts';

/** A password hash such as $2b$10$ABC has no references. */
const reference = /^(?!\$(?:\d|argon|scrypt|pbkdf|apr1|y\$)).*?\$(?:\{[A-Za-z_]\w*\}|[A-Z_][A-Z0-9_]+\b)/s;

function notesOnValues(field: string, env: Record<string, string>): string[] {
  const names = Object.keys(env).filter((name) => reference.test(env[name] ?? ''));
  const [first] = names;
  if (first === undefined) return [];
  const value = env[first] ?? '';
  const written = visible(/^[\w$./-]+(:[\w$./-]+)*$/.test(value) ? value : JSON.stringify(value), 200);
  const subject = names.length === 1 ? `The value of ${first} stays` : `The values of ${namesText(names)} stay`;
  return [`${subject} as typed in \`${field}\`. To expand variables, write \`${first}: {expand: ${written}}\`.`];
}

function notesOnCommand({ field, argv, variables }: Command, { requires }: Manifest): string[] {
  const script = argv[findScript(argv)];
  if (script === undefined) {
    const options = argv.find((word) => /^\$\{?\w*(OPTS|OPTIONS|ARGS|FLAGS)\}?$/.test(word));
    const remedy = 'To split it into words, write [sh, -c, "exec …"]';
    return options === undefined
      ? []
      : [`\`${field}\` passes ${options} as one argument, even if it is empty. ${remedy}.`];
  }
  // Names such as awk's $NF do not count.
  const known = [...variables, ...requires, 'PORT', 'HOME'];
  const mentioned = [...new Set(script.match(/(?<=\$\{?)\w+/g))];
  const expanded = (env: Record<string, string>): string => String(expandArgv(argv, env, { expandsInQuotes: true }));
  const quoted = mentioned
    .filter((name) => known.includes(name) || /^[A-Z]+_[A-Z_]+$/.test(name))
    .slice(0, 50)
    .find((name) => expanded({ [name]: '' }) !== expanded({}));
  return quoted === undefined
    ? []
    : [`The script of \`${field}\` has $${quoted} in single quotes, where a shell expands nothing. Use double quotes.`];
}

/** Returns the port that a command names, unless it also uses $PORT. */
export function portNamedInRun(run: string[]): number | undefined {
  const line = run.join(' ');
  const [, port] = /(?:\bPORT=|--port[= ]|(?:localhost|\d\.\d+\.\d+\.\d+):)(\d{2,5})\b/.exec(line) ?? [];
  return port === undefined || /\$\{?PORT\b/.test(line) ? undefined : Number(port);
}

const imagePortsOf = ({ publishedPorts = [] }: Manifest): number[] => publishedPorts.map(({ image }) => image);

function notesOnPort(manifest: Manifest): string[] {
  const port = portNamedInRun(manifest.run);
  if (port === undefined) return [];
  const { network } = manifest;
  if (network !== undefined) {
    const remedy = `If it listens there, write \`port: ${port}\` under \`image\``;
    const isListed = [network.port, ...imagePortsOf(manifest), ...(network.hostPorts ?? [])].includes(port);
    return isListed ? [] : [`\`run\` names port ${port}, but \`image.port\` is ${network.port}. ${remedy}.`];
  }
  // The image may expose that port, which shows only when it is packed.
  if (manifest.domain === undefined || manifest.port !== null || manifest.imageDefaults?.includes('port')) return [];
  return [`\`run\` names port ${port}, but the host chooses the port. If it listens there, write $PORT instead.`];
}

function notesOnImage(manifest: Manifest): string[] {
  if (manifest.image === undefined) return [];
  const notes: string[] = [];
  if (manifest.run.length === 0)
    notes.push(
      "The image's own command does not run, because the manifest has no `port`, `domain` or `health`. To run it, add `web: {}` to `processes`.",
    );
  else if (
    manifest.network !== undefined &&
    !hasPort(manifest) &&
    !imagePortsOf(manifest).includes(manifest.network.port)
  )
    notes.push(
      `Nothing can reach port ${manifest.network.port} of the image, and no check tries it. To serve it, add \`domain\`, \`internal: true\` or a top-level \`port\`.`,
    );
  const ofDatabases = packagesOf(enginesOf(manifest));
  if (manifest.packages?.some((name) => !ofDatabases.includes(name)))
    notes.push('The image does not see the `packages` of its hosts. Install what it needs in its Dockerfile.');
  return notes;
}

export const notesOnManifest = (manifest: Manifest): string[] => [
  ...notesOnPort(manifest),
  ...notesOnImage(manifest),
  ...notesOnConnectionVariables(manifest),
  ...notesOnValues('env', manifest.env),
  ...Object.entries({ web: manifest.web, ...manifest.processes }).flatMap(([name, own]) =>
    notesOnValues(`processes.${name}.env`, own?.env ?? {}),
  ),
  ...commandsOf(manifest).flatMap((command) => notesOnCommand(command, manifest)),
];

/** `sh -e` goes on after `a && b` if a fails, unless that is the last line. */
export function notesOnScript(script: string, field = 'build'): string[] {
  const lines = script
    .replace(/(\\|&&|\|)[ \t]*\n\s*/g, (_, end: string) => (end === '\\' ? ' ' : `${end} `))
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /^[^#]/.test(line));
  const isList = (line: string): boolean =>
    line.replace(/"[^"]*"|'[^']*'/g, '').includes('&&') && !/^((if|elif|while|until|test) |[[(!])|\|\|/.test(line);
  const unchecked = lines.slice(0, -1).find(isList);
  return unchecked === undefined
    ? []
    : [
        `\`${field}\` continues if the start of "${visible(unchecked)}" fails. Write each command on a line of its own.`,
      ];
}
