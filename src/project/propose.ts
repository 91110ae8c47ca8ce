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
import { detectJar } from './framework-servers.ts';
import { detectFramework } from './frameworks.ts';
import { proposeJava } from './jar.ts';
import { readScripts, withCalledScripts } from './package-scripts.ts';
import { findDevelopmentServer, findMissingFile, forProduction, startsBuildTool } from './production-command.ts';
import { readPackageJson, readProjectFile } from './project.ts';
import type { Framework, ProposedBuild } from './proposal-parts.ts';
import { proposeAssets } from './propose-assets.ts';
import { type BuildChoice, proposeBuild } from './propose-build.ts';
import { commandOf, resolveScripts } from './propose-command.ts';
import { type Extra, type ExtraName, findExtras } from './propose-extras.ts';
import { onLoopback } from './propose-loopback.ts';
import { rubyVariables } from './propose-ruby.ts';
import { proposeSite, type Site } from './propose-site.ts';
import type { Steps } from './propose-steps.ts';
import { startsNode } from './variable-notes.ts';

export interface Proposal {
  /** The content of claudecluster.yaml. */
  text: string;
  /** The file or the framework that the command comes from. */
  source: string;
  /** Whether it has a process `web`, which could have a domain. */
  hasWeb: boolean;
  /** What `text` has only as comments, until `accepted` names it. */
  extras: Extra[];
  /** Sentences for the user. */
  notes: string[];
}

type Fields = Record<string, unknown>;

export interface ProposalOptions {
  /** Default: the directory is deployed as it is. */
  build?: BuildChoice | undefined;
  /** Valid names. Default: none. */
  domain?: string[] | undefined;
  /** Default: none. */
  accepted?: ExtraName[] | undefined;
  /** Whether all hosts know `rehearse` and `redis`. Default true. */
  canRehearse?: boolean | undefined;
}

/** Returns null if nothing in `dir` says how the application starts in production. Throws errno errors. */
export function proposeManifest(dir: string, options: ProposalOptions = {}): Proposal | null {
  if (!statSync(dir).isDirectory()) return null;
  const isBuilt = detectFramework(dir, '', false)?.isBuildOutput === true;
  const build = options.build && !isBuilt ? proposeBuild(dir, options.build) : null;
  const procfile = readProcfile(dir);
  const { web: webLine, release: releaseLine = '', ...otherLines } = Object.fromEntries(procfile.lines);
  const others = Object.entries(otherLines).map(([name, line]) => proposeProcess(dir, name, line, build));
  const listed: Guess | null =
    webLine !== undefined || others.length > 0 ? { source: 'Procfile', line: webLine, listens: true } : null;
  const {
    guess,
    framework,
    site,
    isJar,
    notes: doubts = [],
  } = chooseStart(dir, listed ?? fromStartScript(dir), build, isBuilt, options);
  // Only Heroku's buildpack has the servers that this script starts.
  if (guess === null || guess.line?.includes('heroku-php-')) return null;
  const web = guess.line === undefined ? null : splitLine(dir, guess.line, build, framework);
  const steps = build && stepsOf(build, framework);
  const isMissing = site?.isMissing ?? (!steps?.build.length && findMissingFile(dir, web?.line ?? '') !== undefined);
  const lacksVirtualenv = web?.line.startsWith('.venv/') && !existsSync(join(dir, '.venv'));
  if (options.build?.isUnattended && (isMissing || site?.isDoubtful || lacksVirtualenv))
    return proposeManifest(dir, { ...options, build: { ...options.build, isUnattended: false } });
  if (isMissing) return null;
  const release = resolveScripts(dir, releaseLine, build);
  const isSettled = {
    database: !servesFiles(options),
    redis: !servesFiles(options) || options.canRehearse === false,
    data: false,
    releaseCommand: release.line !== '',
    worker: others.length > 0,
  };
  const offered = (site ? [] : findExtras(dir, framework ?? {})).filter(
    ({ name, value }) => !isSettled[name] && resolveScripts(dir, value, build).line !== web?.line,
  );
  const extras = offerExtras(dir, offered, build, { ...options, hasRelease: isSettled.releaseCommand });
  if (extras.worker) others.push(extras.worker);
  const domain = web !== null && options.domain?.length ? options.domain : undefined;
  const proxied = web && domain && onLoopback(dir, web.line, framework);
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
    // Files cannot crash after a while.
    soak: site && others.length === 0 ? '2s' : undefined,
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
    ...extras.fields,
    processes: Object.fromEntries([...(isApart ? [['web', own]] : []), ...others.map(({ entry }) => entry)]),
  });
  const hints = command === null ? [] : [port || domain ? '' : '# port: 3000\n', health ? '' : '# health: /healthz\n'];
  const notes = [build, procfile, site ? null : web, ...others, release, framework, proxied, java, extras].flatMap(
    (part) => part?.notes ?? [],
  );
  notes.push(...doubts);
  if (build === null && readScripts(dir).get('heroku-postbuild'))
    notes.push('The directory is deployed as it is, so run the script heroku-postbuild before you deploy.');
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
    text: toYaml(fields) + hints.join('') + extras.comments,
    extras: extras.open,
    notes: [...new Set(notes)],
  };
}

function toYaml(fields: Fields): string {
  const document = new Document(fields);
  visit(document, {
    Collection(_, node, path) {
      const key = path.filter(isPair).map((pair) => String(pair.key))[0];
      node.flow = isSeq(node) || (key !== undefined && key !== 'env' && key !== 'processes');
    },
  });
  return document.toString({ lineWidth: 0, flowCollectionPadding: false });
}

interface Offer {
  /** What the user has accepted. */
  fields: Fields;
  worker: ProposedProcess | undefined;
  /** The rest, and its lines for the manifest. */
  open: Extra[];
  comments: string;
  notes: string[];
}

function offerExtras(
  dir: string,
  extras: Extra[],
  build: ProposedBuild | null,
  { accepted = [], canRehearse = true, hasRelease }: ProposalOptions & { hasRelease: boolean },
): Offer {
  const describe = (chosen: Extra[]): Pick<Offer, 'fields' | 'worker'> => {
    const values = Object.fromEntries(chosen.map(({ name, value }) => [name, value]));
    const { database, data, releaseCommand: line } = values;
    const worker = values.worker ? proposeProcess(dir, 'worker', values.worker, build) : undefined;
    // A rehearsal cannot copy an external database.
    const isLocal = extras.some(({ name }) => name === 'database') ? database : data;
    const fields = present({
      database,
      redis: values.redis ? true : undefined,
      data: data && [data],
      releaseCommand: line && commandOf(dir, resolveScripts(dir, line, build).line, build),
      rehearse: canRehearse && isLocal && (line || hasRelease) ? true : undefined,
      processes: worker && Object.fromEntries([worker.entry]),
    });
    return { fields, worker };
  };
  const open = extras.filter(({ name }) => !accepted.includes(name));
  const { fields, worker } = describe(extras.filter((extra) => !open.includes(extra)));
  const rest = Object.entries(describe(extras).fields).filter(([key]) => !(key in fields));
  const comments = rest.length > 0 ? toYaml(Object.fromEntries(rest)).replace(/^(?=.)/gm, '# ') : '';
  const notes = extras.flatMap(({ name, reason, purpose, advice = '' }) => {
    const field = name === 'worker' ? 'processes' : name;
    return (
      (accepted.includes(name) ? advice : `${reason} To ${purpose}, uncomment \`${field}\`. ${advice}`.trim()) || []
    );
  });
  return { fields, worker, open, comments, notes };
}

/** Whether all hosts know `static`, `assets` and `database`. */
const servesFiles = ({ build }: ProposalOptions): boolean => build !== undefined && !build.hasOlderHosts;

interface Start {
  guess: Guess | null;
  framework: Framework | null;
  /** It replaces the command of `guess`. */
  site?: Site;
  isJar?: true;
  notes?: string[];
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
  const preview = findDevelopmentServer(dir, line, framework);
  const unreplaced = findDevelopmentServer(dir, forProduction(dir, line, framework).line, framework);
  // Scripts deploy previews to hosts that cannot serve files. Everyone else gets a site, and `deploy` asks for the upgrade.
  if (unreplaced && !servesFiles(options) && options.build?.isUnattended)
    return {
      guess: declared,
      framework,
      notes: [`\`${unreplaced}\` is for development. Upgrade the hosts, and use \`static\`.`],
    };
  const hasOwnServer = /\b(node|nodemon|tsx) (?![^;&|\n]*&&)/.test(withCalledScripts(dir, line));
  // `next start` refuses an exported site.
  const maybeSite = declared === null || ((preview !== undefined || /^next start\b/.test(line)) && !hasOwnServer);
  const site = maybeSite ? proposeSite(dir, { server: framework, build, preview, domain: options.domain?.[0] }) : null;
  if (unreplaced && !site) {
    const guess = fromFramework(framework) ?? (framework && fromMainFile(dir, build));
    return { guess, framework, notes: [`\`${unreplaced}\` is for development, so the proposal leaves it out.`] };
  }
  const guess =
    (site || isBuilt || framework?.buildOutput ? null : declared) ??
    (site ? null : fromFramework(framework)) ??
    fromMainFile(dir, build) ??
    fromPyproject(dir, build) ??
    (site?.bundle ? null : fromExecutable(dir));
  if (site && (declared || guess === null)) return { guess: { source: site.name, line }, framework: site, site };
  const doubt = `The proposal does not know \`${line}\`. Check that it is meant for production. A site without a server needs \`static\` instead.`;
  if (guess !== null) return { guess, framework, notes: !framework && startsBuildTool(dir, line) ? [doubt] : [] };
  const jar = detectJar(dir);
  return { guess: fromFramework(jar), framework: jar, isJar: true };
}

function stepsOf(steps: Steps, framework: Framework | null): Steps {
  const { addServer = [], beforeBuild = [], afterInstall = [], cache } = framework ?? {};
  const [install, build] = [[...steps.install], [...beforeBuild, ...steps.build]];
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

/** Variables before a single command belong in `env`. */
function splitLine(
  dir: string,
  written: string,
  build: ProposedBuild | null,
  framework: Framework | null = null,
): SplitLine {
  const resolved = resolveScripts(dir, written, build);
  const { line, notes: changes } = forProduction(dir, resolved.line, framework);
  const notes = [...resolved.notes, ...changes];
  const [, assignments = '', command = line] = /^((?:\w+=[\w./:@,=-]* +)+)([^;&|=\s][^;&|]*)$/.exec(line) ?? [];
  const pairs = [...assignments.matchAll(/(\w+)=(\S*)/g)].map(([, name = '', value = '']) => [name, value]);
  return { line, run: commandOf(dir, command, build), variables: Object.fromEntries(pairs), notes };
}

type ProposedProcess = { entry: [string, unknown]; notes: string[] };

function proposeProcess(dir: string, name: string, written: string, build: ProposedBuild | null): ProposedProcess {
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
