/** Proposes a manifest for a project that has none. It writes nothing. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { Document } from 'yaml';
import { isServiceName } from '../../base/service-names.ts';
import { splitCommand } from './command-line.ts';
import { readPackageJson, readProjectFile } from './project.ts';

export interface Proposal {
  /** The content of claudecluster.yaml. */
  text: string;
  /** The file that the command comes from. */
  source: string;
}

interface Guess {
  source: string;
  run: string | string[];
  /** The application reads PORT. */
  listens: boolean;
  releaseCommand?: string | string[];
}

/** Returns null if nothing in `dir` says how the application starts. Throws errno errors. */
export function proposeManifest(dir: string): Proposal | null {
  if (!statSync(dir).isDirectory()) return null;
  const guess = fromProcfile(dir) ?? fromPackageJson(dir) ?? fromPyproject(dir) ?? fromExecutable(dir);
  if (guess === null) return null;
  const pythonName = /^\s*name\s*=\s*["']([^"']+)/m.exec(pyprojectTable(dir, ''))?.[1];
  const name = [readPackageJson(dir)?.name, pythonName, resolve(dir)].map(asServiceName).find(isServiceName) ?? 'app';
  const document = new Document({ name });
  document.set('run', document.createNode(guess.run, { flow: true }));
  if (guess.releaseCommand) document.set('releaseCommand', document.createNode(guess.releaseCommand, { flow: true }));
  const head = document.toString({ lineWidth: 0, flowCollectionPadding: false });
  return { source: guess.source, text: `${head}${guess.listens ? '' : '# '}port: 3000\n# health: /healthz\n` };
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

/** npm and an activated virtual environment put their programs on the PATH. A host does not. */
function fromCommand(dir: string, source: string, line: string): Guess {
  const bins = ['node_modules/.bin', '.venv/bin', 'venv/bin'].filter((bin) => existsSync(join(dir, bin)));
  const words = line.split(/\s+/);
  const listens = [line, ...words.map((word) => readProjectFile(dir, word))].some((text) => /\bPORT\b/.test(text));
  if ('expected' in splitCommand(line)) {
    const path = bins.length === 0 ? '' : `PATH=${bins.join(':')}:$PATH; `;
    return { source, listens, run: ['sh', '-c', `${path}${line}`.split('$').join('$$')] };
  }
  const bin = bins.find((one) => existsSync(join(dir, one, words[0] ?? '')));
  return { source, listens, run: bin === undefined ? line : `${bin}/${line}` };
}

function fromProcfile(dir: string): Guess | null {
  const processes = [...readProjectFile(dir, 'Procfile').matchAll(/^([\w-]+):[ \t]*(\S.*)$/gm)];
  const [, type, line] =
    processes.find((one) => one[1] === 'web') ?? processes.find((one) => one[1] !== 'release') ?? [];
  if (line === undefined) return null;
  const release = processes.find((one) => one[1] === 'release')?.[2];
  return {
    ...fromCommand(dir, 'Procfile', line.trim()),
    listens: type === 'web',
    ...(release ? { releaseCommand: fromCommand(dir, 'Procfile', release.trim()).run } : {}),
  };
}

function fromPackageJson(dir: string): Guess | null {
  const project = readPackageJson(dir);
  if (project === null) return null;
  const main = firstPresent(dir, ['server.js', project.main ?? '', 'index.js', 'app.js']);
  const line = project.scripts?.start?.trim() || (main && `node ${main}`);
  return line ? fromCommand(dir, 'package.json', line) : null;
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
  return line === undefined ? null : fromCommand(dir, source, line);
}

function fromExecutable(dir: string): Guess | null {
  const files = readdirSync(dir, { withFileTypes: true }).filter(
    (entry) => entry.isFile() && !entry.name.startsWith('.'),
  );
  const [only, ...others] = files.map(({ name }) => name).filter((name) => statSync(join(dir, name)).mode & 0o100);
  if (only === undefined || others.length > 0) return null;
  return /^[\w.+-]+$/.test(only)
    ? fromCommand(dir, only, `./${only}`)
    : { source: only, run: [`./${only}`], listens: false };
}
