/** Proposes a manifest for a project that has none. It writes nothing. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { Document, isPair, isSeq, visit } from 'yaml';
import { isPartName, isServiceName, partNameRule } from '../base/service-names.ts';
import { isRecord } from '../base/strict-fields.ts';
import { findPasteArtifact } from '../base/user-text.ts';
import { processesMax } from '../release/service-spec.ts';
import { isPhp } from './first-manifest.ts';
import { detectFramework, detectJar, type Framework } from './frameworks.ts';
import { proposeJava } from './jar.ts';
import { readPackageJson, readProjectFile, readStart } from './project.ts';
import { type BuildChoice, type ProposedBuild, proposeBuild } from './propose-build.ts';
import { commandOf, resolveScripts } from './propose-command.ts';
import { onLoopback } from './propose-loopback.ts';
import { findTraits } from './traits.ts';
import { startsNode } from './variable-notes.ts';
import { looksExecutable } from './windows-modes.ts';

export interface Proposal {
  /** The content of claudecluster.yaml. */
  text: string;
  /** The file or the framework that the command comes from. */
  source: string;
  /** Whether it has a process `web`, which could have a domain. */
  hasWeb: boolean;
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

export interface ProposalOptions {
  /** Default: the directory is deployed as it is. */
  build?: BuildChoice | undefined;
  /** Valid names. Default: none. */
  domain?: string[] | undefined;
}

/** Returns null if nothing in `dir` says how the application starts. Throws errno errors. */
export function proposeManifest(dir: string, options: ProposalOptions = {}): Proposal | null {
  if (!statSync(dir).isDirectory()) return null;
  const isBuilt = detectFramework(dir, '', false)?.isBuildOutput === true;
  const build = options.build && !isBuilt ? proposeBuild(dir, options.build) : null;
  const procfile = readProcfile(dir);
  const { web: webLine, release: releaseLine = '', ...otherLines } = Object.fromEntries(procfile.lines);
  const others = Object.entries(otherLines).map(([name, line]) => proposeProcess(dir, name, line, build));
  const declared: Guess | null =
    webLine !== undefined || others.length > 0
      ? { source: 'Procfile', line: webLine, listens: true }
      : fromStartScript(dir);
  // A worker shares its project with a server, but none of the server's settings.
  const hasNoWeb = declared !== null && declared.line === undefined;
  const detected = hasNoWeb
    ? null
    : detectFramework(dir, resolveScripts(dir, declared?.line ?? '').line, build !== null, options.domain?.[0]);
  const known =
    (isBuilt || detected?.buildOutput ? null : declared) ??
    fromFramework(detected) ??
    fromMainFile(dir, build) ??
    fromPyproject(dir, build) ??
    fromExecutable(dir);
  const framework = known === null ? detectJar(dir) : detected;
  const guess = known ?? fromFramework(framework);
  // Only Heroku's buildpack has the servers that this script starts.
  if (guess === null || guess.line?.includes('heroku-php-')) return null;
  // Without its virtual environment, this directory cannot have been built.
  if (options.build?.isUnattended && guess.line?.startsWith('.venv/') && !existsSync(join(dir, '.venv')))
    return proposeManifest(dir, { ...options, build: { ...options.build, isUnattended: false } });
  const web = hasNoWeb ? null : splitLine(dir, guess.line ?? '', build, framework);
  const release = resolveScripts(dir, releaseLine, build);
  const domain = web !== null && options.domain?.length ? options.domain : undefined;
  const proxied = web && domain && onLoopback(dir, web.line, framework?.name);
  const command = proxied ? splitLine(dir, proxied.line, build) : web;
  const { PORT, ...variables } = command?.variables ?? {};
  const found = web === null ? null : findPort(dir, web.line, framework?.port ?? (guess.listens && 3000));
  // Behind the proxy the host chooses the port, so that two releases can run side by side.
  const port = domain === undefined || found?.isFixed || framework?.hasFixedPort ? found?.port : undefined;
  const { health, env: defaults, stopSignal, ...settings } = framework?.fields ?? {};
  // Other processes would inherit these from the top level.
  const own = present({ env: others.length > 0 ? variables : undefined, stopSignal });
  const isApart = others.length > 0 && Object.keys(own).length > 0;
  const java = [guess.line, ...procfile.lines.values()].some((line) => /(^|\s)java\s/.test(line ?? ''))
    ? proposeJava(dir)
    : null;
  // Scripts deploy such projects to hosts with another Java, for which `packages` would be refused.
  const keepsJava = options.build === undefined || (options.build.isUnattended && known !== null);
  const packages = [...(build?.packages ?? []), ...(keepsJava ? [] : (java?.packages ?? []))];
  const isNode =
    guess.source === 'package.json' ||
    [web, ...[...procfile.lines.values()].map((line) => splitLine(dir, line, build))].some((one) =>
      startsNode([one?.run].flat().join(' ')),
    );
  const fields = present({
    name: proposeName(dir),
    ...(build && buildFieldsOf(build, framework)),
    packages: packages.length > 0 ? packages : undefined,
    run: command?.run,
    domain: domain?.length === 1 ? domain[0] : domain,
    port,
    health,
    env: {
      ...(isNode && { NODE_ENV: 'production' }),
      ...(defaults ?? {}),
      ...proxied?.env,
      ...(isApart ? {} : variables),
    },
    stopSignal: isApart ? undefined : stopSignal,
    ...settings,
    releaseCommand: release.line === '' ? undefined : commandOf(dir, release.line, build),
    processes: Object.fromEntries([...(isApart ? [['web', own]] : []), ...others.map(({ entry }) => entry)]),
  });
  const document = new Document(fields);
  visit(document, {
    Collection(_, node, path) {
      const key = path.filter(isPair).map((pair) => String(pair.key))[0];
      node.flow = isSeq(node) || (key !== undefined && key !== 'env' && key !== 'processes');
    },
  });
  const hints = web === null ? [] : [port || domain ? '' : '# port: 3000\n', health ? '' : '# health: /healthz\n'];
  const migrate = release.line === '' && framework?.migrate;
  const migration = migrate
    ? { notes: [`To migrate the database with each release, set releaseCommand: ${migrate}`] }
    : null;
  const notes = [build, procfile, web, ...others, release, framework, migration, proxied, java].flatMap(
    (part) => part?.notes ?? [],
  );
  if (keepsJava && java?.packages.length)
    notes.push(`If the hosts have no Java, add \`packages: [${java.packages}]\`.`);
  // A pipeline that never commits its manifest gets a new proposal for a service that ran without the variable.
  if (isNode && options.build?.isUnattended && variables.NODE_ENV === undefined)
    notes.push('The proposal sets NODE_ENV=production. To run without it, commit the manifest without that line.');
  if (packages.length > 0) notes.push('`claudecluster setup` installs `packages` on hosts that lack them.');
  return {
    source: guess.source,
    hasWeb: web !== null,
    text: document.toString({ lineWidth: 0, flowCollectionPadding: false }) + hints.join(''),
    notes: [...new Set(notes)],
  };
}

function buildFieldsOf({ lines }: ProposedBuild, framework: Framework | null): Fields {
  const all = [...lines, ...(framework?.afterInstall ?? [])];
  const isShort = all.length <= 2 && all.join().length < 60;
  return {
    build: isShort ? all.join(' && ') : `${all.join('\n')}\n`,
    buildOutput: framework?.buildOutput,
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

type Resolved = Pick<SplitLine, 'line' | 'notes'>;

function forProduction({ line, notes }: Resolved, framework: Framework | null): Resolved {
  const { start, development } = framework ?? {};
  const found = development?.exec(line)?.[0];
  if (found === undefined || start === undefined) return { line, notes };
  const note = `\`${found}\` is for development, so the proposal runs \`${start}\`.`;
  return { line: line.replace(found, () => start), notes: [...notes, note] };
}

/** Variables before a single command belong in `env`. */
function splitLine(
  dir: string,
  written: string,
  build: ProposedBuild | null,
  framework: Framework | null = null,
): SplitLine {
  const { line, notes } = forProduction(resolveScripts(dir, written, build), framework);
  const [, assignments = '', command = line] = /^((?:\w+=[\w./:@,=-]* +)+)([^;&|=\s][^;&|]*)$/.exec(line) ?? [];
  const pairs = [...assignments.matchAll(/(\w+)=(\S*)/g)].map(([, name = '', value = '']) => [name, value]);
  return { line, run: commandOf(dir, command, build), variables: Object.fromEntries(pairs), notes };
}

function proposeProcess(
  dir: string,
  name: string,
  written: string,
  build: ProposedBuild | null,
): { entry: [string, unknown]; notes: string[] } {
  const { line, run, variables, notes } = splitLine(dir, written, build);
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

/** `const port = 3000`, as in the first example of Express. */
const portConstant = /\b(?:const|let|var) port = ([1-9]\d{1,4})\b.*\.listen\(\s*port\b/is;

/** Prefers a port that the command or its script names. It is undefined if nothing suggests that it listens. */
function findPort(
  dir: string,
  line: string,
  usual: number | undefined,
): { port: number | undefined; isFixed: boolean } {
  const texts = [
    line,
    ...line.split(/\s+/).flatMap((word) => [word, `${word}.js`].map((file) => readProjectFile(dir, file))),
  ];
  const inLine = /(?:\bPORT=|(?:--port|\s-p)[= ]|(?:--bind|\s-b)[= ]\S*:)(\d{2,5})\b/.exec(line)?.[1];
  const inCode = portInCode.exec(texts.join('\n'));
  const named = Number(inLine ?? inCode?.[1] ?? inCode?.[2]);
  const readsPort = texts.some((text) => /\bPORT\b/.test(text));
  const isFixed = (inLine !== undefined && !line.includes(`PORT=${inLine}`)) || inCode?.[2] !== undefined;
  if (named > 0 && named < 65_536) return { port: named, isFixed };
  const constant = Number(portConstant.exec(texts.join('\n'))?.[1]);
  if (constant < 65_536 && !texts.some((text) => /\benv(iron)?\b.*\bPORT\b|\bPORT\b.*\benv\b/.test(text)))
    return { port: constant, isFixed: true };
  return { port: usual ?? (readsPort ? 3000 : undefined), isFixed: false };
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

function fromStartScript(dir: string): Guess | null {
  if (!readPackageJson(dir)?.scripts?.start?.trim()) return null;
  const buildsAssets = /\b(vite|webpack|encore|mix|gulp|grunt|parcel|wp-scripts|watch)\b/.test(
    resolveScripts(dir, 'npm start').line,
  );
  return buildsAssets && isPhp(dir) ? null : { source: 'package.json', line: 'npm start' };
}

const fromFramework = (framework: Framework | null): Guess | null =>
  framework?.start === undefined ? null : { source: `the files of ${framework.name}`, line: framework.start };

function fromMainFile(dir: string, build: ProposedBuild | null): Guess | null {
  // Beside PHP, index.js and app.js are for the browser.
  if (isPhp(dir) && !existsSync(join(dir, 'server.js'))) return null;
  const project = readPackageJson(dir);
  // `bun init` names its TypeScript file there.
  if (project?.module?.match(/^[\w./-]+\.tsx?$/) && build?.lines.some((line) => line.startsWith('bun ')))
    return { source: 'package.json', line: `bun ${project.module}` };
  const built = build !== null && project?.scripts?.build ? project.main : undefined;
  const main = project && (firstPresent(dir, ['server.js', project.main ?? '', 'index.js', 'app.js']) ?? built);
  return main ? { source: 'package.json', line: `node ${main}` } : null;
}

/** The text of `[project<suffix>]`, or of Poetry's table. */
function pyprojectTable(dir: string, suffix: string): string {
  const tables = readProjectFile(dir, 'pyproject.toml').split(/^\[/m);
  return tables.find((table) => ['project', 'tool.poetry'].some((name) => table.startsWith(`${name}${suffix}]`))) ?? '';
}

function fromPyproject(dir: string, build: ProposedBuild | null): Guess | null {
  const source = firstPresent(dir, ['pyproject.toml', build === null ? '' : 'requirements.txt']);
  if (source === undefined) return null;
  const script = /^\s*["']?([\w.-]+)["']?\s*=/m.exec(pyprojectTable(dir, '.scripts'))?.[1];
  const installed = script && firstPresent(dir, [`.venv/bin/${script}`, build === null ? `venv/bin/${script}` : '']);
  const main = firstPresent(dir, ['server.py', 'app.py', 'main.py']);
  const line = installed ?? (main && `python3 ${main}`) ?? (script && `.venv/bin/${script}`);
  return line === undefined ? null : { source, line };
}

/** Hidden files, the tools of Java's and PHP's frameworks, and files that are executable only by accident. */
const notAServer = /^\.|^(mvnw|gradlew|artisan|spark|yii|craft|index\.php|composer\.phar)$|\.(jar|bat|cmd)$/;

function fromExecutable(dir: string): Guess | null {
  const files = readdirSync(dir, { withFileTypes: true }).filter(
    (entry) => entry.isFile() && !notAServer.test(entry.name),
  );
  const isExecutable = (name: string): boolean =>
    process.platform === 'win32'
      ? looksExecutable(findTraits(name, readStart(join(dir, name), 1024)))
      : (statSync(join(dir, name)).mode & 0o100) !== 0;
  const [only, ...others] = files.map(({ name }) => name).filter(isExecutable);
  if (only === undefined || others.length > 0) return null;
  return { source: only, line: `./${only.replace(/[^\p{L}\p{N}_.+-]/gu, '\\$&')}` };
}
