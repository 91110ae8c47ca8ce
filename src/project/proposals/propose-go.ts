/** Proposes a Go module, which Debian's compiler builds into bin/, as Heroku does. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { entriesIn, orElse } from '../../base/files.ts';
import { readProjectFile, readStart } from '../manifest/project.ts';
import { findTraits } from '../pack/traits.ts';
import { walkDirectories } from '../walk.ts';
import { embeddedPathsOf, proposeEmbedded } from './go-embed.ts';
import type { Framework, Toolchain } from './proposal-parts.ts';

interface GoPackage {
  path: string;
  /** The name of its program. */
  name: string;
  /** Without comments. */
  code: string;
  embedded: string[];
}

const directoriesMax = 2_000;
const notApplication = /^[._]|[^\w.-]|^(vendor|testdata|node_modules|examples?|magefiles)$/;
const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

function readPackages(dir: string): GoPackage[] {
  const module = /^module\s+"?([\w./~-]+)/m.exec(readProjectFile(dir, 'go.mod'))?.[1];
  if (module === undefined) return [];
  const enters = (name: string, path: string): boolean => !notApplication.test(name) && !has(dir, `${path}/go.mod`);
  return Array.from(walkDirectories(dir, { enters, directoriesMax }), ({ path, entries }) => {
    const texts = entries
      .filter(({ name }) => !notApplication.test(name) && /(?<!_test)\.go$/.test(name))
      .map(({ name }) => readProjectFile(dir, `${path}/${name}`));
    const code = texts.filter((text) => !/^\/\/(go:| \+)build (ignore|tools|mage)\b/m.test(text)).join('\n');
    const name = posix.basename(posix.join(module, path).replace(/\/v([2-9]|[1-9]\d+)$/, ''));
    const embedded = embeddedPathsOf(path, code);
    return { embedded, path: path === '.' ? path : `./${path}`, name, code: code.replace(/^[ \t]*\/\/.*/gm, '') };
  });
}

const listens = /\.(ListenAndServe|Listen)\(|"github\.com\/(gin-gonic\/gin|labstack\/echo|gofiber\/fiber)\b/;

/** The likeliest server comes first. */
function programsOf(packages: GoPackage[]): GoPackage[] {
  const rank = ({ name, code }: GoPackage): number =>
    2 * Number(name === packages[0]?.name || /(^|[-_])(server?|web|api|app)$/.test(name)) +
    3 * Number(listens.test(code));
  return packages.filter(({ code }) => /^package main\b/m.test(code)).sort((one, two) => rank(two) - rank(one));
}

/** Whether a script has compiled the project before it deploys it. */
function isCompiled(dir: string): boolean {
  const named = readProjectFile(dir, 'Procfile').split(/[\s:]+/);
  const files = ['.', 'bin', 'build', 'dist'].flatMap((at) =>
    entriesIn(join(dir, at)).flatMap((entry) => (entry.isFile() ? `${at}/${entry.name}` : [])),
  );
  return [...files, ...named].some((path) =>
    orElse(() => findTraits(path, readStart(join(dir, path), 1024))?.target, undefined),
  );
}

export function goToolchain(dir: string, isUnattended: boolean): Toolchain | null {
  const packages = readPackages(dir);
  const programs = programsOf(packages);
  if (programs.length === 0 || (isUnattended && isCompiled(dir))) return null;
  const [settings, procfile] = [readProjectFile(dir, 'go.mod'), readProjectFile(dir, 'Procfile')];
  const targets = programs
    .filter(({ path, name }, at) => at === 0 || path.startsWith('./cmd/') || procfile.includes(name))
    .map(({ path }) => path.replace(/^\.\/cmd\/.*/, './cmd/...'));
  const listed = /^\/\/ \+heroku install ([\w./ -]+)/m.exec(settings)?.[1]?.trim();
  const hook = (name: string): string[] => (has(dir, `bin/${name}`) ? [`bin/${name}`] : []);
  const needsC = settings.includes('mattn/go-sqlite3') || packages.some(({ code }) => /^import "C"/m.test(code));
  const compiled = (call: string): string | undefined => {
    const target = /^go run (\S+)/.exec(call)?.[1]?.replace(/[^/]*\.go$/, '');
    const found = programs.find(({ path, name }) =>
      target === undefined ? name === posix.normalize(call) : posix.join(path, '.') === posix.join(target, '.'),
    );
    return found && `bin/${found.name}`;
  };
  return {
    install: [],
    build: [
      // Go tracks its own inputs, so its caches do the work of `install`.
      'export GOMODCACHE=$XDG_CACHE_HOME/go',
      ...hook('go-pre-compile'),
      `go build -modcacherw${procfile ? ' -tags heroku' : ''} -o bin/ ${listed ?? [...new Set(targets)].join(' ')}`,
      ...hook('go-post-compile'),
    ],
    packages: ['golang-go', ...(needsC ? ['build-essential'] : [])],
    env: settings.includes('gin-gonic/gin ') ? { GIN_MODE: 'release' } : {},
    locate: (command) => command.replace(/^(go run \S+( \S+\.go)*|\S+)/, (call) => compiled(call) ?? call),
  };
}

export function detectGo(dir: string, line: string, isSource: boolean): Framework | null {
  const packages = isSource ? readPackages(dir) : [];
  const [program, ...others] = programsOf(packages);
  if (program === undefined) return null;
  const start = `bin/${program.name}`;
  const notes =
    others.length > 0 && line === ''
      ? [`The module has several programs. If ${start} is not the server, correct \`run\`.`]
      : [];
  const code = [program, ...packages.filter((one) => !others.includes(one))].map((one) => one.code).join('\n');
  const port = Number(
    /"(?:0\.0\.0\.0|127\.0\.0\.1|localhost)?:(?!5432|6379|3306|6060)([1-5]?\d{2,4})"/.exec(code)?.[1] ?? 8080,
  );
  // Without an address, Gin reads PORT itself.
  const readsPort =
    /"PORT[",]/.test(code) || /\bPORT\b/.test(line) || (code.includes('gin-gonic/gin') && code.includes('.Run()'));
  const [migrate, worker] = [/^migrat(e|ions?|or)$/, /(^|[-_])worker$/].map((pattern) => {
    const found = others.find(({ path, name }) => path.startsWith('./cmd/') && pattern.test(name));
    return found && `bin/${found.name}`;
  });
  const embedding = proposeEmbedded(
    dir,
    packages.flatMap(({ embedded }) => embedded),
  );
  notes.push(...(embedding.notes ?? []));
  const framework = { ...embedding, name: 'Go', start, migrate, worker, notes, notesInImage: [] };
  if (readsPort) return { ...framework, port };
  if (!listens.test(code)) return framework;
  notes.push(
    `The code does not seem to read PORT, so the proposal assumes that it listens on ${port}. Correct \`port\`, or listen on os.Getenv("PORT").`,
  );
  return { ...framework, port, hasFixedPort: true };
}
