/** Proposes a manifest for a project that has none. It writes nothing. */
import { existsSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { Document, isPair, isSeq, visit } from 'yaml';
import { isServiceName } from '../base/service-names.ts';
import { isRecord } from '../base/strict-fields.ts';
import {
  fromExecutable,
  fromFramework,
  fromMainFile,
  fromPyproject,
  fromStartScript,
  type Guess,
  pyprojectTable,
  readProcfile,
} from './find-start.ts';
import { detectFramework, detectJar, type Framework } from './frameworks.ts';
import { proposeJava } from './jar.ts';
import { readPackageJson, readProjectFile } from './project.ts';
import { proposeAssets } from './propose-assets.ts';
import { type BuildChoice, type ProposedBuild, proposeBuild } from './propose-build.ts';
import { commandOf, resolveScripts } from './propose-command.ts';
import { onLoopback } from './propose-loopback.ts';
import { rubyVariables } from './propose-ruby.ts';
import { previewCommand, proposeSite, type Site } from './propose-site.ts';
import type { Steps } from './propose-steps.ts';
import { startsNode } from './variable-notes.ts';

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
  const listed: Guess | null =
    webLine !== undefined || others.length > 0 ? { source: 'Procfile', line: webLine, listens: true } : null;
  const { guess, framework, site, isJar } = chooseStart(dir, listed ?? fromStartScript(dir), build, isBuilt, options);
  // Only Heroku's buildpack has the servers that this script starts.
  if (guess === null || guess.line?.includes('heroku-php-')) return null;
  const isUnbuilt = site?.isMissing ?? (guess.line?.startsWith('.venv/') && !existsSync(join(dir, '.venv')));
  if (options.build?.isUnattended && isUnbuilt)
    return proposeManifest(dir, { ...options, build: { ...options.build, isUnattended: false } });
  const web = guess.line === undefined ? null : splitLine(dir, guess.line, build, framework);
  const release = resolveScripts(dir, releaseLine, build);
  const domain = web !== null && options.domain?.length ? options.domain : undefined;
  const proxied = web && domain && onLoopback(dir, web.line, framework?.name);
  const command = site ? null : proxied ? splitLine(dir, proxied.line, build) : web;
  const { PORT, ...variables } = command?.variables ?? {};
  const found = web === null ? null : findPort(dir, web.line, framework?.port ?? (guess.listens && 3000));
  // Behind the proxy the host chooses the port, so that two releases can run side by side.
  const port = domain === undefined || (found?.isFixed && !site) || framework?.hasFixedPort ? found?.port : undefined;
  const { health, env: defaults, stopSignal, ...settings } = framework?.fields ?? {};
  // Other processes would inherit these from the top level.
  const own = present({ env: others.length > 0 ? variables : undefined, stopSignal });
  const isApart = others.length > 0 && Object.keys(own).length > 0;
  const java = [guess.line, ...procfile.lines.values()].some((line) => /(^|\s)java\s/.test(line ?? ''))
    ? proposeJava(dir)
    : null;
  // Scripts deploy such projects to hosts with another Java, for which `packages` would be refused.
  const keepsJava = options.build === undefined || (options.build.isUnattended && !isJar);
  const packages = [...(build?.packages ?? []), ...(keepsJava ? [] : (java?.packages ?? []))];
  const isNode =
    guess.source === 'package.json' ||
    [site ? null : web, ...[...procfile.lines.values()].map((line) => splitLine(dir, line, build))].some((one) =>
      startsNode([one?.run].flat().join(' ')),
    );
  const steps = build && stepsOf(build, framework);
  const built = {
    build: steps ? { script: steps.build.join('\n'), output: framework?.buildOutput } : undefined,
    site: site?.static.dir,
  };
  const assets = domain && servesFiles(options) ? proposeAssets(dir, built, site?.bundle) : null;
  const fields = present({
    name: proposeName(dir),
    ...(steps && {
      install: scriptOf(steps.install),
      installFiles: steps.installFiles.length > 0 ? steps.installFiles : undefined,
      build: scriptOf(steps.build),
      buildOutput: framework?.buildOutput,
    }),
    packages: packages.length > 0 ? packages : undefined,
    run: command?.run,
    static: site?.static.fallback ? site.static : site?.static.dir,
    domain: domain?.length === 1 ? domain[0] : domain,
    assets: assets ?? undefined,
    port,
    health,
    env: {
      ...(isNode && { NODE_ENV: 'production' }),
      ...rubyVariables(dir),
      ...build?.toolchain?.env,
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
  const hints = command === null ? [] : [port || domain ? '' : '# port: 3000\n', health ? '' : '# health: /healthz\n'];
  const migrate = release.line === '' && framework?.migrate;
  const migration = migrate
    ? { notes: [`To migrate the database with each release, set releaseCommand: ${migrate}`] }
    : null;
  const notes = [build, procfile, web, ...others, release, framework, migration, proxied, java].flatMap(
    (part) => part?.notes ?? [],
  );
  if (site && web?.line) notes.push(`The hosts serve the site's files, so the proposal leaves out \`${web.line}\`.`);
  if (assets && !site)
    notes.push(`The hosts serve ${Object.keys(assets)} to everyone, without the application's login or headers.`);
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

/** Whether all hosts know `static` and `assets`. */
const servesFiles = ({ build }: ProposalOptions): boolean => build !== undefined && !build.hasOlderHosts;

interface Start {
  guess: Guess | null;
  framework: Framework | null;
  /** It replaces the command of `guess`. */
  site?: Site;
  isJar?: true;
}

/** With `isBuilt`, the directory is the output of a framework's build. */
function chooseStart(
  dir: string,
  declared: Guess | null,
  build: ProposedBuild | null,
  isBuilt: boolean,
  options: ProposalOptions,
): Start {
  // A worker shares its project with a server, but none of the server's settings.
  if (declared !== null && declared.line === undefined) return { guess: declared, framework: null };
  const { line } = resolveScripts(dir, declared?.line ?? '');
  const framework = detectFramework(dir, line, build !== null, options.domain?.[0]);
  // Older hosts can run a preview. A site without any command is proposed for them too, and `deploy` asks for the upgrade.
  const maybeSite = declared === null || (previewCommand.test(line) && servesFiles(options));
  const site = maybeSite ? proposeSite(dir, framework, build !== null) : null;
  const guess =
    (site || isBuilt || framework?.buildOutput ? null : declared) ??
    (site ? null : fromFramework(framework)) ??
    fromMainFile(dir, build) ??
    fromPyproject(dir, build) ??
    (site?.bundle ? null : fromExecutable(dir));
  if (site && (declared || guess === null)) return { guess: { source: site.name, line }, framework: site, site };
  if (guess !== null) return { guess, framework };
  const jar = detectJar(dir);
  return { guess: fromFramework(jar), framework: jar, isJar: true };
}

function stepsOf(steps: Steps, framework: Framework | null): Steps {
  const { addServer = [], afterInstall = [], cache } = framework ?? {};
  const [install, build] = [[...steps.install], [...steps.build]];
  (install.some((line) => line.includes('.venv')) ? install : build).push(...addServer);
  build.push(...afterInstall, ...(cache && install.length === 0 ? [`rm -rf ${cache}`] : []));
  return { install, installFiles: steps.installFiles, build };
}

function scriptOf(lines: string[]): string | undefined {
  if (lines.length === 0) return undefined;
  return lines.length <= 2 && lines.join().length < 60 ? lines.join(' && ') : `${lines.join('\n')}\n`;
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
