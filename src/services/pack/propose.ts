/** Proposes a manifest for a project that has none. It writes nothing. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { Document, isPair, isSeq, visit } from 'yaml';
import { isPartName, isServiceName, partNameRule } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { findPasteArtifact } from '../../base/user-text.ts';
import { processesMax } from '../../release/service-spec.ts';
import { detectFramework, type Framework } from './frameworks.ts';
import { readPackageJson, readProjectFile, readStart } from './project.ts';
import { commandOf, resolveScripts } from './propose-command.ts';
import { findTraits } from './traits.ts';
import { looksExecutable } from './windows-modes.ts';

export interface Proposal {
  /** The content of claudecluster.yaml. */
  text: string;
  /** The file or the framework that the command comes from. */
  source: string;
  /** Sentences for the user. */
  notes: string[];
}

interface Guess {
  source: string;
  /** The command of `web`, for a shell. It is absent if a Procfile has only other processes. */
  line?: string | undefined;
  /** Default: true for a known server, and if the command or its files mention PORT. */
  listens?: true;
}

type Fields = Record<string, unknown>;

/** Returns null if nothing in `dir` says how the application starts. Throws errno errors. */
export function proposeManifest(dir: string): Proposal | null {
  if (!statSync(dir).isDirectory()) return null;
  const procfile = readProcfile(dir);
  const { web: webLine, release: releaseLine = '', ...otherLines } = Object.fromEntries(procfile.lines);
  const others = Object.entries(otherLines).map(([name, line]) => proposeProcess(dir, name, line));
  const declared: Guess | null =
    webLine !== undefined || others.length > 0
      ? { source: 'Procfile', line: webLine, listens: true }
      : fromStartScript(dir);
  // A worker shares its project with a server, but none of the server's settings.
  const hasNoWeb = declared !== null && declared.line === undefined;
  const framework = hasNoWeb ? null : detectFramework(dir, resolveScripts(dir, declared?.line ?? '').line);
  const guess =
    (framework?.isBuildOutput ? null : declared) ??
    fromFramework(framework) ??
    fromMainFile(dir) ??
    fromPyproject(dir) ??
    fromExecutable(dir);
  if (guess === null) return null;
  const web = hasNoWeb ? null : splitLine(dir, guess.line ?? '');
  const { PORT, ...variables } = web?.variables ?? {};
  const release = resolveScripts(dir, releaseLine);
  const port = web === null ? undefined : findPort(dir, web.line, framework?.port ?? (guess.listens && 3000));
  const { health, env: defaults, stopSignal, ...settings } = framework?.fields ?? {};
  // Other processes would inherit these from the top level.
  const own = present({ env: others.length > 0 ? variables : undefined, stopSignal });
  const isApart = others.length > 0 && Object.keys(own).length > 0;
  const fields = present({
    name: proposeName(dir),
    run: web?.run,
    port,
    health,
    env: { ...(defaults ?? {}), ...(isApart ? {} : variables) },
    stopSignal: isApart ? undefined : stopSignal,
    ...settings,
    releaseCommand: release.line === '' ? undefined : commandOf(dir, release.line),
    processes: Object.fromEntries([...(isApart ? [['web', own]] : []), ...others.map(({ entry }) => entry)]),
  });
  const document = new Document(fields);
  visit(document, {
    Collection(_, node, path) {
      const key = path.filter(isPair).map((pair) => String(pair.key))[0];
      node.flow = isSeq(node) || (key !== undefined && key !== 'env' && key !== 'processes');
    },
  });
  const hints = web === null ? [] : [port ? '' : '# port: 3000\n', health ? '' : '# health: /healthz\n'];
  const notes = [procfile, web, ...others, release, framework].flatMap((part) => part?.notes ?? []);
  return {
    source: guess.source,
    text: document.toString({ lineWidth: 0, flowCollectionPadding: false }) + hints.join(''),
    notes: [...new Set(notes)].filter((note) => release.line === '' || !note.includes('releaseCommand')),
  };
}

/** Leaves out the fields that are undefined or have no entries. */
const present = (fields: Fields): Fields =>
  Object.fromEntries(
    Object.entries(fields).filter(([, value]) =>
      isRecord(value) ? Object.keys(value).length > 0 : value !== undefined,
    ),
  );

interface SplitLine {
  /** The whole line, with the scripts of package.json in place. */
  line: string;
  run: string | string[];
  variables: Record<string, string>;
  notes: string[];
}

/** Variables before a single command belong in `env`. */
function splitLine(dir: string, written: string): SplitLine {
  const { line, notes } = resolveScripts(dir, written);
  const [, assignments = '', command = line] = /^((?:\w+=[\w./:@,=-]* +)+)([^;&|=\s][^;&|]*)$/.exec(line) ?? [];
  const pairs = [...assignments.matchAll(/(\w+)=(\S*)/g)].map(([, name = '', value = '']) => [name, value]);
  return { line, run: commandOf(dir, command), variables: Object.fromEntries(pairs), notes };
}

function proposeProcess(dir: string, name: string, written: string): { entry: [string, unknown]; notes: string[] } {
  const { line, run, variables, notes } = splitLine(dir, written);
  // On several hosts, a scheduler would start each of its jobs several times.
  const isScheduler =
    /(^|[-_])(clock|scheduler|cron)$|^(celery[-_]?)?beat$/.test(name) ||
    /\bcelery\b.* (beat|--beat|-B)( |$)/.test(line);
  const settings = present({ env: variables, singleton: isScheduler || undefined });
  const note = `${name} looks like a scheduler, so it is a singleton, which runs on only one host.`;
  return {
    entry: [name, Object.keys(settings).length > 0 ? { run, ...settings } : run],
    notes: isScheduler ? [...notes, note] : notes,
  };
}

/** `PORT || 80`, `parseInt(env.PORT, 10) ?? 80`, `get("PORT", 80)` or `listen(80)`. */
const portInCode =
  /\bPORT(?:["'\]]*(?:, ?10)?\)?\s*(?:\|\||\?\?|:-)|["'],(?! ?10\)))\s*["']?(\d{2,5})\b|\.listen\(\s*(\d{2,5})\b/;

/** Prefers a port that the command or its script names. Returns undefined if nothing suggests that it listens. */
function findPort(dir: string, line: string, usual: number | undefined): number | undefined {
  const texts = [
    line,
    ...line.split(/\s+/).flatMap((word) => [word, `${word}.js`].map((file) => readProjectFile(dir, file))),
  ];
  const inLine = /(?:\bPORT=|(?:--port|\s-p)[= ]|(?:--bind|\s-b)[= ]\S*:)(\d{2,5})\b/.exec(line)?.[1];
  const inCode = portInCode.exec(texts.join('\n'));
  const named = Number(inLine ?? inCode?.[1] ?? inCode?.[2]);
  if (named > 0 && named < 65_536) return named;
  return usual ?? (texts.some((text) => /\bPORT\b/.test(text)) ? 3000 : undefined);
}

function proposeName(dir: string): string {
  const pythonName = /^\s*name\s*=\s*["']([^"']+)/m.exec(pyprojectTable(dir, ''))?.[1];
  return [readPackageJson(dir)?.name, pythonName, resolve(dir)].map(asServiceName).find(isServiceName) ?? 'app';
}

function asServiceName(text = ''): string {
  return basename(text)
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '-')
    .replace(/^[^a-z]+/, '')
    .slice(0, 27)
    .replace(/-$/, '');
}

const firstPresent = (dir: string, paths: string[]): string | undefined =>
  paths.find((path) => path !== '' && existsSync(join(dir, path)));

/** Returns the commands by the names of their processes, and a note for each line that cannot be used. */
function readProcfile(dir: string): { lines: Map<string, string>; notes: string[] } {
  const lines = new Map<string, string>();
  const problemOf = (name: string, line: string): string | null => {
    if (line === '') return 'it does not have the form `name: command`';
    if (!isPartName(name) || name === 'run') return `the name of a process has ${partNameRule}, and is not "run"`;
    if (lines.has(name)) return `an earlier line defines ${name}`;
    // Heroku does not start these by default. They would exit at once, and fail the trial.
    if (/^(console|shell|rake)$/.test(name)) return 'start such a command with `claudecluster run`';
    const others = [...lines.keys(), name].filter((one) => one !== 'web' && one !== 'release');
    return others.length > processesMax ? `a service has at most ${processesMax} processes beside web` : null;
  };
  const text = readProjectFile(dir, 'Procfile');
  const artifact = text.trim() === '' ? null : findPasteArtifact(text);
  const notes = artifact === null ? [] : [`In the Procfile, ${artifact}.`];
  for (const [index, row] of text.split(/\r\n?|\n/).entries()) {
    if (/^\s*(#|$)/.test(row)) continue;
    const [, type = '', line = ''] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(row.trim()) ?? [];
    const problem = problemOf(type.toLowerCase(), line);
    if (problem === null) lines.set(type.toLowerCase(), line);
    else if (notes.length < 20) notes.push(`The proposal leaves out line ${index + 1} of the Procfile: ${problem}.`);
  }
  return { lines, notes };
}

const fromStartScript = (dir: string): Guess | null =>
  readPackageJson(dir)?.scripts?.start?.trim() ? { source: 'package.json', line: 'npm start' } : null;

const fromFramework = (framework: Framework | null): Guess | null =>
  framework?.start === undefined ? null : { source: `the files of ${framework.name}`, line: framework.start };

function fromMainFile(dir: string): Guess | null {
  const project = readPackageJson(dir);
  const main = project && firstPresent(dir, ['server.js', project.main ?? '', 'index.js', 'app.js']);
  return main ? { source: 'package.json', line: `node ${main}` } : null;
}

/** The text of `[project<suffix>]`, or of Poetry's table. */
function pyprojectTable(dir: string, suffix: string): string {
  const tables = readProjectFile(dir, 'pyproject.toml').split(/^\[/m);
  return tables.find((table) => ['project', 'tool.poetry'].some((name) => table.startsWith(`${name}${suffix}]`))) ?? '';
}

function fromPyproject(dir: string): Guess | null {
  const source = 'pyproject.toml';
  if (!existsSync(join(dir, source))) return null;
  const script = /^\s*["']?([\w.-]+)["']?\s*=/m.exec(pyprojectTable(dir, '.scripts'))?.[1];
  const installed = script && firstPresent(dir, [`.venv/bin/${script}`, `venv/bin/${script}`]);
  const main = firstPresent(dir, ['server.py', 'app.py', 'main.py']);
  const line = installed ?? (main && `python3 ${main}`) ?? (script && `.venv/bin/${script}`);
  return line === undefined ? null : { source, line };
}

function fromExecutable(dir: string): Guess | null {
  const files = readdirSync(dir, { withFileTypes: true }).filter(
    (entry) => entry.isFile() && !entry.name.startsWith('.'),
  );
  const isExecutable = (name: string): boolean =>
    process.platform === 'win32'
      ? looksExecutable(findTraits(name, readStart(join(dir, name), 1024)))
      : (statSync(join(dir, name)).mode & 0o100) !== 0;
  const [only, ...others] = files.map(({ name }) => name).filter(isExecutable);
  if (only === undefined || others.length > 0) return null;
  return { source: only, line: `./${only.replace(/[^\p{L}\p{N}_.+-]/gu, '\\$&')}` };
}
