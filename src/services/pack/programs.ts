/** Checks the programs that a manifest starts, in the copy of the project. */
import { chmodSync, existsSync, lstatSync, realpathSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { findScript } from '../spec.ts';
import { readBinaryTarget, runsOn, targetText } from './binary-target.ts';
import { visible } from './field-types.ts';
import { ignoreFile } from './ignore-rules.ts';
import { commandsOf, type Manifest } from './manifest.ts';
import { readProjectFile } from './project.ts';
import { describeHosts, type Host } from './target-nodes.ts';

/** npm and an activated virtual environment put these on the PATH. A host does not. */
export const programDirectories = ['node_modules/.bin', '.venv/bin', 'venv/bin'];

/** Makes them executable, because zip files and Windows lose that mode. Returns notes. Throws ClusterError 'release-invalid'. */
export function preparePrograms(release: string, manifest: Manifest, hosts: Host[]): string[] {
  const setsPath = (manifest.env.PATH ?? manifest.expand?.PATH) !== undefined;
  return commandsOf(manifest).flatMap(([field, argv]) => {
    const [program = ''] = argv;
    prepareProgram(release, field, program);
    for (const started of programsIn(argv)) checkTarget(release, field, started, hosts);
    return setsPath ? [] : notesOnPath(release, field, program);
  });
}

const cannotRun = (field: string, program: string, detail: ClusterError['detail']): ClusterError =>
  new ClusterError('release-invalid', `${field}: ${visible(program)} cannot run`, detail);

const isRelative = (program: string): boolean => /^[^/$][^$]*$/.test(program) && program.includes('/');

/** Returns null if the path leads to no file of the release. A link may lead to a program of the host. */
function fileIn(release: string, program: string): string | null {
  const path = join(release, program);
  return existsSync(path) && realpathSync.native(path).startsWith(`${release}/`) && statSync(path).isFile()
    ? path
    : null;
}

function prepareProgram(release: string, field: string, program: string): void {
  if (!isRelative(program)) return;
  const path = join(release, program);
  const stats = path.startsWith(`${release}/`) ? lstatSync(path, { throwIfNoEntry: false }) : undefined;
  if (stats === undefined || stats.isDirectory()) {
    const next = `build it first, and check ${ignoreFile} and \`data\``;
    throw cannotRun(field, program, { seen: 'the release has no such file', next });
  }
  if (fileIn(release, program) === null) return;
  if (/^#![^\n]*\r\n/.test(readProjectFile(release, program)))
    throw cannotRun(field, program, { seen: 'its first line ends with CRLF', next: 'save it with Unix line endings' });
  chmodSync(path, 0o555);
}

/** The programs that a command certainly starts, also through `env` or a script without conditions. */
function programsIn(argv: string[]): string[] {
  const script = argv[findScript(argv)];
  const isPlain = !/\b(if|case|cd|test|uname)\b|\|\||[[(]/.test(script ?? '');
  const commands = script === undefined ? [argv] : script.split(/[;&|\n]+/).map((one) => one.trim().split(/\s+/));
  const isProgram = (word: string): boolean => !/^(exec|env|nice)$/.test(basename(word)) && !/^\w+=/.test(word);
  return isPlain ? commands.flatMap((words) => words.find(isProgram) ?? []) : [];
}

function checkTarget(release: string, field: string, program: string, hosts: Host[]): void {
  const file = isRelative(program) ? fileIn(release, program) : null;
  const target = file === null ? null : readBinaryTarget(file);
  if (target === null) return;
  const unable = hosts.filter(({ arch }) => !runsOn(target, arch));
  if (runsOn(target, undefined) && unable.length === 0) return;
  const isMixed = unable.length < hosts.length;
  throw cannotRun(field, program, {
    seen: `a program for ${targetText(target)}`,
    wanted: `a program for ${describeHosts(unable, ({ arch }) => `Linux ${arch}`) || 'Linux'}`,
    next: isMixed ? 'limit `hosts` to one architecture' : 'build it for the hosts, for example in CI or in a container',
  });
}

function notesOnPath(release: string, field: string, program: string): string[] {
  if (program === '' || program.includes('/')) return [];
  const own = [...programDirectories, '.']
    .map((bin) => `${bin}/${program}`)
    .find((path) => existsSync(join(release, path)) && statSync(join(release, path)).isFile());
  return own === undefined
    ? []
    : [`\`${field}\` starts the host's ${visible(program)}. For the one in the release, write ${visible(own)}.`];
}
