/** Checks the programs that a manifest starts. */
import { posix } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { findScript } from '../../services/expand.ts';
import { startDirectory } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { commandsOf, type Manifest } from '../manifest/manifest.ts';
import { runsOn, targetText } from './binary-target.ts';
import { filesOfCommand, filesOfScript } from './command-files.ts';
import { type Draft, type DraftEntry, everyPath, follow, isFile } from './draft.ts';
import { ignoreFile } from './ignore-rules.ts';
import { describeHosts, type Host } from './target-nodes.ts';

/** npm and an activated virtual environment put these on the PATH. A host does not. */
export const programDirectories = ['node_modules/.bin', '.venv/bin', 'venv/bin'];

/** Makes them executable, because zip files and Windows lose that mode. Returns notes. Throws ClusterError 'release-invalid'. */
export function preparePrograms(draft: Draft, manifest: Manifest, hosts: Host[]): string[] {
  const home = startDirectory(manifest);
  const fromTop = (program: string): string => (home !== '' && isRelative(program) ? `${home}/${program}` : program);
  return commandsOf(manifest).flatMap(({ field, argv, variables }) => {
    const [program = ''] = argv;
    prepareProgram(draft, field, fromTop(program), manifest.built !== undefined);
    for (const started of programsIn(argv)) checkTarget(draft, field, fromTop(started), hosts);
    return [
      ...checkBuiltScripts(draft, manifest, field, argv),
      ...(variables.includes('PATH') ? [] : notesOnPath(draft, field, program, fromTop)),
    ];
  });
}

const cannotRun = (field: string, program: string, detail: ClusterError['detail']): ClusterError =>
  new ClusterError('release-invalid', `${field}: ${visible(program)} cannot run`, detail);

const isRelative = (program: string): boolean => /^[^/$][^$]*$/.test(program) && program.includes('/');

/** Returns null if the path leads to no file of the release. A link may lead to a program of the host. */
function fileIn(draft: Draft, program: string): DraftEntry | null {
  const found = follow(draft, posix.normalize(program));
  return found !== null && found !== 'host' && isFile(found) ? found : null;
}

/** Returns the end of a sentence that names the files which could be meant, or ''. They start at `home`. */
function butSimilar({ entries, lookedUp }: Draft, path: string, home = ''): string {
  lookedUp?.add(everyPath);
  const nameOf = (file: string): string => posix.parse(file).name.toLowerCase();
  const rankOf = (file: string): number => {
    if (nameOf(file) === nameOf(path)) return /\.tsx?$/.test(file) ? 2 : 3;
    const isOfKind = [posix.extname(path), ...(posix.extname(path) ? [] : ['.js'])].includes(posix.extname(file));
    const isBeside = path.includes('/') && posix.dirname(file) === posix.dirname(path);
    return Number(isOfKind && (isBeside || /^(main|index|server|app)$/.test(nameOf(file))));
  };
  const similar = [...entries.values()]
    .filter((entry) => isFile(entry) && !/(^|\/)(node_modules|\.?venv|vendor|\.claudecluster[^/]*)\//.test(entry.path))
    .map((entry) => ({ file: entry.path, rank: rankOf(entry.path) }))
    .filter(({ file, rank }) => rank > 0 && !/\.(html|css|json|md|map)$/.test(file))
    .sort((one, two) => two.rank - one.rank || one.file.length - two.file.length)
    .slice(0, 3)
    .map(({ file }) => visible(posix.relative(`/${home}`, `/${file}`), 100));
  return similar.length === 0 ? '' : `, but it has ${namesText(similar)}`;
}

/** Checks the files that a command passes to an interpreter, because nobody else sees a build's output. Returns notes. */
function checkBuiltScripts(draft: Draft, manifest: Manifest, field: string, argv: string[]): string[] {
  if (manifest.built === undefined || manifest.unit !== undefined) return [];
  const home = startDirectory(manifest);
  const script = argv[findScript(argv)];
  const changing = [...(manifest.data ?? []).map((dir) => posix.join(home, dir)), ...(manifest.writable ?? [])];
  const mayExist = (path: string): boolean =>
    path.includes('*') || follow(draft, path) !== null || changing.some((dir) => `${path}/`.startsWith(`${dir}/`));
  const missing = (script === undefined ? filesOfCommand(argv) : filesOfScript(script)).find(
    ({ kind, spellings }) => kind === 'script' && !spellings.some((path) => mayExist(posix.join(home, path))),
  );
  if (missing === undefined) return [];
  const similar = butSimilar(draft, posix.join(home, missing.path), home);
  const seen = `the release has no such file after the build${similar}`;
  // A loader, a shell or a program of the project may find the file elsewhere, and a service works without its jobs.
  const isCertain =
    field === 'run' && /^(node|java|(.*\/)?python[\d.]*)$/.test(argv[0] ?? '') && !('NODE_OPTIONS' in manifest.env);
  if (!isCertain || similar === '') return [`\`${field}\` starts ${visible(missing.path, 200)}: ${seen}.`];
  const next = `correct the path in \`run\`, or let \`build\` make that file, and check ${ignoreFile}`;
  throw cannotRun(field, missing.path, { seen, next });
}

function prepareProgram(draft: Draft, field: string, program: string, isBuilt: boolean): void {
  if (!isRelative(program)) return;
  const path = posix.normalize(program);
  const parent = follow(draft, posix.dirname(path));
  if (parent === 'host') return;
  const entry = parent === null ? undefined : draft.entries.get(posix.join(parent.path, posix.basename(path)));
  if (entry === undefined || entry.kind === 'directory' || path.endsWith('/')) {
    const next = `${isBuilt ? 'let `build` make it, inside any `buildOutput`' : 'build it first'}, and check ${ignoreFile} and \`data\``;
    throw cannotRun(field, program, { seen: `the release has no such file${butSimilar(draft, path)}`, next });
  }
  const file = fileIn(draft, program);
  if (file === null) return;
  if (file.traits?.script === 'crlf')
    throw cannotRun(field, program, { seen: 'its first line ends with CRLF', next: 'save it with Unix line endings' });
  file.kind = 'executable';
}

/** The programs that a command certainly starts, also through `env` or a script without conditions. */
function programsIn(argv: string[]): string[] {
  const script = argv[findScript(argv)];
  const isPlain = !/\b(if|case|cd|test|uname)\b|\|\||[[(]/.test(script ?? '');
  const commands = script === undefined ? [argv] : script.split(/[;&|\n]+/).map((one) => one.trim().split(/\s+/));
  const isProgram = (word: string): boolean => !/^(exec|env|nice)$/.test(posix.basename(word)) && !/^\w+=/.test(word);
  return isPlain ? commands.flatMap((words) => words.find(isProgram) ?? []) : [];
}

function checkTarget(draft: Draft, field: string, program: string, hosts: Host[]): void {
  const target = isRelative(program) ? fileIn(draft, program)?.traits?.target : undefined;
  if (target === undefined) return;
  const unable = hosts.filter(({ arch }) => !runsOn(target, arch));
  if (runsOn(target, undefined) && unable.length === 0) return;
  const isMixed = unable.length < hosts.length;
  throw cannotRun(field, program, {
    seen: `a program for ${targetText(target)}`,
    wanted: `a program for ${describeHosts(unable, ({ arch }) => `Linux ${arch}`) || 'Linux'}`,
    next: isMixed ? 'limit `hosts` to one architecture' : 'build it for the hosts, for example in CI or in a container',
  });
}

function notesOnPath(draft: Draft, field: string, program: string, fromTop: (path: string) => string): string[] {
  if (program === '' || program.includes('/')) return [];
  const own = [...programDirectories, '.']
    .map((bin) => `${bin}/${program}`)
    .find((path) => follow(draft, fromTop(path)) === 'host' || fileIn(draft, fromTop(path)) !== null);
  return own === undefined
    ? []
    : [`\`${field}\` starts the host's ${visible(program)}. For the one in the release, write ${visible(own)}.`];
}
