/** Writes a checked plan as a manifest with its notes. */
import { basename, resolve } from 'node:path';
import type { Node } from 'yaml';
import { isWithin } from '../../base/paths.ts';
import { isServiceName } from '../../base/service-names.ts';
import { readPackageJson } from '../manifest/project.ts';
import { notesOnPins } from '../pack/toolchain-pins.ts';
import { startsNode } from '../pack/variable-notes.ts';
import { findExposure } from './exposures.ts';
import { notesOnDjango } from './framework-servers.ts';
import { proposeJava } from './jar.ts';
import { readScripts } from './package-scripts.ts';
import { type Plan, type ProposedProcess, proposeProcess, splitLine } from './proposal-plan.ts';
import { commented, type Fields, present, type Section, toYaml } from './proposal-yaml.ts';
import { accessSection } from './propose-access.ts';
import { proposeAssets } from './propose-assets.ts';
import { commandOf, resolveScripts } from './propose-command.ts';
import { type Extra, fieldOf } from './propose-extras.ts';
import { listensOnLoopback, onLoopback } from './propose-loopback.ts';
import { canShareData } from './propose-overlap.ts';
import { findPort, isPortGuessed } from './propose-port.ts';
import { rubyVariables } from './propose-ruby.ts';
import { proposedWatch } from './propose-watch.ts';
import { readPyproject } from './pyproject.ts';
import { notesOnSqlite } from './sqlite-drivers.ts';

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

export function writeProposal(plan: Plan): Proposal {
  const { dir, guess, web, site, build, procfile, release, framework } = plan;
  const ownData = [framework?.fields?.data ?? []].flat();
  const otherFields = ownData.length > 0 ? ['data'] : [];
  const extras = offerExtras(plan, { couldOverlap: couldOverlap(plan), otherFields });
  const data = [ownData, extras.fields.data ?? []].flat();
  const others = extras.worker ? [...plan.others, extras.worker] : plan.others;
  const packages = packagesSection(plan);
  const server = serverSection(plan, others.length > 0);
  const fields = present({
    name: proposeName(dir),
    ...buildFields(plan),
    ...packages.fields,
    ...server.fields,
    releaseCommand: release?.run,
    ...extras.fields,
    ...(data.length > 0 && { data }),
    processes: { ...server.processes, ...processFields(others) },
  });
  const parts = [build, procfile, site ? null : web, ...others, release, framework, server, extras, plan, packages];
  const notes = [...parts.flatMap((part) => part?.notes ?? []), ...notesOnProject(plan)];
  const needsWatch = (fields.domain ?? fields.internal) === undefined;
  return {
    source: guess.source,
    hasWeb: web !== null,
    text: toYaml(fields) + (needsWatch ? proposedWatch : '') + hintsFor(fields) + extras.comments,
    extras: extras.open,
    notes: [...new Set(notes)],
  };
}

/** Whether only the content of `data` decides whether two releases run side by side. */
function couldOverlap(plan: Plan): boolean {
  const { domain, port } = addressSection(plan).fields;
  return domain !== undefined && port === undefined && plan.framework?.isSingleProcess !== true;
}

function hintsFor({ run, port, domain, health }: Fields): string {
  if (run === undefined) return '';
  return (port || domain ? '' : '# port: 3000\n') + (health ? '' : '# health: /healthz\n');
}

function notesOnProject({ dir, build, site, web, extras, isJar }: Plan): string[] {
  const notes = site ? [] : notesOnDjango(dir, web?.line ?? '');
  if (!site && !extras.some(({ name }) => name === 'data')) notes.push(...notesOnSqlite(dir));
  // A jar names its own Java, and a site that is deployed as it is needs no tool.
  if (!isJar && (!site || build !== null)) notes.push(...notesOnPins(dir));
  if (build === null && readScripts(dir).get('heroku-postbuild'))
    notes.push('The directory is deployed as it is, so run the script heroku-postbuild before you deploy.');
  if (site && web?.line) notes.push(`The hosts serve the site's files, so the proposal leaves out \`${web.line}\`.`);
  return notes;
}

function buildFields({ steps, framework }: Plan): Fields {
  if (steps === null) return {};
  return {
    install: scriptOf(steps.install),
    installFiles: steps.installFiles.length > 0 ? steps.installFiles : undefined,
    build: scriptOf(steps.build),
    buildOutput: framework?.buildOutput,
    runtime: framework?.runtime,
  };
}

function packagesSection({ dir, options, guess, procfile, build, isJar }: Plan): Section {
  const java = [guess.line, ...procfile.lines.values()].some((line) => /(^|\s)java\s/.test(line ?? ''))
    ? proposeJava(dir)
    : null;
  // Scripts deploy such projects to hosts with another Java, for which `packages` would be refused.
  const keepsJava = options.build?.isUnattended === true && !isJar;
  const packages = [...(build?.packages ?? []), ...(keepsJava ? [] : (java?.packages ?? []))];
  const notes = [...(java?.notes ?? [])];
  if (keepsJava && java?.packages.length)
    notes.push(`If the hosts have no Java, add \`packages: [${java.packages}]\`.`);
  if (packages.length > 0) notes.push('`claudecluster setup` installs `packages` on hosts that lack them.');
  return { fields: packages.length > 0 ? { packages } : {}, notes };
}

/** Where visitors reach the service. */
function addressSection({ dir, options, guess, web, site, framework, steps }: Plan): Section {
  if (web === null) return { fields: {}, notes: [] };
  const { domain = [] } = options;
  const found = findPort(dir, web.line, framework?.port ?? (guess.listens && 3000));
  const isGuessed = !site && found.port !== undefined && isPortGuessed(dir, web.line, framework);
  if (domain.length === 0) {
    const guessed = `Port ${found.port} is a guess: nothing shows that the application reads PORT. If it listens on another port, correct \`port\`.`;
    return { fields: { port: found.port }, notes: isGuessed ? [guessed] : [] };
  }
  // Behind the proxy the host chooses the port, so that two releases can run side by side.
  const port = (found.isFixed && !site) || framework?.hasFixedPort ? found.port : undefined;
  const built = {
    build: steps ? { script: steps.build.join('\n'), output: framework?.buildOutput } : undefined,
    site: site?.static.dir,
  };
  const assets = proposeAssets(dir, built, site?.bundle);
  const notes: string[] = [];
  if (isGuessed)
    notes.push(
      'The proposal guesses that the application listens on PORT. If it has a fixed port, add that as `port`.',
    );
  if (assets && !site)
    notes.push(`The hosts serve ${Object.keys(assets)} to everyone, without the application's login or headers.`);
  const overlap = framework?.isSingleProcess && port === undefined ? singleProcess() : undefined;
  const names = domain.length === 1 ? domain[0] : domain;
  return { fields: { domain: names, assets: assets ?? undefined, port, overlap }, notes };
}

/** The variables that all processes of the project's language need. */
function languageVariables({ dir, options, guess, site, web, procfile, build }: Plan): Section {
  const isNode =
    guess.source === 'package.json' ||
    [site ? null : web, ...[...procfile.lines.values()].map((line) => splitLine(dir, line, build))].some((one) =>
      startsNode([one?.run].flat().join(' ')),
    );
  const notes: string[] = [];
  // A pipeline that never commits its manifest gets a new proposal for a service that ran without the variable.
  if (isNode && options.build?.isUnattended && web?.variables.NODE_ENV === undefined)
    notes.push('The proposal sets NODE_ENV=production. To run without it, commit the manifest without that line.');
  return {
    fields: { ...(isNode && { NODE_ENV: 'production' }), ...rubyVariables(dir), ...build?.toolchain?.env },
    notes,
  };
}

function serverSection(plan: Plan, hasOthers: boolean): Section & { processes: Fields } {
  const { dir, options, web, site, build, framework } = plan;
  const { domain = [] } = options;
  const exposure = web && !site ? findExposure({ dir, line: web.line, variables: new Map() }) : undefined;
  const local = web && (domain.length > 0 || exposure) ? onLoopback(dir, web.line, framework) : null;
  const command = site ? null : local ? splitLine(dir, local.line, build) : web;
  const { PORT, ...variables } = command?.variables ?? {};
  const { health, env: defaults, stopSignal, ...settings } = framework?.fields ?? {};
  const address = addressSection(plan);
  const { port } = address.fields;
  const loopbackPort = local && listensOnLoopback(local.line) && typeof port === 'number' ? port : undefined;
  const access = accessSection({ service: proposeName(dir), domain: web ? domain : [], exposure, loopbackPort });
  const language = languageVariables(plan);
  const env = { ...language.fields, ...(defaults ?? {}), ...local?.env };
  return {
    fields: {
      run: command?.run,
      static: site?.static.fallback ? site.static : site?.static.dir,
      ...address.fields,
      ...access.fields,
      health,
      // Files cannot crash after a while.
      soak: site && !hasOthers ? '2s' : undefined,
      // Other processes would inherit the server's own settings from the top level.
      ...(hasOthers ? { env } : { env: { ...env, ...variables }, stopSignal }),
      ...settings,
    },
    processes: hasOthers ? present({ web: present({ env: variables, stopSignal }) }) : {},
    notes: [...access.notes, ...(local?.notes ?? []), ...address.notes, ...language.notes],
  };
}

function processFields(processes: ProposedProcess[]): Fields {
  return Object.fromEntries(
    processes.map(({ name, run, variables, isScheduler }) => {
      const settings = present({ env: variables, singleton: isScheduler || undefined });
      return [name, Object.keys(settings).length > 0 ? { run, ...settings } : run];
    }),
  );
}

export const singleProcess = (): Node => commented(false, 'two releases would do the same work twice');

interface Offer {
  /** What the user has accepted. */
  fields: Fields;
  worker: ProposedProcess | undefined;
  /** The rest, and its lines for the manifest. */
  open: Extra[];
  comments: string;
  notes: string[];
}

interface OfferOptions {
  /** Turns a line for a shell into a command. Default: one that runs in the project's release. */
  toCommand?: (line: string) => string | string[];
  /** The fields that the proposal has for other reasons. Default: none. */
  otherFields?: string[];
  /** Whether two releases may run side by side, if the offered `data` allows it. */
  couldOverlap: boolean;
}

export function offerExtras(
  { dir, options, build, release, extras }: Pick<Plan, 'dir' | 'options' | 'build' | 'release' | 'extras'>,
  { toCommand, otherFields = [], couldOverlap }: OfferOptions,
): Offer {
  const { accepted = [] } = options;
  const describe = (chosen: Extra[]): Pick<Offer, 'fields' | 'worker'> => {
    const values = Object.fromEntries(chosen.map(({ name, value }) => [name, value]));
    const { database, data, releaseCommand: line } = values;
    const worker = values.worker ? proposeProcess(dir, 'worker', values.worker, build) : undefined;
    if (worker && values.worker && toCommand) worker.run = toCommand(values.worker);
    // A rehearsal cannot copy an external database.
    const isLocal = extras.some(({ name }) => name === 'database') ? database : data;
    const paths = [...(data ? [data] : []), ...(values.uploads?.split(' ') ?? [])];
    const outermost = paths.filter((path) => !paths.some((other) => other !== path && isWithin(path, other)));
    // The user may accept the other directories later, so all of them must be safe.
    const overlaps = couldOverlap && paths.length > 0 && !database && canShareData(dir, extras);
    const fields = present({
      database,
      redis: values.redis ? true : undefined,
      data: outermost.length > 0 ? outermost : undefined,
      overlap: overlaps ? commented(true, 'two releases can share SQLite and uploads') : undefined,
      releaseCommand: line && (toCommand?.(line) ?? commandOf(dir, resolveScripts(dir, line, build).line, build)),
      rehearse: isLocal && (line || release) ? true : undefined,
      processes: worker && processFields([worker]),
    });
    return { fields, worker };
  };
  const open = extras.filter(({ name }) => !accepted.includes(name));
  const { fields, worker } = describe(extras.filter((extra) => !open.includes(extra)));
  const written = [...Object.keys(fields), ...otherFields];
  const rest = Object.entries(describe(extras).fields).filter(([key]) => !written.includes(key));
  const comments = rest.length > 0 ? toYaml(Object.fromEntries(rest)).replace(/^(?=.)/gm, '# ') : '';
  const notes = extras.flatMap(({ name, value, reason, purpose, advice = '' }) => {
    const field = fieldOf(name);
    // Two offers share `data`, and a field that the manifest has gets no comment.
    const edit = written.includes(field) ? `add ${value.replaceAll(' ', ', ')} to` : 'uncomment';
    return (accepted.includes(name) ? advice : `${reason} To ${purpose}, ${edit} \`${field}\`. ${advice}`.trim()) || [];
  });
  return { fields, worker, open, comments, notes };
}

function scriptOf(lines: string[]): string | undefined {
  if (lines.length === 0) return undefined;
  return lines.length <= 2 && lines.join().length < 60 ? lines.join(' && ') : `${lines.join('\n')}\n`;
}

export function proposeName(dir: string): string {
  const pythonName = readPyproject(dir).name;
  return [readPackageJson(dir)?.name, pythonName, resolve(dir)].map(asServiceName).find(isServiceName) ?? 'app';
}

export function asServiceName(text = ''): string {
  return basename(text)
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '-')
    .replace(/^[^a-z]+/, '')
    .slice(0, 27)
    .replace(/-$/, '');
}
