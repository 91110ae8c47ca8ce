/** Proposes a manifest for a project that has none. It writes nothing. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { Document } from 'yaml';
import { isServiceName } from '../../base/service-names.ts';
import { namesText, visible } from './field-types.ts';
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
  /** For a shell. */
  line: string;
  /** Default: true for a known server, and if the command or its files mention PORT. */
  listens?: boolean;
  releaseLine?: string | undefined;
  notes?: string[];
}

/** Returns null if nothing in `dir` says how the application starts. Throws errno errors. */
export function proposeManifest(dir: string): Proposal | null {
  if (!statSync(dir).isDirectory()) return null;
  const declared = fromProcfile(dir) ?? fromStartScript(dir);
  // A worker shares its project with a server, but none of the server's settings.
  const framework =
    declared?.listens === false ? null : detectFramework(dir, resolveScripts(dir, declared?.line ?? '').line);
  const guess =
    (framework?.isBuildOutput ? null : declared) ??
    fromFramework(framework) ??
    fromMainFile(dir) ??
    fromPyproject(dir) ??
    fromExecutable(dir);
  if (guess === null) return null;
  const start = resolveScripts(dir, guess.line);
  const release = resolveScripts(dir, guess.releaseLine ?? '');
  // Variables before a single command belong in `env`.
  const [, assignments = '', line = start.line] =
    /^((?:\w+=[\w./:@,=-]* +)+)([^;&|=\s][^;&|]*)$/.exec(start.line) ?? [];
  const { PORT, ...env } = Object.fromEntries(
    [...assignments.matchAll(/(\w+)=(\S*)/g)].map(([, name = '', value]) => [name, value]),
  );
  const port = findPort(dir, `${assignments}${line}`, framework?.port ?? (guess.listens ? 3000 : undefined));
  const { health, env: defaults, ...others } = framework?.fields ?? {};
  const fields = {
    name: proposeName(dir),
    run: commandOf(dir, line),
    port: guess.listens === false ? undefined : port,
    health,
    env: defaults || Object.keys(env).length > 0 ? { ...(defaults ?? {}), ...env } : undefined,
    ...others,
    releaseCommand: release.line === '' ? undefined : commandOf(dir, release.line),
  };
  const document = new Document({});
  for (const [key, value] of Object.entries(fields)) {
    if (value !== undefined) document.set(key, document.createNode(value, { flow: key !== 'env' }));
  }
  const hints = [fields.port ? '' : '# port: 3000\n', health ? '' : '# health: /healthz\n'];
  const notes = [guess.notes, start.notes, release.notes, framework?.notes].flatMap((some) => some ?? []);
  return {
    source: guess.source,
    text: document.toString({ lineWidth: 0, flowCollectionPadding: false }) + hints.join(''),
    notes: notes.filter((note) => release.line === '' || !note.includes('releaseCommand')),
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

function fromProcfile(dir: string): Guess | null {
  const rows = readProjectFile(dir, 'Procfile')
    .split(/\r\n?|\n/)
    .map((row, index) => {
      const [, type, line] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(row.trim()) ?? [];
      return { type, line, number: index + 1, isBlank: /^\s*(#|$)/.test(row) };
    });
  const release = rows.find(({ type }) => type === 'release');
  const main = rows.find(({ type }) => type === 'web') ?? rows.find(({ type }) => type && type !== 'release');
  if (main?.line === undefined) return null;
  const others = rows.filter((row) => !row.isBlank && row !== main && row !== release);
  const names = namesText(
    others.map(({ type, number }) => `${visible(type ?? 'text without a name')} (line ${number})`),
    20,
  );
  const remedy = 'A service runs one command: deploy each other one as a service of its own, with --manifest FILE.';
  return {
    source: 'Procfile',
    line: main.line,
    listens: main.type === 'web',
    releaseLine: release?.line,
    notes: others.length > 0 ? [`The proposal leaves out ${names} of the Procfile. ${remedy}`] : [],
  };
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
